"""Tables that sort their rows, or follow new ones.

`SortedTable`: `o` goes from column to column, then back to the original order. `O` reverses the
order. A click on a heading sorts by it. Numbers may have units (`1.5ms`, `12k`, `48M`), and the
largest come first. The heading says in which order: `RTT▼` has the largest first, `NODE▲` the
smallest.

`HeadTable` follows new rows at its top; `TailTable` at its end, until somebody looks back.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import accumulate
from typing import ClassVar

from textual.binding import Binding, BindingType
from textual.events import Click

from kvctl.dashboard.widgets.fixed_table import Cell, Column, FixedTable, Row
from kvctl.text.node_names import natural_order

_NUMBER = re.compile(r"[<>]?(\d+(?:\.\d+)?)(ms|[smhkBKMG%]?)")
_UNITS = {"ms": 1e-3, "m": 60, "h": 3600, "k": 1e3, "K": 2**10, "M": 2**20, "G": 2**30}


def sort_value(text: str) -> tuple[float, tuple[str, int, str]]:
    """The sort key of a cell: its number, or -1 and its text."""
    found = _NUMBER.fullmatch(text.strip())
    if found is None:
        return -1.0, natural_order(text)
    return float(found[1]) * _UNITS.get(found[2], 1), ("", 0, "")


class SortedTable(FixedTable):
    """Shows rows in the chosen order."""

    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("o", "sort", "sort by the next column", show=False),
        Binding("O", "turn", "reverse the sort order", show=False),
    ]

    sorted_by = ""
    """The title of a column; "": the original order."""
    _is_turned = False
    _given: tuple[Sequence[Column], Sequence[Row], str] = ((), (), "")

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Show these rows in the chosen order."""
        self._given = columns, rows, empty
        titles = [column.title for column in columns]
        ordered = list(rows)
        if self.sorted_by and self.sorted_by in titles:
            place = titles.index(self.sorted_by)
            ordered.sort(
                key=lambda row: sort_value(row.cells[place].text),
                reverse=self._falls(columns[place]),
            )
        elif self._is_turned:
            ordered.reverse()
        super().show(columns, ordered, empty)

    def _falls(self, column: Column) -> bool:
        """Whether the largest come first, if the table is sorted by this column."""
        return column.right != self._is_turned

    @property
    def heads(self) -> tuple[Cell, ...]:
        """The headings; that of the sort column is marked, and says the order."""
        return tuple(
            self._marked(column) if column.title and column.title == self.sorted_by else cell
            for column, cell in zip(self.columns, super().heads, strict=True)
        )

    def _marked(self, column: Column) -> Cell:
        """The sign is right after the title, which may end where its column ends."""
        sign = "▲▼"[self._falls(column)]
        if column.right or len(column.title) >= column.width:
            return Cell(column.title, "reverse", after=sign)
        return Cell(column.title + sign, "reverse")

    def action_sort(self) -> None:
        """Sort by the next column with a title; after the last one, restore the original order."""
        shown = (one for one, width in zip(self.columns, self.widths, strict=True) if width)
        choices = ["", *(column.title for column in shown if column.title)]
        place = choices.index(self.sorted_by) if self.sorted_by in choices else 0
        self._sort(choices[(place + 1) % len(choices)])

    def action_turn(self) -> None:
        """Reverse the order."""
        self._sort(self.sorted_by, is_turned=not self._is_turned)

    def _sort(self, title: str, *, is_turned: bool = False) -> None:
        self.sorted_by, self._is_turned = title, is_turned
        self.show(*self._given)
        self.refresh()

    def on_click(self, event: Click) -> None:
        """A click on a heading sorts by it; a second click reverses the order."""
        x, y = event.get_content_offset_capture(self)
        ends = accumulate(width + 1 for width in self.widths)
        x += self.scroll_offset.x
        clicked = (one for one, end in zip(self.columns, ends, strict=True) if x < end)
        column = next(clicked, None) if y == 0 else None
        if column is not None and column.title:
            self._sort(
                column.title, is_turned=column.title == self.sorted_by and not self._is_turned
            )


class HeadTable(SortedTable):
    """The newest row is first, and stays in sight until the cursor moves down: a cursor on the
    first row stays there, and not on the row that was first."""

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Show these rows in the chosen order."""
        is_at_top = self.cursor_place <= 0
        super().show(columns, rows, empty)
        if is_at_top and self.cursor_place > 0:
            self._stray_to(self.rows[0].key)
            self._scroll_to_cursor()


class TailTable(FixedTable):
    """The newest row is last. Going to the end, with the cursor or the mouse, follows again."""

    follows = True

    def show(self, columns: Sequence[Column], rows: Sequence[Row], empty: str = "") -> None:
        """Show these rows, and scroll to the last one while following.

        A table without a scroll bar cannot scroll, and the bar appears only with the next refresh.
        """
        super().show(columns, rows, empty)
        self.follow()
        self.call_after_refresh(self.follow)

    def follow(self) -> None:
        """Go to the newest row, unless somebody has looked back."""
        is_there = (
            self.rows and self.cursor_key == self.rows[-1].key and self.is_vertical_scroll_end
        )
        if self.follows and self.rows and not is_there:
            self.has_strayed = True
            self.move_to(self.rows[-1].key)

    def on_mouse_scroll_up(self) -> None:
        """Stay where somebody reads. The base class scrolls after this."""
        self.follows = False
        self.call_after_refresh(self._note_place)

    on_mouse_scroll_down = on_scroll_up = on_scroll_down = on_scroll_to = on_mouse_scroll_up

    def _note_place(self) -> None:
        self.follows = self.scroll_target_y >= self.max_scroll_y

    def on_resize(self) -> None:
        """Keep the newest row visible after a change of size."""
        self.call_after_refresh(self.follow)

    def action_move(self, by: int) -> None:
        """Move the cursor; at the end it follows again."""
        super().action_move(by)
        self.follows = self.cursor_place == len(self.rows) - 1
