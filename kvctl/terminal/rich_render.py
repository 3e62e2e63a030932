"""Rendering of tables and progress bars with Rich."""

import io
import sys
from collections.abc import Sequence
from typing import TextIO, cast

from rich.cells import cell_len
from rich.console import Console
from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table
from rich.text import Text

from kvctl.terminal.display import layout_width
from kvctl.terminal.streams import Stderr
from kvctl.text.escaping import escape_unprintable

_STYLES = {
    "up": "green",
    "paused": "yellow",
    "unresponsive": "yellow",
    "joining": "cyan",
    "leaving": "cyan",
    "dead": "bold red",
    "stopped": "dim",
}
_COLUMN_GAP = 2
_PIPE_COLUMNS = 200
"""The maximum width of a table when stdout is not a terminal."""
CONSOLE_HEIGHT = 25
"""No output depends on the height, but on a dumb terminal, Rich ignores a width without one."""


def render_table(
    columns: Sequence[str],
    rows: Sequence[Sequence[str]],
    title: str,
    *,
    is_terminal: bool,
    color: bool,
    optional: Sequence[str] = (),
) -> str:
    """Render a table as a string. A `>` before a heading right-aligns its column.

    The `optional` columns are dropped, in that order, until the table fits without wrapping.
    """
    buffer = io.StringIO()
    console = Console(
        file=buffer,
        force_terminal=is_terminal,
        color_system="auto" if color else None,
        highlight=False,
        width=layout_width(sys.stdout) if is_terminal else _PIPE_COLUMNS,
        height=CONSOLE_HEIGHT,
        emoji=False,
    )
    if optional:
        kept = _fitting_columns(columns, rows, optional, console.width)
        columns, *rows = ([row[index] for index in kept] for row in (columns, *rows))
    # Wrap every string in `Fragment`. Otherwise Rich would parse a key like `cart[red]` as markup.
    caption = Text(escape_unprintable(title), style="table.title") if title else None
    # Make the table at least as wide as its title, so that the title is not wrapped.
    width = caption.cell_len if caption else None
    table = Table(box=None, pad_edge=False, header_style="bold", title=caption, min_width=width)
    for column in columns:
        table.add_column(
            Text(column.lstrip(">")),
            justify="right" if column.startswith(">") else "left",
            overflow="fold",  # Wrap long cells instead of truncating them.
        )
    for row in rows:
        table.add_row(
            *(Text(escape_unprintable(cell), style=_STYLES.get(cell, "")) for cell in row)
        )
    console.print(table)
    return buffer.getvalue()


def _fitting_columns(
    columns: Sequence[str], rows: Sequence[Sequence[str]], optional: Sequence[str], width: int
) -> list[int]:
    """Return the indexes of the columns that remain after dropping enough optional ones."""
    headings = [column.lstrip(">") for column in columns]
    widths = dict(
        enumerate(max(map(cell_len, cells)) for cells in zip(headings, *rows, strict=True))
    )
    for heading in optional:
        if sum(widths.values()) + _COLUMN_GAP * (len(widths) - 1) <= width:
            break
        if heading in headings:
            del widths[headings.index(heading)]
    return list(widths)


class _ConsoleWithCursor(Console):
    """A console that never hides the cursor, which SIGTERM or Ctrl-Z would leave hidden."""

    def show_cursor(self, show: bool = True) -> bool:
        return False


class Bar:
    """A transient progress line on stderr, with a completion bar if the total is known."""

    def __init__(self, total: float | None, *, threaded: bool) -> None:
        self._threaded = threaded
        self._stream = cast("TextIO", Stderr())
        self._progress = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            TimeElapsedColumn(),
            console=_ConsoleWithCursor(
                file=self._stream, width=layout_width(self._stream), height=CONSOLE_HEIGHT
            ),
            transient=True,
            auto_refresh=threaded,
        )
        self._task = self._progress.add_task("", total=total)
        self.close = self._progress.stop
        self._progress.start()

    def show(self, description: str, done: float) -> None:
        self._progress.console.width = layout_width(self._stream)  # It may have been resized.
        self._progress.update(self._task, description=description, completed=done)
        if not self._threaded:
            self._progress.refresh()
