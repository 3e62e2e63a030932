"""What is drawn with rich: tables, how far a command is, pages in Markdown."""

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
from kvctl.text.escaping import printable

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
"""How wide a table is that no terminal limits."""


def drawn_table(
    columns: Sequence[str],
    rows: Sequence[Sequence[str]],
    title: str,
    *,
    is_terminal: bool,
    color: bool,
) -> str:
    """Rows below their titles, those that begin with `>` aligned to the right."""
    # All as `Text`: a bare string would be read for markup, and `cart[red]` is a key.
    above = Text(printable(title), style="table.title") if title else None
    # The title would be wrapped in a table that is narrower.
    width = above.cell_len if above else None
    drawn = Table(box=None, pad_edge=False, header_style="bold", title=above, min_width=width)
    for column in columns:
        drawn.add_column(
            Text(column.lstrip(">")),
            justify="right" if column.startswith(">") else "left",
            overflow="fold",  # nothing is ever cut off
        )
    for row in rows:
        drawn.add_row(*(Text(printable(cell), style=_STYLES.get(cell, "")) for cell in row))
    drawing = io.StringIO()
    Console(
        file=drawing,
        force_terminal=is_terminal,
        color_system="auto" if color else None,
        highlight=False,
        width=None if is_terminal else _PIPE_COLUMNS,
        emoji=False,
    ).print(drawn)
    return drawing.getvalue()


class Bar:
    """A line on stderr that is drawn anew: words, and a bar if the end is known."""

    def __init__(self, total: float | None) -> None:
        self._progress = Progress(
            TextColumn("{task.description}", markup=False),
            BarColumn(),
            TimeElapsedColumn(),
            console=Console(file=cast("IO[str]", Stderr())),
            transient=True,
        )
        self._task = self._progress.add_task("", total=total)
        self.close = self._progress.stop
        self._progress.start()

    def show(self, words: str, done: float) -> None:
        self._progress.update(self._task, description=words, completed=done)


def show_page(text: str, *, color: bool) -> None:
    """A text in Markdown, paged."""
    os.environ.setdefault("LESS", "-FRX")  # what fits on the screen stays there, without a key
    console = Console(no_color=not color)
    with console.pager(styles=color):
        console.print(Markdown(text))
