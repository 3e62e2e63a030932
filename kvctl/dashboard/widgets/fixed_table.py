"""A table with fixed-width columns, for thousands of rows that change several times per second.

Textual's `DataTable` measures every cell and its `OptionList` every option, which takes a second
per update for 2,000 log lines. Here a row is a tuple of cells, and only visible rows are drawn. A
cell may contain any text, which is escaped when it is drawn. The table gives up its spacing before
it truncates a cell, and then drops a number whole, because part of a number reads as another
number. For the same reason, a cell that the edge of the table cuts is marked as truncated too.

The cursor follows its row by key when rows are reordered. If the row disappears, the cursor moves
to the row that took its place. Only a move by the user calls `after_user_move`.

Dragging the mouse marks whole rows for Ctrl-C to copy. Textual's own text selection is disabled,
because it refers to screen positions, whose rows can change at any time.
"""

from collections.abc import Callable, Sequence
from functools import lru_cache
from itertools import accumulate, pairwise, zip_longest
from operator import add
from typing import Any, ClassVar, NamedTuple

from rich.segment import Segment
from rich.style import Style
from rich.text import Text
from textual.app import App
from textual.binding import Binding, BindingType
from textual.events import Click, MouseDown, MouseEvent, MouseMove
from textual.geometry import Region, Size
from textual.message import Message
from textual.scroll_view import ScrollView
from textual.strip import Strip

from kvctl.dashboard.widgets.glyphs import BLURRED_CURSOR, CURSOR, DIM
from kvctl.dashboard.widgets.key_hints import link_advice
from kvctl.dashboard.widgets.whole_numbers import NUMBER_LENGTH_MAX, kept_length
from kvctl.text.escaping import escape_unprintable
from kvctl.text.width import MARKS_MAX, cell_width, fit_to_width, stabilize_width

SCROLLBAR_WIDTH = 2
"""The width of the scroll bar, in cells."""
_CUT_MARK = "~"
_DOUBLE_CLICK = 2
_LEFT_BUTTON, _RIGHT_BUTTON = 1, 3
_HEADER_STYLE = Style(bold=True)
_CURSOR = {
    (True, True): Style(bgcolor=CURSOR, bold=True),
    (True, False): Style(bgcolor=BLURRED_CURSOR),
    (False, True): Style(reverse=True),
    (False, False): Style(underline=True),
}
"""The cursor style, keyed by (terminal has colors, table has the focus)."""


def cursor_style(app: App[Any], *, has_focus: bool) -> Style:
    """Return the style of a selected row, which depends on the terminal's colors."""
    return _CURSOR[not app.no_color and app.console.color_system != "standard", has_focus]


FILL_WIDTH = 1000
"""The `max_width` of a column that takes all remaining space."""


class Column(NamedTuple):
    """A column's title and width in cells. Set `right` to right-align numbers."""

    title: str
    width: int
    right: bool = False
    max_width: int = 0
    """The width that the column may grow to if there is space."""
    optional: bool = False
    """Whether the column is hidden if there is not enough space."""


class Span(NamedTuple):
    """The place of a column in a row, in cells. A hidden column has no width and no gap."""

    start: int
    width: int
    gap: int
    """The space that follows the column."""

    @property
    def end(self) -> int:
        return self.start + self.width


@lru_cache(maxsize=64)
def column_spans(columns: tuple[Column, ...], table_width: int) -> tuple[Span, ...]:
    """Place each column in a table `table_width` cells wide.

    Optional columns are hidden until the others fit with one space between them. Any remaining
    space first widens those gaps to two spaces, and is then shared by the columns that can grow.
    """
    widths = [column.width for column in columns]
    remaining = table_width - SCROLLBAR_WIDTH - sum(widths) - len(widths)
    for index in reversed(range(len(columns))):
        if remaining < 0 and columns[index].optional:
            remaining += widths[index] + 1
            widths[index] = 0
    visible = [index for index, width in enumerate(widths) if width]
    widened = _widened_gaps(columns, visible, remaining)
    gaps = [2 if index in widened else 1 if width else 0 for index, width in enumerate(widths)]
    remaining -= len(widened)
    while remaining > 0 and (growing := [i for i in visible if widths[i] < columns[i].max_width]):
        for index in growing[:remaining]:
            widths[index] += 1
        remaining -= len(growing[:remaining])
    starts = accumulate(map(add, widths, gaps), initial=0)
    return tuple(map(Span, starts, widths, gaps))


