"""How the request loop handles time: deadlines, unanswered attempts and its own pauses."""

from kvctl.client.attempts import AttemptOutcome
from kvctl.client.connection import Connection, ConnectionState
from kvctl.client.dispatch import Dispatcher
from kvctl.client.read_window import held_read_error
from kvctl.client.request import Pending
from kvctl.client.request_states import DELAYED_STATES, DONE, ON_NODE, State
from kvctl.client.routing import CONNECT_TIMEOUT_S, Readiness, is_past_limit
from kvctl.client.write_order import held_write_error

PAUSE_MIN_S = 0.25
"""If a sweep is this late, the client was paused, and a missing response is not a node's fault."""


class TimeoutHandler(Dispatcher):
    """The part of `RequestLoop` that sweeps the requests."""

    def _sweep(self, now: float) -> None:
        for pending in list(self._in_flight.values()):
            if pending.state is DONE:
                continue
            if pending.reply is not None and now >= pending.attempt_ends:
                self._dequeue(pending)  # An earlier attempt succeeded, and the retry has expired.
                self._finish(pending, now)
            elif now >= pending.deadline:
                self._on_deadline(pending, now)
            elif pending.state in DELAYED_STATES and now >= pending.retry_at:
                self._assign(pending, now)
            elif now >= pending.attempt_ends and pending.state in ON_NODE:
                self._on_attempt_timeout(pending, now)
        for pending in self._reads.take_blocked(now):
            self._assign(pending, now)
        self._expire_fences(now)
        self._drop_backlogs(now)
        self.router.recount_in_flight(self._in_flight.values())
        self.router.update_congestion()
        for connection in list(self.router.connections.values()):
            if (
                connection.unsent
                and connection.state is ConnectionState.CONNECTING
                and now - connection.changed_at >= CONNECT_TIMEOUT_S
            ):
                self._move_unsent(connection, now)
            if connection.unsent and connection.state is ConnectionState.READY:
                connection.flush()
        self.refresher.on_sweep(now)

    def _read_clock(self) -> float:
        """Return the monotonic time, after following any step of the wall clock. HOT PATH."""
        wall_s, now = self._wall(), self.monotonic()
        if self.clock.follow_system(wall_s, now):
            self._on_clock_step()
        return now

    def _on_clock_step(self) -> None:
        """Account for time that only the wall clock has counted, as when the machine has slept.

        A write that may have been applied has really aged, and nodes may have forgotten it.
        """
        for pending in self._in_flight.values():
            if pending.writes and pending.age_max_ms is None:
                pending.age_max_ms = self._retry_window_ms
        self._update_queued_timestamps()

    def _discount_pause(self, now: float) -> None:
        """Extend the deadlines by the time that the loop was not running.

        The caller may have been filling a batch slowly, or the process may have been suspended. In
        the second case, ZeroMQ's thread has yet to send the last frames and receive their replies.
        """
        paused_at, self._sweep_at = self._sweep_at, now
        unsent = set(self._reads.waiting)
        for connection in self.router.connections.values():
            unsent.update(
                queued for queued in connection.unsent if not queued.attempts.may_be_applied
            )
        for pending in unsent:
            pending.postpone(now - max(paused_at, pending.started_at))
        if now - paused_at > PAUSE_MIN_S:
            for pending in self._in_flight.values():
                if pending not in unsent:
                    delay_s = now - max(paused_at, pending.started_at)
                    pending.extend_once(delay_s, age_max_ms=self._retry_window_ms)

    def _on_deadline(self, pending: Pending, now: float) -> None:
        if pending.state is State.HELD:
            self._give_up(pending, held_write_error(), now)
            return
        if pending.state is State.PACED:
            self._reads.extend_deadline(pending)
            if now >= pending.deadline:
                self._give_up(pending, held_read_error(), now)
            return
        connection = self.router.current_connection(pending)
        sent = connection is not None and not self._dequeue(pending)
        if sent and connection is not None:
            connection.on_timeout(pending.started_at)
            connection.add_backlog(pending)
        self._give_up(pending, self._no_response(pending, sent=sent), now)

    def _on_attempt_timeout(self, pending: Pending, now: float) -> None:
        """Retry a request whose attempt has timed out, on another node if there is one."""
        connection = self.router.current_connection(pending)
        assert connection is not None
        if pending in connection.unsent:
            # The connection is not established yet. `_move_unsent` looks for another one.
            pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
            return
        if pending.is_update:  # Only this node's response can still decide the outcome.
            if connection.name not in pending.attempts.late:
                pending.record_attempt(AttemptOutcome.OVERDUE)
                connection.on_timeout(pending.started_at)
            return
        connection.on_timeout(pending.started_at)
        other = self.router.choose(pending, now, exclude=connection)
        if other is None and not pending.writes:
            pending.attempt_ends = pending.deadline
            return
        # With no other node, a put is retried on the same one, since its last attempt has expired.
        pending.abandon_attempt(AttemptOutcome.TIMED_OUT, avoids_node=other is not None)
        connection.add_backlog(pending)
        self._assign(pending, now)

    def _expire_fences(self, now: float) -> None:
        for request_id, fence in list(self.router.write_order.fences.items()):
            if now >= fence.expires_at:
                if (connection := self.router.connections.get(fence.node or "")) is not None:
                    connection.on_timeout(fence.started_at)
                self._lift_fence(request_id, now)

    def _move_unsent(self, connection: Connection, now: float) -> None:
        for pending in list(connection.unsent):
            other = self.router.choose(
                pending, now, exclude=connection, worst=Readiness.FAILED_BEFORE
            )
            if other is not None or is_past_limit(pending):
                connection.unsent.remove(pending)
                self._assign(pending, now)
