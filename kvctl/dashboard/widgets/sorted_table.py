"""Tables that sort their rows or follow new ones.

In a `SortedTable`, `o` cycles through the sort columns and back to the original order, `O` reverses
the order, and clicking a heading sorts by that column. Numbers may have units (`1.5ms`, `12k`,
`48M`) and sort in descending order by default. The heading shows the direction: `RTT▼` is
descending, and `NODE▲` is ascending.

`HeadTable` follows new rows at the top and `TailTable` at the bottom, until the user moves away.
"""

import re
from collections.abc import Sequence
from typing import ClassVar

from textual.binding import Binding, BindingType
from textual.events import Click, MouseDown

from kvctl.dashboard.widgets.fixed_table import Cell, Column, FixedTable, Row
from kvctl.text.node_names import natural_order

_NUMBER = re.compile(r"[<>]?(\d+(?:\.\d+)?)(ms|[smhkBKMG%]?)")
_UNITS = {"ms": 1e-3, "m": 60, "h": 3600, "k": 1e3, "K": 2**10, "M": 2**20, "G": 2**30}
_WORD_SEPARATOR = re.compile(r"[ -]+")

_WordValue = tuple[float, tuple[str, int, str]]


def sort_value(text: str) -> list[_WordValue]:
    """Return a cell's sort key, which compares word by word.

    Numbers sort by value. Any other word sorts before all numbers, in natural order. A cell such as
    `3 keys 7s ago` sorts by its age.
    """
    words = _WORD_SEPARATOR.split(text.strip())
    return [_word_value(word) for word in (words[-2:] if words[-1] == "ago" else words)]


def _word_value(word: str) -> _WordValue:
    found = _NUMBER.fullmatch(word)
    if found is None:
        return -1.0, natural_order(word)
    return float(found[1]) * _UNITS.get(found[2], 1), ("", 0, "")


class SortedTable(FixedTable):
    """A table that the user can sort by any titled column."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("o", "sort", "sort by the next column", show=False),
        Binding("O", "turn", "reverse the sort order", show=False),
    ]

    sorted_by = ""
    """The title of the sort column, or "" for the original order."""
    _is_reversed = False
    _unsorted: tuple[Sequence[Column], Sequence[Row], str] = ((), (), "")

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Display `rows` in the current sort order."""
        self._unsorted = columns, rows, empty
        titles = [column.title for column in columns]
        ordered = list(rows)
        if self.sorted_by and self.sorted_by in titles:
            index = titles.index(self.sorted_by)
            ordered.sort(
                key=lambda row: sort_value(row.cells[index].text),
                reverse=self._is_descending(columns[index]),
            )
        elif self._is_reversed:
            ordered.reverse()
        super().show(columns, ordered, empty)

    def _is_descending(self, column: Column) -> bool:
        """Return True if sorting by `column` would put the largest values first."""
        return column.right != self._is_reversed

    @property
    def header_cells(self) -> tuple[Cell, ...]:
        """The header cells, with the sort column highlighted and its direction shown."""
        return tuple(
            self._sort_heading(column) if column.title and column.title == self.sorted_by else cell
            for column, cell in zip(self.columns, super().header_cells, strict=True)
        )

    def _sort_heading(self, column: Column) -> Cell:
        """Return the heading with a sort arrow, placed in the column gap if there is no room."""
        arrow = "▼" if self._is_descending(column) else "▲"
        if column.right or len(column.title) >= column.width:
            return Cell(column.title, "reverse", separator=arrow)
        return Cell(column.title + arrow, "reverse")

    def action_sort(self) -> None:
        """Sort by the next titled column, or restore the original order after the last one."""
        visible = (col for col, span in zip(self.columns, self.spans, strict=True) if span.width)
        choices = ["", *(column.title for column in visible if column.title)]
        index = choices.index(self.sorted_by) if self.sorted_by in choices else 0
        self._sort(choices[(index + 1) % len(choices)])

    def action_turn(self) -> None:
        """Reverse the order."""
        self._sort(self.sorted_by, is_reversed=not self._is_reversed)

    def _sort(self, title: str, *, is_reversed: bool = False) -> None:
        self.sorted_by, self._is_reversed = title, is_reversed
        self.show(*self._unsorted)
        self.refresh()

    def on_click(self, event: Click) -> None:
        """Sort by the clicked heading, or reverse the order on a second click."""
        x, y = event.get_content_offset_capture(self)
        ends = (span.end + span.gap for span in self.spans)
        x += self.scroll_offset.x
        clicked = (col for col, end in zip(self.columns, ends, strict=True) if x < end)
        column = next(clicked, None) if y == 0 else None
        if column is not None and column.title:
            self._sort(
                column.title, is_reversed=column.title == self.sorted_by and not self._is_reversed
            )


class HeadTable(SortedTable):
    """A table with the newest row first.

    A cursor on the first row stays at the top as new rows arrive, until the user moves it down.
    """

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Display `rows`, keeping the cursor at the top if it was there."""
        is_at_top = self.cursor_index <= 0
        super().show(columns, rows, empty)
        if is_at_top and self.cursor_index > 0:
            self._set_cursor(self.rows[0].key)
            self._scroll_to_cursor()


class TailTable(FixedTable):
    """A table that scrolls to its last row as rows are added.

    It stops following when the user scrolls up, and resumes when the user returns to the bottom.
    """

    follows = True
    _is_scrolled = False
    """Whether the user has scrolled since the cursor last moved, which a resize must not undo."""

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Display `rows`, and scroll to the last one if the table is following.

        The scroll is repeated after the next refresh, because a table cannot scroll until its
        scroll bar appears.
        """
        super().show(columns, rows, empty)
        self.follow()
        self.call_after_refresh(self.follow)

    def follow(self) -> None:
        """Move to the newest row, unless the user has scrolled back."""
        is_at_end = (
            self.rows and self.cursor_key == self.rows[-1].key and self.is_vertical_scroll_end
        )
        if self.follows and self.rows and not is_at_end:
            self.move_to(self.rows[-1].key)

    def move_to(self, key: str) -> None:
        """Select the row with `key` and scroll to it, even if the user has scrolled elsewhere."""
        self._is_scrolled = False
        super().move_to(key)

    def _scroll_to_cursor(self) -> None:
        if not self._is_scrolled:
            super()._scroll_to_cursor()

    def on_mouse_scroll_up(self) -> None:
        """Stop following while the user scrolls. The base class's handler runs after this one."""
        self.follows, self._is_scrolled = False, True
        self.call_after_refresh(self._update_follows)

    on_mouse_scroll_down = on_scroll_up = on_scroll_down = on_scroll_to = on_mouse_scroll_up

    def on_mouse_down(self, event: MouseDown) -> None:
        """Stop following if the user picks an older row, so that it stays under the pointer."""
        if (index := self._index_at(event)) is not None:
            self.follows = index == len(self.rows) - 1

    def _update_follows(self) -> None:
        self.follows = self.scroll_target_y >= self.max_scroll_y

    def on_resize(self) -> None:
        """Keep the newest row visible after a resize."""
        self.call_after_refresh(self.follow)

    def action_move(self, by: int) -> None:
        """Move the cursor, and resume following if it reaches the last row."""
        super().action_move(by)
        self.follows = self.cursor_index == len(self.rows) - 1
