"""The pane that shows each node's copy of one key, and keeps it current.

It sits below the page instead of in a dialog, so that the keys that heal a partition or deliver a
message keep working while the user watches.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from rich.table import Table
from rich.text import Text
from textual.app import ComposeResult
from textual.containers import VerticalScroll
from textual.widgets import Static

from kvctl.analysis.copy_table import HEADINGS, PROPOSAL_NOTE, CopyRow, copy_rows, describe_problem
from kvctl.dashboard.actions.action import abbreviate
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, WARN
from kvctl.dashboard.widgets.wrapped_text import WrappedText
from kvctl.engine.key_copies import KeyCopies
from kvctl.schemas.copies import NodeCopy
from kvctl.text.width import stabilize_width
from kvctl_node.errors import StoreError

REFRESH_INTERVAL_S = 0.5

ReadCopies = Callable[[bytes], Awaitable[KeyCopies]]
"""A function that inspects a key without blocking the UI. It may raise `StoreError`."""


class CopiesPane(VerticalScroll):
    """The table of `kvctl inspect KEY`."""

    DEFAULT_CSS = """
    CopiesPane { height: auto; max-height: 45vh; border-top: solid $primary; }
    CopiesPane { border-title-color: $text; scrollbar-size-vertical: 1; }
    """

    def __init__(self, key: str, read: ReadCopies, monitor: FeedMonitor) -> None:
        super().__init__(id="copies")
        self._key = key
        self._read = read
        self._monitor = monitor
        self._table = Static()
        self._notes = WrappedText(Text("loading...", DIM))
        self.border_title = Text(f"copies of {stabilize_width(abbreviate(key))} (esc closes)")

    def compose(self) -> ComposeResult:
        yield self._table
        yield self._notes

    def on_mount(self) -> None:
        self.run_worker(self._keep_current())

    async def _keep_current(self) -> None:
        """Read the copies until the pane is removed."""
        while True:
            try:
                copies = await self._read(self._key.encode(errors="surrogateescape"))
            except StoreError as error:
                self._show(None, [Text.assemble((error.message, BAD), (f"  {error.hint}", DIM))])
            else:
                self._show(_build_table(copies), _notes(copies))
            await asyncio.sleep(REFRESH_INTERVAL_S)
            while self._monitor.frozen is not None:
                await asyncio.sleep(REFRESH_INTERVAL_S)

    def _show(self, table: Table | None, notes: list[Text]) -> None:
        self._table.display, self._notes.display = table is not None, bool(notes)
        self._table.update("" if table is None else table)
        self._notes.show(*notes)


def _build_table(copies: KeyCopies) -> Table:
    """Lay out the copies. Long cells wrap, and STORED IN is omitted if no node reports it."""
    nodes = copies.document.nodes.values()
    has_locations = any(copy.stored_in for copy in nodes)
    headings = [heading for heading in HEADINGS if has_locations or heading != "STORED IN"]
    table = Table(box=None, pad_edge=False, header_style="bold")
    for heading in headings:
        table.add_column(heading, overflow="fold")
    for copy in nodes:
        for row in copy_rows(copies, copy, _format_value):
            cells = {
                heading: Text(stabilize_width(text), style)
                for heading, text, style in zip(HEADINGS, row, _styles(copy), strict=True)
            }
            table.add_row(*(cells[heading] for heading in headings))
    return table


def _styles(copy: NodeCopy) -> CopyRow:
    role = WARN if copy.hints else ""
    return CopyRow(
        node="bold",
        role=role if copy.state == "up" else BAD,
        clock="",
        version="",
        value="" if copy.versions else DIM,
        stored_in=DIM,
        comparison={True: OK, False: WARN, None: BAD}[copy.current],
    )


def _notes(copies: KeyCopies) -> list[Text]:
    notes = [Text(describe_problem(copy), WARN) for copy in copies.unread]
    if copies.document.linearizable:
        notes.append(Text(PROPOSAL_NOTE, DIM))
    return notes


def _format_value(value: bytes) -> str:
    return abbreviate(value.decode("utf-8", "backslashreplace"))
