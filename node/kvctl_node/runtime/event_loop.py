"""The loop of a node: one turn after the other, each all or nothing.

    poll ─▶ drain ─▶ handle ─▶ timers ─▶ COMMIT ─▶ events ─▶ send ─▶ (housekeeping)
              links, peers, clients      │
                                         └─ fails: forget the outbox, end the process

Why turns: a commit costs much more than a message, and so does a frame. Under load, many messages
are waiting when a turn begins. They share one commit, and one frame for each destination. When the
node is idle, a turn has one message, which waits for nothing.

Invariant: nothing is sent before everything that the turn stored is durable. After a failed commit
the storage is in the state before the turn, but the core is not. So the process ends and sends
nothing. No peer or client relies on that turn, because none has heard of it.
"""

from __future__ import annotations

import logging
import math
import time

from kvctl_node.core.node import Node
from kvctl_node.errors import StorageError
from kvctl_node.membership.identity import mark_clean_stop
from kvctl_node.ports import Clock, StorageEngine
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.runtime.logs.event_log import EventLog
from kvctl_node.runtime.process_stats import resident_bytes
from kvctl_node.runtime.python_gc import GarbageSchedule
from kvctl_node.runtime.stop_signal import StopSignal
from kvctl_node.runtime.transport.zmq_transport import ZmqTransport

WAIT_MAX_S = 60.0
"""A poll never waits longer, whatever the core says."""
DRAIN_QUIET_MS = 20
"""A stopping node is done when nothing came in for this time..."""
DRAIN_MAX_S = 0.5
"""...or after this time, since peers may go on sending."""

logger = logging.getLogger(__name__)


class EventLoop:
    """Drives one core with one storage engine and one transport, on the calling thread."""

    def __init__(
        self,
        core: Node,
        storage: StorageEngine,
        transport: ZmqTransport,
        journal: EventLog,
        clock: Clock,
    ) -> None:
        self.turns = 0
        """Turns completed."""
        self._core = core
        self._storage = storage
        self._transport = transport
        self._journal = journal
        self._clock = clock
        self._garbage = GarbageSchedule()
        self._started = self._turn_began = clock.now()

    def run(self, stop: StopSignal) -> None:
        """Serve until `stop` is requested, then end cleanly.

        Raises `StorageError` if the storage cannot go on; nothing of that turn was sent.
        """
        self._transport.watch(stop.descriptor)
        self.start()
        self._garbage.begin()
        try:
            while not stop.requested:
                idle = not self.turn(self.wait_ms())
                if self._core.timers.has_looked:
                    self._garbage.after_turn(idle=idle)
            self._transport.unwatch(stop.descriptor)
            self.finish()
        finally:
            self._garbage.end()

    def start(self) -> None:
        """Start the core. The first turn stores and sends what it wants at once."""
        self._core.start(self._clock.now())
        self.turn(0)

    def turn(self, timeout_ms: int) -> bool:
        """Wait at most `timeout_ms`, then handle, persist, tell, send, and keep house. False if
        nothing had come in.

        Whoever has an answer finds the events that led to it.
        """
        core, outbox = self._core, self._core.outbox
        arrivals = self._transport.receive(timeout_ms)
        self._turn_began = self._clock.now()
        try:
            now = core.turn(arrivals, self._turn_began)
            if core.observer.active:
                core.observer.commit(now, self._storage.commit, self._clock.now)
            else:
                self._storage.commit()
        except StorageError:
            outbox.clear()
            raise
        if outbox.skipped_writes:
            outbox.report_skipped_writes(self._turn_began.monotonic_s)
        if outbox.events:
            self._journal.write(outbox.events, now)
        if outbox.to_peers or outbox.to_clients:
            self._transport.send(outbox)
        outbox.clear()
        if core.timers.has_looked:
            # What is left of housekeeping is done in the next turn, however soon that comes.
            core.timers.wanted = self._storage.maintain()
        self.turns += 1
        return any(arrivals)

    def finish(self) -> None:
        """Take no new requests, answer those in flight, and mark the last commit as the last.

        Whatever is in flight waits for peers; once nothing has come from them for a moment, it is
        answered or will not be.
        """
        self._transport.stop_accepting()
        give_up_s = self._clock.now().monotonic_s + DRAIN_MAX_S
        while self.turn(DRAIN_QUIET_MS) and self._clock.now().monotonic_s < give_up_s:
            continue
        outbox, now = self._core.outbox, self._clock.now()
        if outbox.skipped_writes:
            outbox.report_skipped_writes(math.inf)
            self._journal.write(outbox.events, now)
            outbox.clear()
        mark_clean_stop(self._storage)
        self._storage.commit()
        logger.info("stopped after %d event loop iterations", self.turns)

    def wait_ms(self) -> int:
        """How long the next poll may wait: until a timer.

        After a turn that did not look at the timers, one that does comes soon.
        """
        if self._core.timers.wanted:
            return 0
        if self._core.timers.has_looked or self._transport.holds_frames:
            wait_s = self._core.timers.next_s() - self._clock.now().monotonic_s
        else:
            wait_s = self._core.timers.look_s - self._turn_began.monotonic_s
        if self._core.outbox.skipped_writes:
            wait_s = min(wait_s, self._core.outbox.skip_report_s - self._turn_began.monotonic_s)
        if wait_s <= 0.0:
            return 0
        # Rounded up: a poll that returns just before the timer would be followed by many more.
        return math.ceil(wait_s * 1000) if wait_s < WAIT_MAX_S else int(WAIT_MAX_S * 1000)

    def fill_in(self, snapshot: NodeSnapshot) -> None:
        """Say in a snapshot of the node what only its process knows."""
        uptime_s = self._clock.now().monotonic_s - self._started.monotonic_s
        snapshot.uptime_s = round(uptime_s, 3)
        snapshot.cpu_s = round(time.process_time(), 3)
        snapshot.rss_bytes = resident_bytes()
        snapshot.turns = self.turns
        snapshot.transport = self._transport.snapshot()
