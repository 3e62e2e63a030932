"""The client's event loop, which sends requests, reads responses, and retries or times out.

Each `turn` has these steps:

1. Flush each connection's queued requests as one frame, unless it is coalescing them.
2. Poll all sockets once.
3. Drain each ready socket, and complete the requests that got a response.
4. Read the monitors. A broken connection's unsent requests are rerouted unchanged, and its sent
   requests count as attempts without a response.
5. Every `SWEEP_INTERVAL_S`, sweep all requests instead of keeping a timer for each. The sweep
   handles deadlines, unresponsive nodes, stalled connection attempts and topology refreshes, and
   flushes any requests that are still being coalesced.

Nothing happens between turns: the loop runs only while the caller waits for a request or submits to
a full batch. The loop belongs to one thread, and reconnects in a forked child.

**No attempt of an overwrite should take effect after the request has succeeded**, because it could
replace the next write. An overwrite may therefore be forwarded only after a node has reported that
forwarding is necessary. If the receiving node dies after that, the retry waits until the attempt
has expired. If an abandoned attempt succeeds late, the request does not complete until its retry
has a response or has expired.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable
from threading import get_ident

from kvctl.client.clock import ClientClock, monotonic
from kvctl.client.connection import Connection, ConnectionState, Wiring
from kvctl.client.fork_safety import error_of_second_user
from kvctl.client.request import (
    Pending,
    error_of_lost_answer,
    error_of_refusal,
    error_of_silence,
    may_try_another,
)
from kvctl.client.routing import CONNECT_PATIENCE_S, CROWDED_FROM, FAILED_BEFORE, Router
from kvctl.client.sockets import NodeSockets
from kvctl.client.topology_refresh import Upkeep
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import FailureKind, InvalidRequestError, ProtocolError, StoreError
from kvctl_node.protocol.client_messages import ClientReply, Failed, PutsDone

SWEEP_INTERVAL_S = 0.05
REFUSALS_MAX = 5
"""A request fails after this many different nodes have rejected it."""


class RequestLoop:
    """The loop that routes, retries and completes one client's in-flight requests."""

    def __init__(
        self, config: ClusterConfig, sockets: NodeSockets, *, dc: str | None = None
    ) -> None:
        """`dc` is the client's data center. Raises `InvalidRequestError` if it is unknown."""
        self.cluster_id = config.cluster_id
        self._skew_s = config.timing.clock_skew_ms / 1000
        self.clock = ClientClock(skew_s=self._skew_s)
        self._in_flight: dict[int, Pending] = {}
        self._settled: deque[Pending] = deque()
        """Completed requests whose callbacks run at the end of the turn."""
        self.remembered: deque[Pending] | None = None
        """The most recent requests regardless of outcome, or None unless `Client.remember` is on.
        """
        self._last_id = 0
        self._sweep_at = 0.0
        self._turned_by = 0  # ID of the thread that is running a turn, or 0.
        self.closed = False
        """Whether `close` has been called."""
        self.router = Router(config, dc, random.Random())
        self._wiring = Wiring(
            sockets, config.limits.frame_bytes_max // 2, self.router.forget_health
        )
        self.upkeep = Upkeep(self)
        """Keeps the topology and connections current for a long-lived client."""
        for spec in config.nodes:
            self.add_connection(spec.name, spec.client_endpoint)

    # ------------------------------------------------------------ interface for clients and batches

    def next_id(self) -> int:
        """Return the next request ID, which also serves as a put's sequence number."""
        self._last_id += 1
        return self._last_id

    def number_next(self, number: int) -> None:
        """Make `number` the next request ID, unless that would reuse or lower an ID."""
        self._last_id = max(self._last_id, number - 1)

    def submit(self, pending: Pending) -> None:
        """Queue a request for the next turn. It may fail immediately if no node is available."""
        if self.closed:
            raise _error_of_closed_client()
        request_id = pending.request.id
        self._in_flight[request_id] = pending
        if self.remembered is not None:
            self.remembered.append(pending)
        if pending.via is None:
            connection = self.router.quick(pending, request_id)
            if connection is not None:
                pending.node = connection.name
                connection.unsent.append(pending)
                return
        self._assign(pending, pending.started_at)

    def refuse(self, pending: Pending, error: StoreError) -> None:
        """Complete an unsubmitted request with `error`, running its callbacks as usual."""
        self._in_flight[pending.request.id] = pending
        self._fail(pending, error, monotonic())

    def wait(self, pending: Pending) -> None:
        """Run turns until `pending` is done. Do not call this from a callback."""
        while not pending.done:
            self.turn()

    def turn(self, *, blocks: bool = True) -> None:
        """Run one turn. With `blocks`, wait until input arrives or the next sweep is due."""
        if self.closed:
            raise _error_of_closed_client()
        if self._turned_by:
            raise error_of_second_user(self._turned_by)
        self._turned_by = get_ident()
        try:
            self._turn(blocks)
        finally:
            self._turned_by = 0

    def wake_on(self, descriptor: int) -> None:
        """Make a turn also stop waiting when `descriptor` is readable. Idempotent."""
        self._wiring.poll.add(descriptor)

    def catch_up(self, *, waits: bool = False) -> None:
        """Process, without blocking, the connection events that arrived while the loop was idle.

        This lets the client reconnect to a node that has restarted instead of treating it as down.
        Pass `will_wait` if the caller is about to wait for a request. Raises `InvalidRequestError`
        if another thread is running the loop, or if a callback passes `will_wait`.
        """
        if self._turned_by:
            if waits or self._turned_by != get_ident():
                raise error_of_second_user(self._turned_by)
        elif self._wiring.by_descriptor:
            self.turn(blocks=False)

    def renew_map(self) -> None:
        """Request the current topology, and wait for it unless called from a callback."""
        self.upkeep.renew_map(monotonic())
        if not self._turned_by:
            self.upkeep.await_map()

    def begin_anew(self) -> None:
        """Replace the parent's connections and fail its in-flight requests, in a forked child."""
        self._wiring.begin_anew()
        self._turned_by = 0
        for name, connection in list(self.router.connections.items()):
            self.add_connection(name, connection.endpoint)
        self.router.wanted.clear()
        self.router.forget_health()
        reason = "the request was sent before a fork, so the parent process receives the response"
        for pending in list(self._in_flight.values()):
            self._fail(pending, error_of_lost_answer(pending, reason), monotonic())

    def abandon(self, settled_by: Callable[[Pending], None]) -> None:
        """Fail the requests of the batch that owns `batch_callback`, and ignore their responses."""
        for pending in (*self._settled, *self._in_flight.values()):
            if pending.on_settled == settled_by:
                self._in_flight.pop(pending.request.id, None)
                self._take_back(pending)
                pending.abandon("an exception ended the batch before the response arrived")

    def add_connection(self, name: str, endpoint: str) -> None:
        """Register a node without connecting to it yet."""
        self.router.connections[name] = Connection(name, endpoint, self._wiring)

    def close(self) -> None:
        """Close all sockets and fail the requests in flight. Idempotent."""
        self.closed = True
        for pending in (*self._settled, *self._in_flight.values()):
            pending.abandon("the client was closed before the response arrived")
        now = monotonic()
        for connection in self.router.connections.values():
            connection.close(now)
        self._wiring.sockets.close_all()

    # ------------------------------------------------------------ one turn

    def _turn(self, blocks: bool) -> None:
        started = monotonic()
        if started - self._sweep_at > SWEEP_INTERVAL_S:
            self._make_up_for_standstill(started)
        if self.router.wanted:
            self._connect_wanted()
        if len(self._in_flight) >= CROWDED_FROM:  # Otherwise, the sweep clears the flags.
            self.router.note_crowds()
        for candidate in self.router.connections.values():
            if (
                candidate.unsent
                and candidate.state is ConnectionState.READY
                and not candidate.gathers
            ):
                candidate.flush()
        wait_s = self._sweep_at - monotonic() if blocks and not self._settled else 0.0
        ready = self._wiring.poll.wait(int(wait_s * 1000) + 1 if wait_s > 0.0 else 0)
        now = monotonic()
        changed: list[Connection] = []
        for descriptor in ready:
            connection = self._wiring.by_descriptor.get(descriptor)
            if connection is None:
                continue  # The connection broke in this turn, or this is a wakeup descriptor.
            if descriptor != connection.descriptor:
                changed.append(connection)
                continue
            if connection.waits_to_send:
                connection.flush_if_room(now)
            self._drain(connection, now)
        for connection in changed:
            failure = connection.read_monitor()
            if failure:
                self._drain(connection, now)
                self._break(connection, failure, now)
        if now >= self._sweep_at:
            self._sweep(now)
            self._sweep_at = now + SWEEP_INTERVAL_S
        self._call_back()

    def _make_up_for_standstill(self, now: float) -> None:
        """Extend the deadlines of unsent requests by the time that the loop was not running.

        Otherwise, the requests of a batch that fills slowly would expire before they were sent.
        """
        for connection in self.router.connections.values():
            for pending in connection.unsent:
                if not pending.unanswered_by:
                    pending.postpone(now - max(self._sweep_at, pending.started_at))

    def _call_back(self) -> None:
        """Run the callbacks last in a turn, so that an exception leaves the loop consistent."""
        completed = self._settled
        while completed:
            pending = completed.popleft()
            if pending.on_settled is not None:
                pending.on_settled(pending)
            if pending.on_done is not None:
                pending.on_done(pending)

    def _drain(self, connection: Connection, now: float) -> None:
        """Handle all replies that are waiting on a connection. HOT PATH."""
        try:
            while (replies := connection.receive()) is not None:
                for reply in replies:
                    if type(reply) is PutsDone:
                        for request_id in reply.ids:
                            self._take(connection, request_id, reply.done, now)
                    else:
                        self._take(connection, reply.id, reply, now)
        except ProtocolError:
            self._break(connection, "sent a malformed response", now)

    def _take(self, connection: Connection, number: int, reply: ClientReply, now: float) -> None:
        """Handle the reply to one request. HOT PATH."""
        pending = self._in_flight.get(number)
        if pending is None:
            return  # A late response to a request that has already completed.
        if type(reply) in pending.answer:
            pending.reply = reply
            if connection.name not in pending.late or not pending.overwrites:
                self._finish(pending, now)
        elif type(reply) is not Failed:
            self._break(connection, "sent a response of the wrong type", now)
        elif connection.name == pending.node and pending.reply is None:
            # A rejection of an abandoned attempt is ignored: it says nothing about the current one.
            self._on_failed(pending, reply, now)

    def _on_failed(self, pending: Pending, failed: Failed, now: float) -> None:
        if failed.kind == FailureKind.NOT_OWNER and pending.may_forward:
            return  # This responds to an earlier attempt.
        self._take_back(pending)  # The rejection of an earlier attempt may have requeued it.
        if failed.kind == FailureKind.NOT_OWNER:
            pending.allow_forwarding()
            self._assign(pending, now)
            return
        if failed.wall_ms and self._was_wrong(pending, failed.wall_ms):
            self._assign(pending, now)
            return
        if may_try_another(failed):
            if pending.refusal is not None and self.router.is_far(pending.node or ""):
                failed = pending.refusal  # A remote node's rejection is less informative.
            if len(pending.avoided) < REFUSALS_MAX - 1 and self.router.others_left(pending):
                assert pending.node is not None
                pending.refusal = failed
                pending.avoided = (*pending.avoided, pending.node)
                self._assign(pending, now)
                return
        self._fail(pending, error_of_refusal(pending, failed), now)

    def _was_wrong(self, pending: Pending, wall_ms: int) -> bool:
        """Synchronize the clock with a node, and return whether the request can be retried.

        A correction shifts the timestamps of all in-flight requests. Returns False if the request
        was rejected because it had expired rather than because of clock skew.
        """
        offset_s = self.clock.learn(wall_ms)
        if offset_s:
            for request in self._in_flight.values():
                request.shift_clock(int(offset_s * 1000))
        return pending.fits(wall_ms, skew_ms=int(self._skew_s * 1000))

    def _finish(self, pending: Pending, now: float) -> None:
        del self._in_flight[pending.request.id]
        pending.done = True
        pending.finished_at = now
        if pending.on_settled is not None or pending.on_done is not None:
            self._settled.append(pending)

    def _fail(self, pending: Pending, error: StoreError, now: float) -> None:
        pending.error = error
        self._finish(pending, now)

    # ------------------------------------------------------------ routing and failover

    def _assign(self, pending: Pending, now: float) -> None:
        """Queue the request on the best available connection, or handle the lack of one."""
        connection = self.router.choose(pending, now)
        while connection is not None and connection.socket is None and not connection.open(now):
            connection = self.router.choose(pending, now)
        if connection is None:
            pending.node = None
            self._without_node(pending, now)
            return
        pending.node = connection.name
        pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
        connection.unsent.append(pending)

    def _without_node(self, pending: Pending, now: float) -> None:
        """Fail a request for which no node is available, unless it is worth waiting.

        A put that may have been applied waits until its deadline for a node to return, because a
        definite outcome is better than an indeterminate one.
        """
        worth_waiting = pending.writes and pending.unanswered_by
        if not worth_waiting or pending.refusal is not None:
            details = self.router.circumstances(pending)
            self._fail(pending, error_of_silence(pending, False, details), now)

    def _break(self, connection: Connection, failure: str, now: float) -> None:
        """Close a broken connection and reroute its requests.

        Unsent requests are unaffected. Sent requests count as attempts without a response.
        """
        if connection.socket is None:
            return
        unsent_ids = {pending.request.id for pending in connection.unsent}
        connection.unsent = []
        connection.close(now, failure)
        self.upkeep.doubt_map(now)
        lost = [request for request in self._in_flight.values() if request.node == connection.name]
        for pending in lost:
            if pending.done:
                continue
            if pending.request.id not in unsent_ids:
                pending.give_up_attempt()
                if pending.overwrites and pending.may_forward:
                    pending.node, pending.retry_at = None, pending.attempt_ends
                    continue
            self._assign(pending, now)

    def _connect_wanted(self) -> None:
        now = monotonic()
        for connection in self.router.wanted:
            if connection.state is ConnectionState.IDLE:
                connection.open(now)
        self.router.wanted.clear()

    # ------------------------------------------------------------ periodic sweep

    def _sweep(self, now: float) -> None:
        for pending in list(self._in_flight.values()):
            if pending.done:
                continue
            if pending.reply is not None and now >= pending.attempt_ends:
                self._take_back(pending)  # An earlier attempt succeeded, and the retry has expired.
                self._finish(pending, now)
            elif now >= pending.deadline:
                self._on_deadline(pending, now)
            elif pending.node is None:
                if now >= pending.retry_at:
                    self._assign(pending, now)
            elif now >= pending.attempt_ends:
                self._on_attempt_over(pending, now)
        self.router.count_under_way(self._in_flight.values())
        self.router.note_crowds()
        for connection in list(self.router.connections.values()):
            if (
                connection.unsent
                and connection.state is ConnectionState.CONNECTING
                and now - connection.changed_at >= CONNECT_PATIENCE_S
            ):
                self._move_unsent(connection, now)
            if connection.unsent and connection.state is ConnectionState.READY:
                connection.flush()
        self.upkeep.on_sweep(now)

    def _on_deadline(self, pending: Pending, now: float) -> None:
        connection = self.router.asked(pending)
        sent = connection is not None and not self._take_back(pending)
        if sent and connection is not None:
            connection.note_silence()
        error = error_of_silence(pending, sent, self.router.circumstances(pending))
        self._fail(pending, error, now)

    def _on_attempt_over(self, pending: Pending, now: float) -> None:
        """Retry a request whose attempt has timed out, on another node if there is one."""
        connection = self.router.asked(pending)
        assert connection is not None
        if pending in connection.unsent:
            # The connection is not established yet. `_move_unsent` looks for another one.
            pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
            return
        connection.note_silence()
        other = self.router.choose(pending, now, besides=connection)
        if other is None and not pending.writes:
            pending.attempt_ends = pending.deadline
            return
        # With no other node, a put is retried on the same one, since its last attempt has expired.
        pending.give_up_attempt()
        pending.late = (*pending.late, connection.name)
        if other is not None:
            pending.avoided = (*pending.avoided, connection.name)
        self._assign(pending, now)

    def _move_unsent(self, connection: Connection, now: float) -> None:
        for pending in list(connection.unsent):
            other = self.router.choose(pending, now, besides=connection, rank_max=FAILED_BEFORE)
            if other is not None:
                connection.unsent.remove(pending)
                self._assign(pending, now)

    def _take_back(self, pending: Pending) -> bool:
        """Remove a request from its connection's queue. Return False if it was not queued."""
        connection = self.router.asked(pending)
        if connection is None or pending not in connection.unsent:
            return False
        connection.unsent.remove(pending)
        return True


def _error_of_closed_client() -> InvalidRequestError:
    return InvalidRequestError(
        "the client is closed", hint="create a new client with `kvctl.connect()`"
    )
