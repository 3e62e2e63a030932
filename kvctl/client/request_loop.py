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
has a response or has expired. `write_fences` extends the rule to requests that are withdrawn.

**An update of a counter or a set is never resent once it may have been applied**, because it has no
idempotency record. Where an overwrite would be retried, the update fails as indeterminate.

**A stalled node must not cost unbounded memory.** ZeroMQ queues whatever the node does not read,
even after the request has timed out or been withdrawn. Only closing the connection frees that
backlog, so the loop closes it when the backlog grows large.
"""

from __future__ import annotations

import random
from collections import deque
from collections.abc import Callable, Iterable
from threading import get_ident

from kvctl.client.clock import ClientClock
from kvctl.client.connection import Connection, ConnectionGroup, ConnectionState
from kvctl.client.environment import Environment
from kvctl.client.fork_safety import concurrent_use_error
from kvctl.client.read_window import SMALL_BYTES, ReadWindow, held_read_error
from kvctl.client.request import (
    Pending,
    PendingProbe,
    is_retryable,
    lost_response_error,
    rejection_error,
)
from kvctl.client.routing import (
    CONGESTION_MIN_REQUESTS,
    CONNECT_TIMEOUT_S,
    FAILED_BEFORE,
    RECONNECT_AFTER_S,
    Router,
)
from kvctl.client.topology_refresh import TopologyRefresher
from kvctl.client.write_fences import WriteFences, held_write_error
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import FailureKind, InvalidRequestError, ProtocolError, StoreError
from kvctl_node.protocol.client_messages import ClientReply, Failed, GetDone, PutsDone
from kvctl_node.protocol.codec import MalformedFrameError

SWEEP_INTERVAL_S = 0.05
PAUSE_MIN_S = 0.25
"""If a sweep is this late, the client was paused, and a missing response is not a node's fault."""
REJECTIONS_MAX = 5
"""A request fails after this many different nodes have rejected it."""
IDLE_BACKLOG_BYTES_MAX = 8 * 1024 * 1024
"""A connection with a larger backlog is closed as soon as no write is using it."""
BACKLOG_BYTES_MAX = 64 * 1024 * 1024
"""A connection with a larger backlog is closed even if writes are using it."""
_RESET = "reset the connection"
"""The failure of a connection on which the node sent `RESET_FRAME`."""


