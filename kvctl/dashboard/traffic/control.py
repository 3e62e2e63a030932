"""Starting and stopping the background traffic, and the line that shows its latest outcomes.

A: get ✓✗✓✓ put ✓✓✓✓ │ B: get ✗✓✗✗ put ✓✓?✓
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from functools import partial
from threading import Thread, current_thread
from typing import TYPE_CHECKING

from rich.text import Text
from textual.app import App

from kvctl.bench.progress import Outcome, Snapshot
from kvctl.bench.publisher import LoadPublisher
from kvctl.dashboard.actions.controller import notify_read_only
from kvctl.dashboard.exit_report import ExitNotice
from kvctl.dashboard.feed_consumer import FeedMonitor
from kvctl.dashboard.feeds.base import ClientLoadFeed
from kvctl.dashboard.model.fault_summary import lettered_sides
from kvctl.dashboard.model.short_keys import new_traffic_prefix
from kvctl.dashboard.status_messages import StatusReporter
from kvctl.dashboard.traffic.generator import RECENT_COUNT, Tally, TrafficGenerator
from kvctl.dashboard.traffic.meter import TrafficMeter
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    COUNTED,
    DIM,
    OK,
    SEPARATOR,
    UNREACHABLE,
    WARN,
    side_color,
)
from kvctl.dashboard.widgets.key_hints import key_hints
from kvctl.dashboard.widgets.wrapped_text import TextPane
from kvctl.text.node_names import natural_order
from kvctl.text.plural import pluralize

if TYPE_CHECKING:
    from pathlib import Path

    from kvctl.engine.base import Engine

REFRESH_S = 0.3
QUIT_TIMEOUT_S = 5.0
"""How long quitting waits for the keys to be deleted."""
SIDES_MAX = 4
"""The number of sides of a network partition that get a client, largest first."""
ENTRY_NODES_MAX = 5
"""The number of nodes on a side that its client connects to."""
_MARKS = {
    Outcome.OK: (COUNTED, OK),
    Outcome.REJECTED: (UNREACHABLE, BAD),
    Outcome.INDETERMINATE: ("?", WARN),
}
_STILL_RUNNING = Text("traffic: still running in the present", DIM)


class TrafficRun:
    """The clients of one run of background traffic, each in its own thread."""

    def __init__(self, open_engine: "Callable[[], Engine]", log_path: "Path | None" = None) -> None:
        """Create a run, which publishes its requests in the client load log at `log_path`."""
        self.publisher = None if log_path is None else LoadPublisher(log_path, "T")
        self.meter = TrafficMeter()
        self.prefix = new_traffic_prefix()
        self.clients: dict[str, TrafficGenerator] = {}
        """The clients by the letter of their side. The main client's is ""."""
        self._open_engine = open_engine
        self._threads: list[Thread] = []

    @property
    def is_alive(self) -> bool:
        return any(thread.is_alive() for thread in self._threads)

    @property
    def is_stopping(self) -> bool:
        return any(client.is_stopping for client in self.clients.values())

    @property
    def keys_left(self) -> int:
        """The number of keys that may still exist."""
        return len({key for client in self.clients.values() for key in client.keys_left})

    @property
    def tallies(self) -> dict[str, Tally]:
        """The results of the clients that are not paused, by side."""
        return {side: client.tally for side, client in self.clients.items() if client.tally}

    def route(self, sides: Mapping[str, frozenset[str]]) -> None:
        """Run a client for each of the lettered `sides`, or else only the main client.

        A client's results start over after a heal, or if its letter passes to other nodes.
        """
        routes = {
            letter: tuple(sorted(side, key=natural_order)[:ENTRY_NODES_MAX])
            for letter, side in list(sides.items())[:SIDES_MAX]
            if letter
        }
        if not routes:
            routes = {"": ()}  # The main client has no side, and may use any node.
        for side in self.clients.keys() - routes.keys():
            self.clients[side].tally = None
        for side, nodes in routes.items():
            client = self.clients.get(side) or self._start_client(side)
            if client.tally is None or (nodes and set(client.tally.nodes).isdisjoint(nodes)):
                client.tally = Tally(nodes)
            else:
                client.tally.nodes = nodes

    def _start_client(self, side: str) -> TrafficGenerator:
        client = TrafficGenerator(self._open_engine, self.meter, self.prefix, side)
        self.clients[side] = client
        self._start_thread(client.run, f"traffic {side}")
        if self.publisher is not None and len(self.clients) == 1:
            self._start_thread(partial(self._publish, self.publisher), "traffic publisher")
        return client

    def _start_thread(self, target: Callable[[], None], name: str) -> None:
        thread = Thread(target=target, name=name, daemon=True)
        thread.start()
        self._threads.append(thread)

    def _publish(self, publisher: LoadPublisher) -> None:
        """Publish the run's figures until all clients have ended."""
        with publisher, publisher.following(self.meter.snapshot):
            for thread in self._threads:  # The list can grow while this waits.
                if thread is not current_thread():
                    thread.join()

    def stop(self, *, retry: bool = True) -> None:
        """Stop every client, as `TrafficGenerator.stop` does."""
        self.meter.stop()
        for client in self.clients.values():
            client.stop(retry=retry)

    def join(self, timeout_s: float) -> None:
        """Wait for all clients to delete their keys."""
        deadline_s = time.monotonic() + timeout_s
        for thread in self._threads:
            thread.join(max(0, deadline_s - time.monotonic()))


