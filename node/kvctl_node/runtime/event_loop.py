"""The node's event loop, which runs a sequence of atomic turns.

    poll ─▶ handle ─▶ timers ─▶ WRITE ─▶ send replica writes ─▶ SYNC ─▶ events ─▶ send
            links, peers,       │                               │
            clients             └─ on failure: discard the outbox and exit

Turns exist for batching, because a commit or a frame costs much more than a message. Under load,
many messages are waiting when a turn begins, and they share one commit and one frame per
destination. On an idle node, a turn handles a single message without delay. While commits are slow
and writes are concurrent, `group_commit` makes the turns larger.

Invariant: only replica writes (`kvctl_node.core.early_writes`) are sent before everything that the
turn stored is durable. After a failed commit, the core is ahead of the storage, so the process
exits without sending anything more. No write of that turn has been acknowledged or rejected, so its
outcome is unknown to the client.
"""

import logging
import math
import time

from kvctl_node.core.early_writes import take_early_writes
from kvctl_node.core.node import Node
from kvctl_node.errors import StorageError
from kvctl_node.membership.identity import mark_clean_stop
from kvctl_node.ports import Arrivals, Clock, StorageEngine
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.runtime.group_commit import (
    BACKLOG_MAX_S,
    GroupCommit,
    count_write_frames,
    join,
    split_off_acks,
)
from kvctl_node.runtime.logs.event_log import EventLog
from kvctl_node.runtime.process_stats import resident_bytes
from kvctl_node.runtime.python_gc import GcScheduler
from kvctl_node.runtime.send_marker import SendMarker
from kvctl_node.runtime.stop_signal import StopSignal
from kvctl_node.runtime.transport.zmq_transport import ZmqTransport

WAIT_MAX_S = 60.0
"""Maximum poll timeout, even if no timer is due sooner."""
DRAIN_QUIET_MS = 20
"""A stopping node without clients exits once it has received nothing for this long."""
DRAIN_LINGER_S = 0.1
"""The time that clients get to read their last responses, which ZeroMQ discards on a disconnect."""
DRAIN_MAX_S = 0.5
"""Maximum duration of a drain, because a request may be waiting for an unresponsive peer."""

logger = logging.getLogger(__name__)


