"""Starting and stopping the background traffic, and the line that counts its requests.

The line looks like this:

    traffic  412 ok  7 failed  1 unknown  ✓✓✓✓✓✗✓✗?✓  T stop  kvctl-traffic:9f31c2:*
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from threading import Thread
from typing import TYPE_CHECKING

from rich.text import Text
from textual.app import App

from kvctl.dashboard.actions.controller import notify_read_only
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.traffic.generator import Outcome, TrafficGenerator
from kvctl.dashboard.widgets.glyphs import BAD, COUNTED, DIM, OK, UNREACHABLE, WARN
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.text.plural import pluralize

if TYPE_CHECKING:
    from kvctl.engine.base import Engine

REFRESH_S = 0.3
QUIT_TIMEOUT_S = 5.0
"""How long quitting waits for the keys to be deleted."""
_MARKS = {
    Outcome.OK: (COUNTED, OK),
    Outcome.FAILED: (UNREACHABLE, BAD),
    Outcome.UNKNOWN: ("?", WARN),
}


class TrafficControl:
    """Runs at most one `TrafficGenerator` at a time, and displays its progress."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        status: StatusReporter,
        open_engine: Callable[[], Engine] | None,
    ) -> None:
        """Create the control. Without `open_engine`, the traffic cannot be started."""
        self._app = app
        self._monitor = monitor
        self._status = status
        self._open_engine = open_engine
        self._running: tuple[TrafficGenerator, Thread] | None = None
        monitor.on_cluster_recreated(self._abandon)

    @property
    def leftover_prefix(self) -> str | None:
        """The prefix of the keys that have not been deleted, or None if there are none."""
        return self._running[0].prefix if self._running and self._running[0].keys_left else None

    def toggle(self) -> None:
        """Start the traffic, or stop it and delete its keys."""
        if self._open_engine is None:
            notify_read_only(self._status, self._monitor)
        elif self._running is None:
            generator = TrafficGenerator(self._open_engine)
            thread = Thread(target=generator.run, name="traffic", daemon=True)
            self._running = generator, thread
            thread.start()
            self._status.show("started background traffic", OK, "press T to stop it")
            self._app.run_worker(self._display(generator, thread), name="traffic")
        elif self._running[0].is_stopping:
            self._status.show(
                "still deleting the keys from the previous background traffic run", DIM
            )
        else:
            self._running[0].stop()
            self._status.show("stopping background traffic...", DIM)

    async def close(self) -> None:
        """Stop the traffic, and wait briefly for its keys to be deleted."""
        if self._running is not None:
            generator, thread = self._running
            generator.stop(retry=False)
            await asyncio.to_thread(thread.join, QUIT_TIMEOUT_S)

    def _abandon(self) -> None:
        if self._running is not None:
            self._running[0].abandon()

    async def _display(self, generator: TrafficGenerator, thread: Thread) -> None:
        line = TextPane(traffic_text(generator), id="traffic")
        await self._app.query_one("#bottom").mount(line, before="#notice")
        while thread.is_alive():
            line.show(traffic_text(generator))
            await asyncio.sleep(REFRESH_S)
        if not self._app.is_running:
            return
        await line.remove()
        self._running = None
        if generator.error is not None:
            self._status.show_error(generator.error)
        else:
            totals = generator.counts.totals
            summary = ", ".join(f"{count:,} {outcome.value}" for outcome, count in totals.items())
            self._status.show(f"stopped background traffic and deleted its keys ({summary})", OK)


def traffic_text(generator: TrafficGenerator) -> Text:
    """Render the counts, followed by the latest outcomes or the progress of the cleanup."""
    totals, recent = generator.counts
    line = Text.assemble(("traffic", "bold"))
    for outcome, count in totals.items():
        line.append(f"  {count:,} {outcome.value}", _MARKS[outcome][1] if count else DIM)
    line.append("  ")
    if generator.is_stopping:
        keys = pluralize(generator.keys_left, "key")
        return line.append(f"deleting {keys} (waiting for replicas)", WARN)
    for outcome in recent:
        line.append(*_MARKS[outcome])
    line.append("  ").append_text(key_hints(("T", "stop"), style=DIM))
    return line.append(f"  {generator.prefix}*", DIM)