class RequestLoop:
    """The loop that routes, retries and completes one client's in-flight requests."""

    extra_fds_per_node = 0
    """File descriptors that the loop needs for each node, in addition to those of the sockets."""
    read_bytes_max = 0
    """The `bytes_max` of gets outside a batch, or 0 if the loop sends those one at a time."""

    def __init__(
        self, config: ClusterConfig, environment: Environment, *, dc: str | None = None
    ) -> None:
        """`dc` is the client's data center. Raises `InvalidRequestError` if it is unknown."""
        self.cluster_id = config.cluster_id
        self._skew_s = config.timing.clock_skew_ms / 1000
        self._retry_window_ms = config.timing.retry_window_ms - config.timing.clock_skew_ms
        self.environment = environment
        self.monotonic = environment.monotonic
        self._transport = environment.transport
        self.clock = ClientClock(self.monotonic, environment.wall(), skew_s=self._skew_s)
        self._in_flight: dict[int, Pending] = {}
        self._fences = WriteFences()
        self._reads = ReadWindow()
        self._completed: deque[Pending] = deque()
        """Completed requests whose callbacks run at the end of the turn."""
        self.remembered: deque[Pending] | None = None
        """The most recent requests regardless of outcome, or None unless `Client.remember` is on.
        """
        self._last_id = 0
        self._sweep_at = 0.0
        self._running_thread = 0  # ID of the thread that is running a turn, or 0.
        self.closed = False
        """Whether `close` has been called."""
        self.router = Router(config, dc, random.Random(environment.rng.getrandbits(64)))
        self._group = ConnectionGroup(
            self._transport, config.limits.frame_bytes_max // 2, self.router.invalidate_health_cache
        )
        self.refresher = TopologyRefresher(self, self._transport.seed_nodes)
        """Keeps the topology and connections current for a long-lived client."""
        for spec in config.nodes:
            self.add_connection(spec.name, spec.client_endpoint)

    # ------------------------------------------------------------ interface for clients and batches

    def next_id(self) -> int:
        """Return the next request ID, which also serves as a put's sequence number."""
        self._last_id += 1
        return self._last_id

    def set_next_id(self, number: int) -> None:
        """Make `number` the next request ID, unless that would reuse or lower an ID."""
        self._last_id = max(self._last_id, number - 1)

    def submit(self, pending: Pending) -> None:
        """Queue a request for the next turn. It may fail immediately if no node is available."""
        if self.closed:
            raise closed_client_error()
        request_id = pending.request.id
        self._in_flight[request_id] = pending
        if self.remembered is not None and type(pending) is not PendingProbe:
            self.remembered.append(pending)
        if self._fences.by_request and self._fences.hold(pending):
            return
        if self._reads.estimate and self._reads.should_hold(pending):
            self._reads.hold(pending)
            self._admit_reads(pending.started_at)
            return
        if pending.via is None:
            # With at least two frames in flight, the client and the nodes work in parallel.
            connection = self.router.choose_fast(pending, request_id, len(self._in_flight) // 2)
            if connection is not None:
                pending.node = connection.name
                connection.unsent.append(pending)
                return
        self._assign(pending, pending.started_at)

    def fail_unsent(self, pending: Pending, error: StoreError) -> None:
        """Complete an unsubmitted request with `error`, running its callbacks as usual."""
        self._in_flight[pending.request.id] = pending
        self._fail(pending, error, self.monotonic())

    def wait(self, pending: Pending) -> None:
        """Run turns until `pending` is done. Do not call this from a callback.

        An exception such as `KeyboardInterrupt` withdraws the request, unless a batch owns it.
        """
        try:
            while not pending.done:
                self.turn()
        except BaseException:
            if pending.on_settled is None:
                self.withdraw([pending], "the call was interrupted before the response arrived")
            raise

    def turn(self, *, blocks: bool = True) -> None:
        """Run one turn. With `blocks`, wait until input arrives or the next sweep is due."""
        if self.closed:
            raise closed_client_error()
        if self._running_thread:
            raise concurrent_use_error(self._running_thread)
        self._running_thread = get_ident()
        try:
            self._turn(blocks)
        finally:
            self._running_thread = 0

    @property
    def is_in_turn(self) -> bool:
        """Whether a turn is running, in which case the caller is a callback and cannot wait."""
        return bool(self._running_thread)

    def wake_on(self, descriptor: int) -> None:
        """Make a turn also stop waiting when `descriptor` is readable. Idempotent."""
        self._transport.wake_on(descriptor)

    def catch_up(self, *, will_wait: bool = False) -> None:
        """Process, without blocking, the connection events that arrived while the loop was idle.

        This lets the client reconnect to a node that has restarted instead of treating it as down.
        Pass `will_wait` if the caller is about to wait for a request. Raises `InvalidRequestError`
        if another thread is running the loop, or if a callback passes `will_wait`.
        """
        if self._running_thread:
            if will_wait or self._running_thread != get_ident():
                raise concurrent_use_error(self._running_thread)
        elif self._group.by_descriptor:
            self.turn(blocks=False)

    def refresh_topology(self) -> None:
        """Request the current topology and wait for it. A call from a callback does not wait."""
        self.refresher.refresh(self.monotonic())
        if not self._running_thread:
            self.refresher.wait_for_topology()

    def reset_after_fork(self) -> None:
        """Replace the parent's connections and fail its in-flight requests, in a forked child."""
        self._group.reset_after_fork()
        self._running_thread = 0
        self._fences = WriteFences()
        for name, connection in list(self.router.connections.items()):
            self.add_connection(name, connection.endpoint)
        self.router.to_connect.clear()
        self.router.invalidate_health_cache()
        reason = "the request was sent before a fork, so the parent process receives the response"
        for pending in list(self._in_flight.values()):
            self._fail(pending, lost_response_error(pending, reason), self.monotonic())

    def abandon(self, batch_callback: Callable[[Pending], None]) -> None:
        """Fail the requests of the batch that owns `batch_callback`, and ignore their responses."""
        requests = (*self._completed, *self._in_flight.values())
        self.withdraw(
            [pending for pending in requests if pending.on_settled == batch_callback],
            "an exception ended the batch before the response arrived",
        )

    def withdraw(self, requests: Iterable[Pending], reason: str) -> None:
        """Fail requests without running their callbacks, and stop sending and retrying them."""
        for pending in requests:
            if self._in_flight.pop(pending.request.id, None) is not None:
                connection = self.router.current_connection(pending)
                sent = pending.node is not None and not self._dequeue(pending)
                self._fences.add(pending, sent=sent)
                if sent and connection is not None:
                    connection.add_backlog(pending)
            pending.abandon(reason)
            if pending.is_paced:
                self._reads.release(pending)
        self._drop_backlogs(self.monotonic())

    def add_connection(self, name: str, endpoint: str) -> None:
        """Register a node without connecting to it yet."""
        self.router.connections[name] = Connection(name, endpoint, self._group)

    def close(self) -> None:
        """Close all sockets and fail the requests in flight. Idempotent."""
        self.closed = True
        for pending in (*self._completed, *self._in_flight.values()):
            pending.abandon("the client was closed before the response arrived")
        now = self.monotonic()
        for connection in self.router.connections.values():
            connection.close(now)
        self._transport.close()

    # ------------------------------------------------------------ one turn

    def _turn(self, blocks: bool) -> None:
        started = self.monotonic()
        if started - self._sweep_at > SWEEP_INTERVAL_S:
            self._discount_pause(started)
        if self.router.to_connect:
            self._open_requested_connections()
        if (
            len(self._in_flight) >= CONGESTION_MIN_REQUESTS
        ):  # Otherwise, the sweep clears the flags.
            self.router.update_congestion()
        for candidate in self.router.connections.values():
            if (
                candidate.unsent
                and candidate.state is ConnectionState.READY
                and not candidate.should_coalesce
            ):
                candidate.flush()
        wait_s = self._sweep_at - self.monotonic() if blocks and not self._completed else 0.0
        ready = self._transport.wait(int(wait_s * 1000) + 1 if wait_s > 0.0 else 0)
        now = self.monotonic()
        if now - self._sweep_at > PAUSE_MIN_S:
            self._discount_pause(now)
        if ready:
            self._read(ready, now)
        if now >= self._sweep_at:
            self._sweep(now)
            self._sweep_at = now + SWEEP_INTERVAL_S
        if self._reads.waiting:
            self._admit_reads(now)
        if self._completed:
            self._run_callbacks()

    def _read(self, ready: Iterable[int], now: float) -> None:
        """Handle the replies on the ready descriptors, and then the broken connections."""
        changed: list[Connection] = []
        for descriptor in ready:
            connection = self._group.by_descriptor.get(descriptor)
            if connection is None:
                continue  # The connection broke in this turn, or this is a wakeup descriptor.
            if descriptor != connection.descriptor:
                changed.append(connection)
                continue
            if connection.is_send_blocked:
                connection.flush_if_writable(now)
            self._drain(connection, now)
        for connection in changed:
            failure = connection.read_monitor()
            if failure:
                self._drain(connection, now)
                self._on_connection_lost(connection, failure, now)

    def _discount_pause(self, now: float) -> None:
        """Extend the deadlines by the time that the loop was not running.

        The caller may have been filling a batch slowly, or the process may have been suspended. In
        the second case, ZeroMQ's thread has yet to send the last frames and receive their replies.
        """
        paused_at, self._sweep_at = self._sweep_at, now
        unsent = set(self._reads.waiting)
        for connection in self.router.connections.values():
            unsent.update(pending for pending in connection.unsent if not pending.unanswered_by)
        for pending in unsent:
            pending.postpone(now - max(paused_at, pending.started_at))
        if now - paused_at > PAUSE_MIN_S:
            for pending in self._in_flight.values():
                if pending not in unsent:
                    delay_s = now - max(paused_at, pending.started_at)
                    pending.extend_once(delay_s, age_max_ms=self._retry_window_ms)

    def _admit_reads(self, now: float) -> None:
        """Queue the waiting reads that fit in the window, each for the least busy replica."""
        while (pending := self._reads.admit_next()) is not None:
            is_free = pending.via is None and not pending.avoided
            replica = self.router.choose_fast(pending, pending.request.id) if is_free else None
            self._assign(pending, now, replica)

    def _run_callbacks(self) -> None:
        """Run the callbacks of the completed requests.

        This is the last step of a turn, so an exception in a callback leaves the loop consistent.
        """
        completed = self._completed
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
                            self._on_reply(connection, request_id, reply.done, now)
                    else:
                        self._on_reply(connection, reply.id, reply, now)
        except ProtocolError as error:
            is_reset = isinstance(error, MalformedFrameError) and error.reason == "empty"
            failure = _RESET if is_reset else "sent a malformed response"
            self._on_connection_lost(connection, failure, now)

    def _on_reply(
        self, connection: Connection, request_id: int, reply: ClientReply, now: float
    ) -> None:
        """Handle the reply to one request. HOT PATH."""
        pending = self._in_flight.get(request_id)
        if pending is None:
            # This is a late response to a request that has completed or was withdrawn.
            if self._fences.is_lifted_by(connection.name, request_id, reply):
                self._lift_fence(request_id, now)
            return
        if connection.silent and _proves_responsive(connection, pending):
            connection.mark_responsive()
        if type(reply) in pending.answer:
            pending.reply = reply
            if type(reply) is GetDone and (
                len(reply.content) > SMALL_BYTES or self._reads.estimate
            ):
                self._reads.on_response(pending, len(reply.content))
            if connection.name not in pending.late or not pending.overwrites:
                self._finish(pending, now)
        elif type(reply) is not Failed:
            self._on_connection_lost(connection, "sent a response of the wrong type", now)
        elif connection.name == pending.node and pending.reply is None:
            # A rejection of an abandoned attempt is ignored: it says nothing about the current one.
            self._on_failed(pending, reply, now)

    def _on_failed(self, pending: Pending, failed: Failed, now: float) -> None:
        if failed.kind == FailureKind.NOT_OWNER and pending.may_forward:
            return  # This responds to an earlier attempt.
        if failed.n and pending.quorum_name is not None:  # N has shrunk since the last refresh.
            connection = self.router.current_connection(pending)
            if connection is not None and pending.lower_quorum(failed.n):
                self._dequeue(pending)
                pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
                connection.unsent.append(pending)
            return
        self._dequeue(pending)  # The rejection of an earlier attempt may have requeued it.
        if failed.size_bytes:
            self._reads.hold(pending, failed.size_bytes)
            return
        if failed.kind == FailureKind.NOT_OWNER:
            pending.allow_forwarding()
            self._assign(pending, now)
            return
        if failed.wall_ms and self._correct_clock_skew(pending, failed.wall_ms):
            self._assign(pending, now)
            return
        if failed.busy:
            self._on_key_busy(pending, failed, now)
            return
        if is_retryable(failed):
            if pending.refusal is not None and self.router.is_remote(pending.node or ""):
                failed = pending.refusal  # A remote node's rejection is less informative.
            if len(pending.avoided) < REJECTIONS_MAX - 1 and self.router.has_untried_node(pending):
                assert pending.node is not None
                pending.refusal = failed
                pending.avoided = (*pending.avoided, pending.node)
                self._assign(pending, now)
                return
        self._fail(pending, rejection_error(pending, failed), now)

    def _on_key_busy(self, pending: Pending, failed: Failed, now: float) -> None:
        """Spend the rest of the timeout in the same node's queue for a linearizable key.

        Another node would compete with that one, and make the outcome of writes unknown. If the
        node is too overloaded to queue the request, retry it at each sweep for half of the timeout,
        which leaves the other half to execute it.
        """
        halfway = (pending.started_at + pending.deadline) / 2
        if failed.kind == FailureKind.OVERLOADED and now < halfway:
            pending.node, pending.retry_at, pending.refusal = None, now, failed
            return
        connection = self.router.current_connection(pending)
        if connection is not None and pending.has_time_for_retry and now < pending.deadline:
            pending.begin_last_attempt(now, self.clock)
            connection.unsent.append(pending)
        else:
            self._fail(pending, rejection_error(pending, failed), now)

    def _correct_clock_skew(self, pending: Pending, wall_ms: int) -> bool:
        """Synchronize the clock with a node, and return whether the request can be retried.

        A correction shifts the timestamps of all in-flight requests. Returns False if the request
        was rejected because it had expired rather than because of clock skew.
        """
        offset_s = self.clock.synchronize(wall_ms)
        if offset_s:
            for request in self._in_flight.values():
                request.shift_timestamps(int(offset_s * 1000))
            for connection in self.router.connections.values():
                for request in connection.unsent:
                    request.update_expiry()
        return pending.is_valid_at(wall_ms, skew_ms=int(self._skew_s * 1000))

    def _finish(self, pending: Pending, now: float) -> None:
        del self._in_flight[pending.request.id]
        pending.done = True
        pending.finished_at = now
        if pending.is_paced:
            self._reads.release(pending)
        if pending.on_settled is not None or pending.on_done is not None:
            self._completed.append(pending)

    def _fail(self, pending: Pending, error: StoreError, now: float) -> None:
        pending.error = error
        self._finish(pending, now)

    # ------------------------------------------------------------ routing and failover

    def _assign(self, pending: Pending, now: float, chosen: Connection | None = None) -> None:
        """Queue the request on `chosen` or the best connection, or handle the lack of one."""
        if pending.unanswered_by and pending.is_update:
            reason = (
                f"the connection to {pending.unanswered_by} closed before the response arrived; "
                "the update may have been applied"
            )
            self._fail(pending, lost_response_error(pending, reason), now)
            return
        connection = chosen or self.router.choose(pending, now)
        while connection is not None and connection.channel is None and not connection.open(now):
            connection = self.router.choose(pending, now)
        if connection is None:
            pending.node = None
            self._on_no_node(pending, now)
            return
        pending.node = connection.name
        if pending.quorum_before:
            pending.restore_quorum()
        pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
        connection.unsent.append(pending)

    def _on_no_node(self, pending: Pending, now: float) -> None:
        """Fail a request for which no node is available, unless it is worth waiting.

        A put that may have been applied waits until its deadline for a node to return, because a
        definite outcome is better than an indeterminate one.
        """
        worth_waiting = pending.writes and pending.unanswered_by
        if not worth_waiting or pending.refusal is not None:
            self._fail(pending, self.router.unanswered_error(pending, sent=False), now)

    def _on_connection_lost(self, connection: Connection, failure: str, now: float) -> None:
        """Close a broken connection and reroute its requests.

        Unsent requests are unaffected. Sent requests count as attempts without a response.
        `failure` is empty if the client chose to close the connection. In that case, and after a
        reset, the node may still execute the requests that it has received.
        """
        if connection.channel is None:
            return
        unsent_ids = {pending.request.id for pending in connection.unsent}
        connection.unsent = []
        _update_health(connection, failure)
        connection.close(now, failure)
        self.refresher.on_connection_lost(now)
        lost = [request for request in self._in_flight.values() if request.node == connection.name]
        for pending in lost:
            if pending.done:
                continue
            if failure == _RESET and pending.via is not None and not pending.is_data_request:
                # Another request, perhaps a probe, caused the reset. This one is exempt.
                pending.node, pending.retry_at = None, now + 2 * RECONNECT_AFTER_S
                continue
            if pending.request.id not in unsent_ids:
                pending.abandon_attempt()
                if pending.is_ordered and (pending.may_forward or failure in ("", _RESET)):
                    pending.node, pending.retry_at = None, pending.attempt_ends
                    continue
            self._assign(pending, now)

    def _open_requested_connections(self) -> None:
        now = self.monotonic()
        for connection in self.router.to_connect:
            if connection.state is ConnectionState.IDLE:
                connection.open(now)
        self.router.to_connect.clear()

    # ------------------------------------------------------------ periodic sweep

    def _sweep(self, now: float) -> None:
        for pending in list(self._in_flight.values()):
            if pending.done:
                continue
            if pending.reply is not None and now >= pending.attempt_ends:
                self._dequeue(pending)  # An earlier attempt succeeded, and the retry has expired.
                self._finish(pending, now)
            elif now >= pending.deadline:
                self._on_deadline(pending, now)
            elif pending.node is None:
                if now >= pending.retry_at and not pending.is_held:
                    self._assign(pending, now)
            elif now >= pending.attempt_ends:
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

    def _on_deadline(self, pending: Pending, now: float) -> None:
        if pending.is_held:
            self._fail(pending, held_write_error(), now)
            return
        if pending in self._reads.waiting:
            self._reads.extend_deadline(pending)
            if now >= pending.deadline:
                self._fail(pending, held_read_error(), now)
            return
        connection = self.router.current_connection(pending)
        sent = connection is not None and not self._dequeue(pending)
        if sent and connection is not None:
            connection.mark_silent()
            connection.add_backlog(pending)
        self._fail(pending, self.router.unanswered_error(pending, sent=sent), now)

    def _on_attempt_timeout(self, pending: Pending, now: float) -> None:
        """Retry a request whose attempt has timed out, on another node if there is one."""
        connection = self.router.current_connection(pending)
        assert connection is not None
        if pending in connection.unsent:
            # The connection is not established yet. `_move_unsent` looks for another one.
            pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
            return
        if pending.is_update:  # Only this node's response can still decide the outcome.
            if connection.name not in pending.late:
                pending.late = (*pending.late, connection.name)
                connection.mark_silent()
            return
        connection.mark_silent()
        other = self.router.choose(pending, now, exclude=connection)
        if other is None and not pending.writes:
            pending.attempt_ends = pending.deadline
            return
        # With no other node, a put is retried on the same one, since its last attempt has expired.
        pending.abandon_attempt()
        connection.add_backlog(pending)
        pending.late = (*pending.late, connection.name)
        if other is not None:
            pending.avoided = (*pending.avoided, connection.name)
        self._assign(pending, now)

    def _expire_fences(self, now: float) -> None:
        for request_id, fence in list(self._fences.by_request.items()):
            if now >= fence.expires_at:
                if (connection := self.router.connections.get(fence.node or "")) is not None:
                    connection.mark_silent()
                self._lift_fence(request_id, now)

    def _lift_fence(self, request_id: int, now: float) -> None:
        for held_id in self._fences.lift(request_id):
            if (held := self._in_flight.get(held_id)) is not None:
                held.is_held = False
                self._assign(held, now)

    def _drop_backlogs(self, now: float) -> None:
        """Close the connections whose backlog is too large. The next request reopens them."""
        for connection in list(self.router.connections.values()):
            if connection.backlog_bytes > BACKLOG_BYTES_MAX or (
                connection.backlog_bytes > IDLE_BACKLOG_BYTES_MAX
                and not any(
                    pending.writes and pending.node == connection.name
                    for pending in self._in_flight.values()
                )
            ):
                self._on_connection_lost(connection, "", now)

    def _move_unsent(self, connection: Connection, now: float) -> None:
        for pending in list(connection.unsent):
            other = self.router.choose(pending, now, exclude=connection, rank_max=FAILED_BEFORE)
            if other is not None:
                connection.unsent.remove(pending)
                self._assign(pending, now)

    def _dequeue(self, pending: Pending) -> bool:
        """Remove a request from its connection's queue. Return False if it was not queued."""
        connection = self.router.current_connection(pending)
        if connection is None or pending not in connection.unsent:
            return False
        connection.unsent.remove(pending)
        return True


def _proves_responsive(connection: Connection, pending: Pending) -> bool:
    """Return whether a response to `pending` shows that the node serves data requests in time."""
    return pending.is_data_request and connection.name not in pending.late


def _update_health(connection: Connection, failure: str) -> None:
    """Avoid a node that resets requests, and give one that may have restarted a fresh start."""
    if failure == _RESET:
        connection.mark_silent()
    elif failure:
        connection.mark_responsive()


def closed_client_error() -> InvalidRequestError:
    """Return the error for using a client after `close`."""
    return InvalidRequestError(
        "the client is closed", hint="create a new client with `kvctl.connect()`"
    )