def _widened_gaps(columns: Sequence[Column], visible: Sequence[int], room: int) -> list[int]:
    """Return the indexes of the columns that are followed by two spaces instead of one.

    If `room` is not enough for all, it goes to the headings that would otherwise read as one, or
    else to none, so that a matrix stays regular. A column without a title holds a mark that belongs
    to the next column, so it stays close.
    """
    pairs = [(left, right) for left, right in pairwise(visible) if columns[left].title]
    if len(pairs) > room:
        pairs = [pair for pair in pairs if _headings_touch(columns[pair[0]], columns[pair[1]])]
    return [left for left, _ in pairs] if len(pairs) <= room else []


def _headings_touch(first: Column, second: Column) -> bool:
    """Return True if only the gap separates the headings of two adjacent columns."""
    reaches_gap = first.right or len(first.title) >= first.width
    starts_at_gap = not second.right or len(second.title) >= second.width
    return reaches_gap and starts_at_gap and bool(second.title)


@lru_cache(maxsize=64)
def fit_content(
    columns: tuple[Column, ...], table_width: int, lengths: tuple[int, ...]
) -> tuple[Span, ...]:
    """Like `column_spans`, but widen a column if that makes room for its longest cell.

    `lengths` has the length of that cell for each column. The room comes only from spacing, so a
    cell that was laid out for `column_widths` still fits.
    """
    spans = column_spans(columns, table_width)
    widths, gaps = [span.width for span in spans], [span.gap for span in spans]
    visible = [index for index, width in enumerate(widths) if width]
    pairs = [(left, right) for left, right in pairwise(visible) if gaps[left] > 1]
    pairs.sort(key=lambda pair: _headings_touch(columns[pair[0]], columns[pair[1]]))
    unused = max(0, table_width - SCROLLBAR_WIDTH - sum(widths) - sum(gaps))
    spent = 0
    missing = [length - width for length, width in zip_longest(lengths, widths, fillvalue=0)]
    for index in sorted(visible, key=lambda index: (not columns[index].right, missing[index])):
        if 0 < missing[index] <= unused + len(pairs) - spent:
            widths[index] += missing[index]
            spent += missing[index]
    for left, _ in pairs[: max(0, spent - unused)]:
        gaps[left] = 1
    return tuple(map(Span, accumulate(map(add, widths, gaps), initial=0), widths, gaps))


def column_widths(columns: tuple[Column, ...], table_width: int) -> tuple[int, ...]:
    """Return the width that each column has at least in such a table, or 0 if it is hidden."""
    return tuple(span.width for span in column_spans(columns, table_width))


class Cell(NamedTuple):
    """A table cell's text and style. The empty style is plain."""

    text: str
    style: str = ""
    parts: tuple[tuple[int, str], ...] = ()
    """The (length, style) spans of a cell with several styles.

    If this is set, the text must already be safe to draw and exactly as wide as its column.
    """
    separator: str = " "
    """The character drawn at the start of the gap that follows the cell."""
    full_text: str = ""
    """The text to copy, if the cell shows only part of it."""


UNKNOWN = Cell("-", DIM)


class Row(NamedTuple):
    """A row, identified by its key."""

    key: str
    cells: tuple[Cell, ...]
    full_text: str = ""
    """The text to copy, if the cells show only part of it."""

    def to_line(self) -> str:
        """Return the row as one line that is safe to paste, with tabs between the cells."""
        texts = [cell.full_text or cell.text.strip() for cell in self.cells]
        return "\t".join(map(escape_unprintable, [self.full_text] if self.full_text else texts))