class EventLoop:
    """The loop that drives a node's core, storage engine and transport on the calling thread."""

    def __init__(
        self,
        core: Node,
        storage: StorageEngine,
        transport: ZmqTransport,
        event_log: EventLog,
        send_marker: SendMarker,
        clock: Clock,
    ) -> None:
        self.turns = 0
        """Number of completed turns."""
        self._core = core
        self._storage = storage
        self._transport = transport
        self._event_log = event_log
        self._send_marker = send_marker
        self._clock = clock
        self._gc_scheduler = GcScheduler()
        self._group_commit = GroupCommit()
        self._started = self._turn_started = clock.now()

    def run(self, stop: StopSignal) -> None:
        """Serve until `stop` is requested, then shut down cleanly.

        Raises `StorageError` if the storage engine fails, in which case that turn has sent
        nothing but replica writes.
        """
        self._transport.watch(stop.descriptor)
        self.start()
        self._gc_scheduler.begin()
        try:
            while not stop.requested:
                idle = not self.turn(self.wait_ms())
                if self._core.timers.has_polled:
                    self._gc_scheduler.after_turn(idle=idle)
            self._transport.unwatch(stop.descriptor)
            if not stop.reloads:
                self.finish()
        finally:
            self._gc_scheduler.end()

    def start(self) -> None:
        """Start the core, and run a first turn to commit and send its startup work."""
        self._core.start(self._clock.now())
        self.turn(0)

    def turn(self, timeout_ms: int) -> bool:
        """Wait up to `timeout_ms` for input, and run a turn. Return False if none arrived."""
        arrivals = self._transport.receive(timeout_ms)
        if self._group_commit.wait_s and self._may_regroup(arrivals):
            arrivals = self._gather_writes(arrivals)
        self._run_turn(arrivals)
        return any(arrivals)

    def _may_regroup(self, arrivals: Arrivals) -> bool:
        """Return whether the input has writes, and nothing that must be handled first."""
        backlog_s = self._clock.monotonic_s() - self._turn_started.monotonic_s
        return backlog_s < BACKLOG_MAX_S and not arrivals.links and count_write_frames(arrivals) > 0

    def _gather_writes(self, arrivals: Arrivals) -> Arrivals:
        """Handle the awaited acknowledgments, wait, and return the rest with any new input."""
        acks, rest = split_off_acks(arrivals, self._core.parts.requests.in_flight.is_unanswered)
        if acks.frames:
            self._run_turn(acks)
            # `run` and `wait_ms` see only whether the last turn has polled the timers.
            self._core.timers.poll_requested |= self._core.timers.has_polled
        time.sleep(self._group_commit.wait_s)
        return join(rest, self._transport.receive(0))

    def _run_turn(self, arrivals: Arrivals) -> None:
        """Handle the input, commit, and send.

        Events are written before responses are sent, so a client that has a response can always
        find the events that led to it.
        """
        core, outbox, storage = self._core, self._core.outbox, self._storage
        self._turn_started = self._clock.now()
        earlier_commits_s = storage.commit_durations_s
        try:
            now = core.turn(arrivals, self._turn_started)
            if core.tracer.active:
                core.tracer.commit(now, self._commit, self._clock.now)
            else:
                self._commit()
        except StorageError:
            outbox.clear()
            raise
        if core.meter.has_work:
            core.meter.end_turn(self._clock.monotonic_s(), now.host_ms)
        if outbox.skipped_writes:
            outbox.report_skipped_writes(self._turn_started.monotonic_s)
        if outbox.events:
            self._event_log.write(outbox.events, now)
        if outbox.to_peers or outbox.to_clients:
            self._transport.send(outbox)
        outbox.clear()
        if (commits_s := storage.commit_durations_s) != earlier_commits_s:
            turn_s = self._clock.monotonic_s() - self._turn_started.monotonic_s
            self._group_commit.on_commit(
                arrivals, handling_s=turn_s - commits_s[-1], commit_s=min(commits_s)
            )
        if core.timers.has_polled:
            # If maintenance has work left, the next turn starts immediately and continues it.
            core.timers.poll_requested = storage.maintain(core.clients.until_s)
        self.turns += 1

    def _commit(self) -> None:
        """Commit the turn, and let its replica writes travel during the sync. HOT PATH."""
        outbox, storage = self._core.outbox, self._storage
        if (
            outbox.to_peers
            and storage.may_send_before_sync()
            and (writes := take_early_writes(outbox))
        ):
            self._send_marker.write(storage.begin_commit())
            self._transport.send_to_peers(writes, outbox)
        storage.commit()

    def finish(self) -> None:
        """Drain the node, close its sockets, and record a clean shutdown."""
        self._transport.remove_unix_sockets()
        self._drain()
        outbox, now = self._core.outbox, self._clock.now()
        outbox.report_skipped_writes(math.inf)
        self._core.meter.report_failures()
        if outbox.events:
            self._event_log.write(outbox.events, now)
            outbox.clear()
        # Close before the slow sync. A request that arrives in between gets no response.
        self._transport.close()
        mark_clean_stop(self._storage)
        self._storage.commit()
        logger.info("stopped after %d event loop iterations", self.turns)

    def _drain(self) -> None:
        """Run turns until every client has had time to read its response or rejection.

        The drain ends `DRAIN_LINGER_S` after the node was last busy, or after `DRAIN_MAX_S` in all.
        If the node has had no clients lately, it ends sooner, at the first turn without input.
        """
        drain = self._core.drain
        drain.begin()
        began_s = busy_s = self._clock.monotonic_s()
        is_busy = drain.poll_busy()
        has_clients = is_busy or self._core.clients.is_active(began_s)
        self.turn(0)  # Send the announcement without waiting for input.
        while True:
            had_input = self.turn(DRAIN_QUIET_MS)
            now_s = self._clock.monotonic_s()
            was_busy, is_busy = is_busy, drain.poll_busy()
            if was_busy or is_busy:  # The turn that sends the last response counts as busy too.
                busy_s = now_s
                has_clients = True
            is_idle = not had_input and not has_clients
            deadline_s = min(busy_s + DRAIN_LINGER_S, began_s + DRAIN_MAX_S)
            if is_idle or now_s >= deadline_s:
                return

    def wait_ms(self) -> int:
        """Return the timeout for the next poll, which is the time until the next timer.

        If the last turn skipped the timers, the timeout ends at their next periodic check.
        """
        if self._core.timers.poll_requested:
            return 0
        if self._core.timers.has_polled or self._transport.has_delayed_frames:
            wait_s = self._core.timers.next_s() - self._clock.monotonic_s()
        else:
            wait_s = self._core.timers.next_poll_s - self._turn_started.monotonic_s
        if self._core.outbox.skipped_writes:
            wait_s = min(wait_s, self._core.outbox.skip_report_s - self._turn_started.monotonic_s)
        if self._core.meter.has_work:
            wait_s = min(wait_s, self._core.meter.next_report_s - self._turn_started.monotonic_s)
        if wait_s <= 0.0:
            return 0
        # Round up, because a poll that returns just before the timer would cause busy polling.
        return math.ceil(wait_s * 1000) if wait_s < WAIT_MAX_S else int(WAIT_MAX_S * 1000)

    def add_process_stats(self, snapshot: NodeSnapshot) -> None:
        """Add uptime, CPU, memory, turn and transport statistics to a node snapshot."""
        uptime_s = self._clock.monotonic_s() - self._started.monotonic_s
        snapshot.uptime_s = round(uptime_s, 3)
        snapshot.cpu_s = round(time.process_time(), 3)
        snapshot.rss_bytes = resident_bytes()
        snapshot.turns = self.turns
        snapshot.transport = self._transport.snapshot()
