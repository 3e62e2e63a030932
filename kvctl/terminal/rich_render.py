"""Rendering of tables, progress bars and Markdown pages with Rich."""

from __future__ import annotations

import io
import os
from collections.abc import Sequence
from typing import IO, cast

from rich.console import Console
from rich.markdown import Markdown
from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn
from rich.table import Table
from rich.text import Text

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
_PIPE_COLUMNS = 200
"""The maximum width of a table when stdout is not a terminal."""


def render_table(
    columns: Sequence[str],
    rows: Sequence[Sequence[str]],
    title: str,
    *,
    is_terminal: bool,
    color: bool,
) -> str:
    """Render a table as a string. A `>` before a heading right-aligns its column."""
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
    buffer = io.StringIO()
    Console(
        file=buffer,
        force_terminal=is_terminal,
        color_system="auto" if color else None,
        highlight=False,
        width=None if is_terminal else _PIPE_COLUMNS,
        emoji=False,
    ).print(table)
    return buffer.getvalue()


class Bar:
    """A transient progress line on stderr, with a completion bar if the total is known."""

    def __init__(self, total: float | None, *, threaded: bool) -> None:
        self._threaded = threaded
        self._progress = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            TimeElapsedColumn(),
            console=Console(file=cast("IO[str]", Stderr())),
            transient=True,
            auto_refresh=threaded,
        )
        self._task = self._progress.add_task("", total=total)
        self.close = self._progress.stop
        self._progress.start()

    def show(self, description: str, done: float) -> None:
        self._progress.update(self._task, description=description, completed=done)
        if not self._threaded:
            self._progress.refresh()


def show_page(text: str, *, color: bool) -> None:
    """Render Markdown and display it in a pager."""
    os.environ.setdefault("LESS", "-FRX")  # Skip paging if the text fits on one screen.
    console = Console(no_color=not color)
    with console.pager(styles=color):
        console.print(Markdown(text))