class FixedTable(ScrollView, can_focus=True):
    """A scrollable table whose cursor moves with the arrow keys or the keys of `less`."""

    ALLOW_SELECT = False
    DEFAULT_CSS = "FixedTable { height: auto; background: $background; }"
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "move(-1)", "up", show=False),
        Binding("down,j", "move(1)", "down", show=False),
        Binding("pageup,ctrl+b", "page(-1)", "page up", show=False),
        Binding("pagedown,ctrl+f", "page(1)", "page down", show=False),
        Binding("home,g", "move(-1000000)", "first", show=False),
        Binding("end,G", "move(1000000)", "last", show=False),
    ]

    class CursorMoved(Message):
        """A message posted when the cursor moves to another row."""

    def __init__(self, *, id: str | None = None) -> None:
        super().__init__(id=id)
        self.columns: tuple[Column, ...] = ()
        self.rows: tuple[Row, ...] = ()
        self._lengths: tuple[int, ...] = ()
        """The length of each column's longest cell."""
        self.cursor_key = ""
        self.after_user_move: Callable[[FixedTable], None] = lambda table: None
        """Called at once, because the next key may act on the new row."""
        self._pending_key = ""
        """The key of a row to select as soon as it appears."""
        self._empty_message = ""
        self._heights = (0, 0)
        self._drag_start_key: str | None = None
        self.marked_rows: dict[str, Row] = {}
        """The rows that the user has dragged over, by key, as they were at that time."""

    # ------------------------------------------------------------ content

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Display `rows`, or the text `empty` if there are none."""
        content = (tuple(columns), tuple(rows), empty)
        if content == (self.columns, self.rows, self._empty_message):
            return
        before, cursor = (self.columns, self.rows, self._empty_message), self.cursor_key
        follows = self._is_cursor_visible()
        index = max(0, self.cursor_index)
        spans = self.spans
        self.columns, self.rows, self._empty_message = content
        by_column = zip_longest(*(row.cells for row in self.rows), fillvalue=Cell(""))
        self._lengths = tuple(max(len(cell.text) for cell in cells) for cells in by_column)
        keys = {row.key for row in self.rows}
        if self._pending_key in keys:
            self._set_cursor(self._pending_key)
            self._pending_key, follows = "", True
        elif self.cursor_key not in keys and (keys or self.cursor_key):
            self._pending_key = "" if keys else self._pending_key or self.cursor_key
            self._set_cursor(self.rows[min(index, len(self.rows) - 1)].key if self.rows else "")
        layout = (len(before[1]), before[::2], cursor, spans)
        if layout == (len(rows), content[::2], self.cursor_key, self.spans):
            top = self.scroll_offset.y
            for y, row in enumerate(self.rows[top : top + self.size.height - 1], 1):
                if row != before[1][top + y - 1]:
                    self.refresh(Region(0, y, self.size.width, 1))
            if follows and self.cursor_index != index:
                self.call_after_refresh(self._scroll_to_cursor)
            return
        self._lay_out()
        if follows:
            # The cursor's row may have moved, and the table's height may change.
            self.call_after_refresh(self._scroll_to_cursor)

    def on_resize(self) -> None:
        """Recompute the column widths, and keep the selected row visible at a new height."""
        self._lay_out()
        # The outer height is compared too. A table that shrinks and loses its border can end up
        # with its old content height, after a taller interim layout has reset the scroll position.
        heights = (self.outer_size.height, self.size.height)
        if heights != self._heights:
            self._heights = heights
            self.call_after_refresh(self._scroll_to_cursor)

    def _lay_out(self) -> None:
        width = self.get_content_width(self.size, self.size)
        self.virtual_size = Size(width, self.get_content_height(self.size, self.size, width))
        self.refresh()

    @property
    def spans(self) -> tuple[Span, ...]:
        """The place of each column."""
        return fit_content(self.columns, self.size.width, self._lengths)

    def is_wider_than(self, width: int) -> bool:
        """Return True if the table would need a horizontal scroll bar at this width."""
        needed = sum(column.width + 1 for column in self.columns if not column.optional)
        return needed > width - SCROLLBAR_WIDTH

    @property
    def header_cells(self) -> tuple[Cell, ...]:
        """The cells of the header row."""
        return tuple(Cell(column.title) for column in self.columns)

    @property
    def cursor_index(self) -> int:
        """The index of the row under the cursor, or -1 if there are no rows."""
        matches = (index for index, row in enumerate(self.rows) if row.key == self.cursor_key)
        return next(matches, -1)

    def get_content_width(self, container: Size, viewport: Size) -> int:
        return sum(span.width + span.gap for span in self.spans)

    def get_content_height(self, container: Size, viewport: Size, width: int) -> int:
        return max(1, len(self.rows)) + 1

    def on_show(self) -> None:
        """Redraw all rows, since changes are not drawn while the table is hidden."""
        self.refresh()

    # ------------------------------------------------------------ cursor

    def action_move(self, by: int) -> None:
        self.mark_rows(())
        if self.rows:
            index = min(max(self.cursor_index + by, 0), len(self.rows) - 1)
            self.move_to(self.rows[index].key)
            self.after_user_move(self)

    def action_page(self, by: int) -> None:
        """Move the cursor by `by` screenfuls."""
        self.action_move(by * self._visible_row_count)

    def move_to(self, key: str) -> None:
        """Select the row with `key` and scroll to it, now or as soon as the row appears."""
        exists = any(row.key == key for row in self.rows)
        self._pending_key = "" if exists else key
        if exists:
            self._set_cursor(key)
            self._scroll_to_cursor()

    def _scroll_to_cursor(self) -> None:
        index = self.cursor_index
        if index >= 0 and not self._is_cursor_visible():
            top, height = self.scroll_offset.y, self._visible_row_count
            self.scroll_to(y=index if index < top else index - height + 1, animate=False)

    def _is_cursor_visible(self) -> bool:
        top = self.scroll_offset.y
        return top <= self.cursor_index < top + self._visible_row_count

    @property
    def _visible_row_count(self) -> int:
        """The number of rows that fit between the header and the horizontal scroll bar."""
        return max(1, self.scrollable_content_region.height - 1)

    def _set_cursor(self, key: str) -> None:
        if key != self.cursor_key:
            self.cursor_key = key
            self.refresh()
            self.post_message(self.CursorMoved())

    # ------------------------------------------------------------ mouse

    def _index_at(self, event: MouseEvent) -> int | None:
        """Return the index of the row under the pointer, or None if there is no row."""
        y = event.get_content_offset_capture(self).y
        index = y - 1 + self.scroll_offset.y
        return index if 0 < y < self.size.height and index < len(self.rows) else None

    def on_click(self, event: Click) -> None:
        """Move the cursor to the clicked row. A double or right click also presses Enter."""
        if (index := self._index_at(event)) is not None:
            self.move_to(self.rows[index].key)
            self.after_user_move(self)
            if event.chain == _DOUBLE_CLICK or event.button == _RIGHT_BUTTON:
                self.app.simulate_key("enter")

    def on_mouse_down(self, event: MouseDown) -> None:
        """Clear the marks, and remember the row in case a drag follows."""
        index = self._index_at(event)
        self._drag_start_key = None if index is None else self.rows[index].key
        self.mark_rows(())

    def on_mouse_move(self, event: MouseMove) -> None:
        """Mark the rows from the start of a drag to the pointer."""
        if event.button != _LEFT_BUTTON:
            self._drag_start_key = None
            return
        keys, index = [row.key for row in self.rows], self._index_at(event)
        if index is not None and self._drag_start_key in keys:
            first, last = sorted((keys.index(self._drag_start_key), index))
            self.mark_rows(self.rows[first : last + 1])

    def mark_rows(self, rows: Sequence[Row]) -> None:
        """Highlight `rows` for copying, in place of any that were marked before."""
        if rows or self.marked_rows:
            self.marked_rows = {row.key: row for row in rows}
            self.refresh()

    def on_blur(self) -> None:
        """Clear the marks when the user moves on to another panel or page."""
        self.mark_rows(())

    # ------------------------------------------------------------ drawing

    def render_line(self, y: int) -> Strip:
        """Draw the header or one row."""
        base = fill = self.visual_style.rich_style
        offset_x, offset_y = self.scroll_offset
        index = y - 1 + offset_y
        if y == 0:
            strip = self._draw_row(self.header_cells, _HEADER_STYLE)
        elif self.rows[index : index + 1]:
            row, overlay = self.rows[index], Style.null()
            if row.key in self.marked_rows:
                overlay = Style(color=base.color, dim=False, reverse=True)
            elif row.key == self.cursor_key:
                overlay = cursor_style(self.app, has_focus=self.has_focus)
            fill = base + overlay
            strip = self._draw_row(row.cells, overlay)
        else:
            message = stabilize_width(self._empty_message) if y == 1 and not self.rows else ""
            may_quote_data = "'" in message  # Quoted data must not become a clickable command.
            text = Text(message) if may_quote_data else link_advice(message)
            text.truncate(offset_x + self.size.width, overflow="ellipsis")
            strip = Strip(text.render(self.app.console)).apply_style(Style(dim=True))
        strip = self._mark_cut_cells(strip, fill)
        return strip.crop_extend(offset_x, offset_x + self.size.width, fill).apply_style(base)

    def _mark_cut_cells(self, line: Strip, style: Style) -> Strip:
        """Put a mark at each edge of the table that hides part of a cell's text."""
        left = self.scroll_offset.x
        right = left + self.size.width - self.scrollbar_size_vertical
        if left == 0 and line.cell_length <= right:
            return line
        for span in self.spans:
            if span.start < left < span.end and line.crop(span.start, left).text.strip():
                line = _with_cut_mark(line, left, style)
            if span.start < right < span.end and line.crop(right, span.end).text.strip():
                line = _with_cut_mark(line, right - 1, style)
        return line

    def _draw_row(self, cells: Sequence[Cell], overlay: Style) -> Strip:
        segments = []
        for column, (_, width, gap), cell in zip(self.columns, self.spans, cells, strict=False):
            if not width:
                continue
            offset = 0
            for length, part_style in cell.parts:
                part = cell.text[offset : offset + length]
                segments.append(Segment(part, Style.parse(part_style) + overlay))
                offset += length
            if cell.parts:
                segments.append(
                    Segment(" " * (max(0, width - cell_width(cell.text)) + gap), overlay)
                )
                continue
            style = Style.parse(cell.style) + overlay if cell.style else overlay
            # Truncate long text before the expensive escaping, leaving room for combining marks.
            prefix = cell.text[: (width + 1) * (1 + MARKS_MAX) + NUMBER_LENGTH_MAX]
            segments.append(Segment(_fit(prefix, width, column.right, cell.separator), style))
            if gap > 1:
                segments.append(Segment(" ", overlay))
        return Strip(segments)


def _with_cut_mark(line: Strip, x: int, style: Style) -> Strip:
    return Strip.join((line.crop(0, x), Strip([Segment(_CUT_MARK, style)]), line.crop(x + 1)))


@lru_cache(maxsize=4096)
def _fit(text: str, width: int, right: bool, separator: str) -> str:
    """Fit text to its column and append the separator. Cached because cells rarely change."""
    text = stabilize_width(text)
    if cell_width(text) > width:
        text = text[: kept_length(text, width)] + _CUT_MARK
    return fit_to_width(text, width, right=right) + separator
