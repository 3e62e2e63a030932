"""A grid with one cell per token range, in token order, and its cursor and its legend."""

import math
from collections.abc import Sequence
from itertools import groupby
from typing import ClassVar, NamedTuple

from rich.text import Text
from textual.binding import Binding, BindingType
from textual.events import Click
from textual.message import Message

from kvctl.dashboard.model.range_map import Grid, RangeRole, fit_grid
from kvctl.dashboard.widgets.glyphs import (
    DIM,
    FULL,
    MARK,
    OK,
    PARTITIONED,
    RANGE_SHADES,
    RIM_DEGRADED,
    RIM_NO_QUORUM,
    RIM_OK,
    SQUARE,
)
from kvctl.dashboard.widgets.wrapped_text import TextPane, last_size
from kvctl.text.plural import pluralize

LABEL_WIDTH = 6
"""The width of the number of the first range in each line, with a space after it."""


class Mark(NamedTuple):
    """How a range is drawn with colors, and without them."""

    color: str
    symbol: str

    def glyph(self, *, use_symbols: bool) -> str:
        return self.symbol if use_symbols else SQUARE


MARKS = {
    RangeRole.REPLICATED: Mark(RANGE_SHADES[0], "#"),
    RangeRole.GAINED: Mark(RIM_DEGRADED, "+"),
    RangeRole.INCOMING: Mark(PARTITIONED, ">"),
    RangeRole.LOST: Mark(RIM_NO_QUORUM, "x"),
    RangeRole.OTHER: Mark(RIM_OK, "."),
}
KEY_MARK = Mark(MARK, "@")
"""The mark of the located key's range."""
CURSOR_MARK = Mark(OK, "O")
"""The mark of the range under the cursor, unless that is the key's range."""


class RangeGrid(TextPane, can_focus=True):
    """A pane that shows the page of ranges that contains the cursor."""

    ALLOW_SELECT = False
    BINDINGS: ClassVar[list[BindingType]] = [
        Binding("up,k", "move_rows(-1)", "up", show=False),
        Binding("down,j", "move_rows(1)", "down", show=False),
        Binding("pageup", "turn(-1)", "previous page", show=False),
        Binding("pagedown", "turn(1)", "next page", show=False),
    ]

    class Clicked(Message):
        """A message posted when a click has moved the cursor."""

    def __init__(self, *, id: str) -> None:
        super().__init__(id=id)
        self.cursor = 0
        """The index of the selected range."""
        self._ranges = 1
        self._grid = Grid(1, 1, 1, 1)

    @property
    def pages(self) -> int:
        """The number of pages that the ring needs."""
        return math.ceil(self._ranges / self._grid.page_size)

    def move(self, by: int) -> None:
        """Move the cursor by a number of ranges, wrapping around as the ring does."""
        self.cursor = (self.cursor + by) % self._ranges

    def action_move_rows(self, by: int) -> None:
        self.move(by * self._grid.columns)

    def action_turn(self, by: int) -> None:
        self.move(by * self._grid.page_size)

    def on_click(self, event: Click) -> None:
        """Move the cursor to the clicked range, or to the upper one if a cell shows two."""
        grid = self._grid
        x, y = event.get_content_offset_capture(self)
        column = (x - LABEL_WIDTH) // grid.cell_width
        offset = y // grid.cell_height * grid.columns * grid.rows_per_line + column
        if 0 <= column < grid.columns and 0 <= offset < grid.page_size:
            self.move(offset - self.cursor % grid.page_size)
            self.post_message(self.Clicked())

    def paint(self, marks: Sequence[Mark], *, use_symbols: bool) -> None:
        """Draw the cursor's page of `marks`, which has an entry for every range."""
        width, height = last_size(self)
        self._ranges = len(marks)
        self._grid = fit_grid(len(marks), width - LABEL_WIDTH, height, has_colors=not use_symbols)
        page = self.cursor // self._grid.page_size
        self.show(*grid_lines(marks, self._grid, page, use_symbols=use_symbols))
        title = f"{pluralize(len(marks), 'range')} in token order"
        if self.pages > 1:
            title += f", {page + 1}/{self.pages}"
        if title != self.border_title:
            self.border_title = title


def grid_lines(marks: Sequence[Mark], grid: Grid, page: int, *, use_symbols: bool) -> list[Text]:
    """Draw one page of the ranges. Each row starts with the number of its first range."""
    first = page * grid.page_size
    end = min(first + grid.page_size, len(marks))
    lines = []
    for start in range(first, end, grid.columns * grid.rows_per_line):
        row = marks[start : start + grid.columns * grid.rows_per_line]
        for y in range(grid.cell_height):
            label = "" if y else f"{start} "
            line = Text.assemble((label.rjust(LABEL_WIDTH), DIM))
            for (text, style), run in groupby(_cells(row, grid, y, use_symbols=use_symbols)):
                line.append(text * len(list(run)), style)
            lines.append(line)
    return lines


def _cells(row: Sequence[Mark], grid: Grid, y: int, *, use_symbols: bool) -> list[tuple[str, str]]:
    """Return the (text, style) of line `y` of each cell in a row."""
    if use_symbols or grid.cell_width > 1:
        return [(_cell_line(mark, grid, y, use_symbols=use_symbols), mark.color) for mark in row]
    if grid.rows_per_line == 1:
        return [(SQUARE, _pixel_color(mark, x)) for x, mark in enumerate(row)]
    upper, lower = row[: grid.columns], row[grid.columns :]
    return [
        ("▀", f"{_pixel_color(top, x)} on {_pixel_color(bottom, x + 1)}")
        for x, (top, bottom) in enumerate(zip(upper, lower, strict=True))
    ]


def _cell_line(mark: Mark, grid: Grid, y: int, *, use_symbols: bool) -> str:
    """Return line `y` of a cell, which leaves a gap to its right and below it if it has room."""
    if grid.cell_width <= 2:
        return mark.glyph(use_symbols=use_symbols).ljust(grid.cell_width)
    if grid.cell_height == 1:
        fill = mark.symbol if use_symbols else "▆"
    elif y < grid.cell_height - 1:
        fill = mark.symbol if use_symbols else FULL
    else:
        fill = " " if use_symbols else "▀"
    return fill * (grid.cell_width - 1) + " "


def _pixel_color(mark: Mark, position: int) -> str:
    """Return the color of a cell that touches its neighbors. A node's ranges alternate in shade."""
    return RANGE_SHADES[position % 2] if mark is MARKS[RangeRole.REPLICATED] else mark.color


def legend_line(mark: Mark, meaning: str, *, use_symbols: bool) -> Text:
    return Text.assemble((mark.glyph(use_symbols=use_symbols), mark.color), f" {meaning}")
