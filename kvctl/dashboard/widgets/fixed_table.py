"""A table with columns of fixed width, for thousands of rows that change several times a second.

Textual's DataTable measures every cell that it is given, and its OptionList every option. For 2,000
lines of logs that takes a second each time. Here a row is a tuple of cells, and only the rows in
sight are drawn. A cell may contain any text: drawing makes it safe and cuts it to the column.

The cursor stays on its row, identified by key, when the row moves. If the row goes, the cursor goes
to the one in its place, and `has_strayed` says so: a key that breaks something must not hit a row
that nobody chose.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache
from typing import ClassVar, NamedTuple

from rich.segment import Segment
from rich.style import Style
from textual.binding import Binding, BindingType
from textual.events import Click
from textual.geometry import Region, Size
from textual.message import Message
from textual.scroll_view import ScrollView
from textual.strip import Strip

from kvctl.text.width import MARKS_MAX, fitted, steady

SCROLLBAR_WIDTH = 2
"""The width of the scroll bar, in cells."""
_HEAD = Style(bold=True)
_CURSOR = {
    (True, True): Style(bgcolor="#2c4f7c", bold=True),
    (True, False): Style(bgcolor="#1d2733"),
    (False, True): Style(reverse=True),
    (False, False): Style(underline=True),
}
"""Whether there are colours, and whether the table has the focus → the style of the cursor."""


REST = 1000
"""Of a column that takes all the room that is left."""


class Column(NamedTuple):
    """A heading and a width in cells. `right`: aligned right, for numbers."""

    title: str
    width: int
    right: bool = False
    most: int = 0
    """How wide it may grow where there is room."""
    spare: bool = False
    """Whether it is left out where there is no room for it."""


@lru_cache(maxsize=64)
def widths_of(columns: tuple[Column, ...], room: int) -> tuple[int, ...]:
    """The width of each column in a table of this width; 0 if it is left out. Those that may grow
    share the rest."""
    widths = [column.width for column in columns]
    left = room - SCROLLBAR_WIDTH - sum(widths) - len(widths)
    for at in reversed(range(len(columns))):
        if left < 0 and columns[at].spare:
            left += widths[at] + 1
            widths[at] = 0
    while left > 0 and (growing := [at for at, one in enumerate(columns) if widths[at] < one.most]):
        for at in growing[:left]:
            widths[at] += 1
        left -= len(growing[:left])
    return tuple(widths)


class Cell(NamedTuple):
    """A text in a style ("" is plain)."""

    text: str
    style: str = ""
    parts: tuple[tuple[int, str], ...] = ()
    """(characters, style) of its parts, if it has several styles. The text must then be safe to
    draw, and as wide as its column."""
    after: str = " "
    """What is between it and the next one; one cell wide."""


class Row(NamedTuple):
    """A row, identified by its key."""

    key: str
    cells: tuple[Cell, ...]


class FixedTable(ScrollView, can_focus=True):
    """Shows rows; arrow keys and letters, as in `less`, move the cursor."""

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
        """The cursor is on another row."""

    def __init__(self, *, id: str | None = None) -> None:
        super().__init__(id=id)
        self.columns: tuple[Column, ...] = ()
        self.rows: tuple[Row, ...] = ()
        self.cursor_key = ""
        self.has_strayed = False
        """Whether the cursor has moved by itself since a person moved it."""
        self._wanted = ""
        """The row for the cursor as soon as there is one with this key."""
        self._empty = ""

    # ------------------------------------------------------------ content

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Show these rows; without any, the text `empty`."""
        shown = (tuple(columns), tuple(rows), empty)
        if shown == (self.columns, self.rows, self._empty):
            return
        before, cursor = (self.columns, self.rows, self._empty), self.cursor_key
        follows = len(rows) != len(self.rows) and self._sees_cursor()
        place = max(0, self.cursor_place)
        self.columns, self.rows, self._empty = shown
        keys = {row.key for row in self.rows}
        if self._wanted in keys:
            self._set_cursor(self._wanted)
            self._wanted, follows = "", True
        elif self.cursor_key not in keys and (keys or self.cursor_key):
            self._wanted = "" if keys else self._wanted or self.cursor_key
            self._stray_to(self.rows[min(place, len(self.rows) - 1)].key if self.rows else "")
        if (len(before[1]), before[::2], cursor) == (len(rows), shown[::2], self.cursor_key):
            top = self.scroll_offset.y
            for y, row in enumerate(self.rows[top : top + self.size.height - 1], 1):
                if row != before[1][top + y - 1]:
                    self.refresh(Region(0, y, self.size.width, 1))
            return
        self._lay_out()
        if follows:
            # Its row may be elsewhere now, and the table may get another height.
            self.call_after_refresh(self._scroll_to_cursor)

    def on_resize(self) -> None:
        """Give the columns the new width."""
        self._lay_out()

    def _lay_out(self) -> None:
        width = self.get_content_width(self.size, self.size)
        self.virtual_size = Size(width, self.get_content_height(self.size, self.size, width))
        self.refresh()

    @property
    def widths(self) -> tuple[int, ...]:
        """The width of each column."""
        return widths_of(self.columns, self.size.width)

    @property
    def heads(self) -> tuple[Cell, ...]:
        """The heading."""
        return tuple(Cell(column.title) for column in self.columns)

    @property
    def cursor_place(self) -> int:
        """The index of the cursor's row; -1 without rows."""
        keys = (place for place, row in enumerate(self.rows) if row.key == self.cursor_key)
        return next(keys, -1)

    def get_content_width(self, container: Size, viewport: Size) -> int:
        return sum(column + 1 for column in self.widths if column)

    def get_content_height(self, container: Size, viewport: Size, width: int) -> int:
        return max(1, len(self.rows)) + 1

    def on_show(self) -> None:
        """Draw all: rows that changed while the table was hidden were not drawn."""
        self.refresh()

    # ------------------------------------------------------------ cursor

    def action_move(self, by: int) -> None:
        self.has_strayed = False
        if self.rows:
            place = min(max(self.cursor_place + by, 0), len(self.rows) - 1)
            self.move_to(self.rows[place].key)

    def action_page(self, by: int) -> None:
        """Move by as many rows as are in sight."""
        self.action_move(by * self._rows_in_sight)

    def move_to(self, key: str) -> None:
        """Move the cursor to a row, and scroll to it; now, or as soon as there is such a row."""
        is_there = any(row.key == key for row in self.rows)
        self._wanted = "" if is_there else key
        if is_there:
            self._set_cursor(key)
            self._scroll_to_cursor()

    def _scroll_to_cursor(self) -> None:
        place = self.cursor_place
        if place >= 0 and not self._sees_cursor():
            top, height = self.scroll_offset.y, self._rows_in_sight
            self.scroll_to(y=place if place < top else place - height + 1, animate=False)

    def _sees_cursor(self) -> bool:
        top = self.scroll_offset.y
        return top <= self.cursor_place < top + self._rows_in_sight

    @property
    def _rows_in_sight(self) -> int:
        """How many rows fit between the heading and the horizontal scroll bar."""
        return max(1, self.scrollable_content_region.height - 1)

    def _stray_to(self, key: str) -> None:
        """Move the cursor although nobody asked for it. The first row is no surprise."""
        self.has_strayed = self.has_strayed or bool(self.cursor_key)
        self._set_cursor(key)

    def _set_cursor(self, key: str) -> None:
        if key != self.cursor_key:
            self.cursor_key = key
            self.refresh()
            self.post_message(self.CursorMoved())

    def on_click(self, event: Click) -> None:
        """Move the cursor to the clicked row."""
        y = event.get_content_offset_capture(self).y
        place = y - 1 + self.scroll_offset.y
        if y > 0 and 0 <= place < len(self.rows):
            self.has_strayed = False
            self.move_to(self.rows[place].key)

    # ------------------------------------------------------------ drawing

    def render_line(self, y: int) -> Strip:
        """The heading, or one row."""
        base = fill = self.visual_style.rich_style
        offset_x, offset_y = self.scroll_offset
        place = y - 1 + offset_y
        if y == 0:
            strip = self._strip(self.heads, _HEAD)
        elif self.rows[place : place + 1]:
            row, over = self.rows[place], Style.null()
            if row.key == self.cursor_key:
                has_colors = not self.app.no_color and self.app.console.color_system != "standard"
                over = _CURSOR[has_colors, self.has_focus]
                fill = base + over
            strip = self._strip(row.cells, over)
        else:
            said = steady(self._empty) if y == 1 and not self.rows else ""
            strip = Strip([Segment(said, Style(dim=True))])
        return strip.crop_extend(offset_x, offset_x + self.size.width, fill).apply_style(base)

    def _strip(self, cells: Sequence[Cell], over: Style) -> Strip:
        segments = []
        for column, width, cell in zip(self.columns, self.widths, cells, strict=False):
            if not width:
                continue
            at = 0
            for length, part_style in cell.parts:
                part = cell.text[at : at + length]
                segments.append(Segment(part, Style.parse(part_style) + over))
                at += length
            if cell.parts:
                segments.append(Segment(" ", over))
                continue
            style = Style.parse(cell.style) + over if cell.style else over
            # Cut long texts before the costly part, with room for combining marks.
            seen = cell.text[: (width + 1) * (1 + MARKS_MAX)]
            segments.append(Segment(_fit(seen, width, column.right, cell.after), style))
        return Strip(segments)


@lru_cache(maxsize=4096)
def _fit(text: str, width: int, right: bool, after: str) -> str:
    """A cell and what is after it. Cached, because most cells rarely change."""
    return fitted(steady(text), width, right=right) + after