class TrafficControl:
    """Runs at most one `TrafficRun` at a time, and displays its progress."""

    def __init__(
        self,
        app: App[None],
        monitor: FeedMonitor,
        status: StatusReporter,
        open_engine: "Callable[[], Engine] | None",
    ) -> None:
        """Create the control. Without `open_engine`, the traffic cannot be started."""
        self._app = app
        self._monitor = monitor
        self._status = status
        self._open_engine = open_engine
        self._running: TrafficRun | None = None
        monitor.on_cluster_recreated(self._abandon)

    @property
    def leftover_prefix(self) -> str | None:
        """The prefix of the keys that have not been deleted, or None if there are none."""
        return self._running.prefix if self._running and self._running.keys_left else None

    def toggle(self) -> None:
        """Start the traffic, or stop it and delete its keys."""
        if self._open_engine is None:
            notify_read_only(self._status, self._monitor)
        elif self._running is None:
            feed = self._monitor.feed
            log_path = feed.client_load_path if isinstance(feed, ClientLoadFeed) else None
            self._running = run = TrafficRun(self._open_engine, log_path)
            run.route(lettered_sides(self._monitor.view))
            self._status.show("started background traffic", OK, "press T to stop it")
            self._app.run_worker(self._display(run), name="traffic")
        elif self._running.is_stopping:
            self._status.show(
                "still deleting the keys from the previous background traffic run", DIM
            )
        else:
            self._running.stop()
            self._status.show("stopping background traffic...", DIM)

    def finish(self) -> list[ExitNotice]:
        """Stop the traffic, wait briefly for its keys to be deleted, and report any that remain."""
        if self._running is not None:
            self._running.stop(retry=False)
            self._running.join(QUIT_TIMEOUT_S)
        if (prefix := self.leftover_prefix) is None:
            return []
        message = f"some keys written by background traffic (prefix '{prefix}') may still exist"
        return [ExitNotice(message, f"when all nodes are up, run `kvctl del --prefix {prefix}`")]

    def _abandon(self) -> None:
        for client in self._running.clients.values() if self._running else ():
            client.abandon()

    async def _display(self, run: TrafficRun) -> None:
        pane = TextPane(id="traffic")
        await self._app.query_one("#bottom").mount(pane, before="#notice")
        while run.is_alive:
            if any(client.error for client in run.clients.values()):
                run.stop()
            if not run.is_stopping:
                run.route(lettered_sides(self._monitor.view))
            is_rewound = self._monitor.is_rewound  # The latest outcomes are not those of the past.
            pane.show(_STILL_RUNNING if is_rewound else traffic_line(run, self._app.size.width))
            await asyncio.sleep(REFRESH_S)
        if not self._app.is_running:
            return
        await pane.remove()
        self._running = None
        if error := next((client.error for client in run.clients.values() if client.error), None):
            self._status.show_error(error)
        elif run.publisher is not None and run.publisher.problem:
            self._status.show(f"the load page lacks some traffic: {run.publisher.problem}", WARN)
        else:
            totals = run.meter.snapshot().since(Snapshot())
            summary = f"{totals.ops:,} ok, {totals.errors:,} failed"
            self._status.show(f"stopped background traffic and deleted its keys ({summary})", OK)


def traffic_line(run: TrafficRun, width: int) -> Text:
    """Render each client's latest outcomes, or the progress of the cleanup."""
    if run.is_stopping:
        cleanup = f" deleting {pluralize(run.keys_left, 'key')} (waiting for replicas)"
        return _label("").append(cleanup, WARN)
    tallies = dict(sorted(run.tallies.items()))
    texts = list(map(_label, tallies))
    # Each client gets an equal share of the spare width. The share includes a separator, which the
    # last client does not need.
    spare = width - sum(map(len, texts)) + len(" | ")
    room = spare // len(texts) - len(" | ") - len(" get ") - len(" put ")
    marks = min(RECENT_COUNT, room // 2)
    if marks > 0:
        for text, tally in zip(texts, tallies.values(), strict=True):
            for operation, outcomes in tally.recent.items():
                text.append(f" {operation} ", DIM)
                text.append_tokens(_MARKS[outcome] for outcome in outcomes[-marks:])
                text.pad_right(max(0, marks - len(outcomes)))
    line = Text(f" {SEPARATOR} ").join(texts)
    for note in (key_hints(("T", "stop"), style=DIM), Text(f"{run.prefix}*", DIM)):
        if len(line) + 2 + len(note) <= width:
            line.append("  ").append_text(note)
    return line


def _label(side: str) -> Text:
    label = (f"{side}:", f"bold {side_color(side)}") if side else ("traffic:", "bold")
    return Text.assemble(label)
