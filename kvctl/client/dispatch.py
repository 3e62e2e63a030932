"""The state of the request loop, and the steps that route, reroute and complete a request.

**No attempt of an overwrite should take effect after the request has succeeded**, because it could
replace the next write. An overwrite may therefore be forwarded only after a node has reported that
forwarding is necessary. If the receiving node dies after that, the retry waits until the attempt
has expired. If an abandoned attempt succeeds late, the request does not complete until its retry
has a response or has expired. `write_order` extends the rule to requests that are withdrawn.

**An update of a counter or a set is never resent once it may have been applied**, because it has no
idempotency record. Where an overwrite would be retried, the update fails as indeterminate.

**A write that a coordinator stored without a quorum of primaries is retried once**, on a primary
replica that stayed silent. Left alone, its copy would come back after a partition, even if the
client had since deleted the key on the other side. The retry has the same request ID, so a write
that supersedes it also removes the first copy (see `kvctl_node.causality.dvvset`). If fallback
nodes acknowledged the first attempt, the request succeeds whatever becomes of the retry.

**A stalled node must not cost unbounded memory.** ZeroMQ queues whatever the node does not read,
even after the request has timed out or been withdrawn. Only closing the connection frees that
backlog, so the loop closes it when the backlog grows large.
"""

import random
from collections import deque
from collections.abc import Iterable
from math import inf
from typing import cast

from msgspec.structs import replace

from kvctl.client.attempts import AttemptOutcome
from kvctl.client.clock import ClientClock
from kvctl.client.connection import Connection, ConnectionGroup
from kvctl.client.environment import Environment
from kvctl.client.outcome import Abandoned, Ending, NoResponse, request_error, standing_reply
from kvctl.client.read_window import ReadWindow
from kvctl.client.request import Driver, Pending, PendingRead
from kvctl.client.request_states import DONE, Event
from kvctl.client.routing import RECONNECT_AFTER_S, Router
from kvctl.client.slow_nodes import SlowNodeDetector
from kvctl.client.stale_reads import StaleReader
from kvctl.client.topology_refresh import TopologyRefresher
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import StoreError
from kvctl_node.protocol.client_messages import ClientGet

IDLE_BACKLOG_BYTES_MAX = 8 * 1024 * 1024
"""A connection with a larger backlog is closed as soon as no write is using it."""
BACKLOG_BYTES_MAX = 64 * 1024 * 1024
"""A connection with a larger backlog is closed even if writes are using it."""
RESET = "reset the connection"
"""The failure of a connection on which the node sent `RESET_FRAME`."""


class Dispatcher:
    """The in-flight requests of one client, and the connections that they are assigned to."""

    refresher: TopologyRefresher
    """Keeps the topology and connections current for a long-lived client."""
    stale_reader: StaleReader
    _detector: SlowNodeDetector

    def __init__(
        self, config: ClusterConfig, environment: Environment, *, dc: str | None = None
    ) -> None:
        """`dc` is the client's data center. Raises `InvalidRequestError` if it is unknown."""
        self.cluster_id = config.cluster_id
        self._skew_s = config.timing.clock_skew_ms / 1000
        self._full_attempt_s = config.timing.replica_timeout_ms / 1000 + self._skew_s
        """The length of an attempt in which a write can use the whole replica timeout."""
        self._retry_window_ms = config.timing.retry_window_ms - config.timing.clock_skew_ms
        self.environment = environment
        self.monotonic = environment.monotonic
        self._transport = environment.transport
        self._wall = environment.wall
        self.clock = ClientClock(self.monotonic, self._wall, skew_s=self._skew_s)
        self._last_id = 0
        self._in_flight: dict[int, Pending] = {}
        self._reads = ReadWindow()
        self._completed: deque[Pending] = deque()
        """Completed requests whose callbacks run at the end of the turn."""
        self._sweep_at = 0.0
        self.router = Router(config, dc, random.Random(environment.rng.getrandbits(64)))
        self._group = ConnectionGroup(
            self._transport, config.limits.frame_bytes_max // 2, self.router.invalidate_health_cache
        )

    def next_id(self) -> int:
        """Return the next request ID, which also serves as a put's sequence number."""
        self._last_id += 1
        return self._last_id

    def send_read(self, request: ClientGet, node: str, now: float) -> PendingRead:
        """Queue a copy of a read for one node. It never times out, so `discard` it eventually."""
        request = replace(request, id=self.next_id(), may_redirect=False)
        pending = PendingRead(cast(Driver, self), request, request.key, now, inf, inf, node)
        self._in_flight[request.id] = pending
        self._assign(pending, now)
        return pending

    def discard(self, reads: Iterable[PendingRead]) -> None:
        """Stop waiting for reads from `send_read`, without holding that against their nodes."""
        for pending in reads:
            connection = self.router.current_connection(pending)
            is_waiting = self._in_flight.pop(pending.request.id, None) is not None
            if is_waiting and connection is not None and not self._dequeue(pending):
                connection.add_backlog(pending)

    def _assign(self, pending: Pending, now: float, chosen: Connection | None = None) -> None:
        """Queue the request on `chosen` or the best connection, or handle the lack of one."""
        attempts = pending.attempts
        if pending.is_update and attempts.unanswered:
            reason = (
                f"the connection to {attempts.unanswered[0]} closed before the response arrived; "
                "the update may have been applied"
            )
            self._give_up(pending, Abandoned(reason), now)
            return
        if pending.is_finishing and not pending.has_time_to_finish(now, skew_s=self._skew_s):
            self._give_up(pending, NoResponse(was_sent=False, details="no time is left"), now)
            return
        connection = chosen or self.router.choose(pending, now)
        while connection is not None and connection.channel is None and not connection.open(now):
            connection = self.router.choose(pending, now)
        if connection is None:
            self._on_no_node(pending, now)
            return
        pending.move(Event.NODE_CHOSEN, connection.name)
        if connection.name in attempts.redirected:  # No better node is left.
            pending.forbid_redirects()
        self.router.write_order.pin(pending)
        if pending.quorum_before:
            pending.restore_quorum()
        self._begin_attempt(pending, now)
        connection.unsent.append(pending)

    def _begin_attempt(self, pending: Pending, now: float) -> None:
        pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
        is_short = pending.attempt_ends - now < self._full_attempt_s
        if pending.attempts.redirected and is_short and not pending.is_finishing:
            # Slow redirects have used up the time for a retry. An attempt that is too short for
            # the replicas would only make the outcome of a write unknown.
            pending.begin_last_attempt(now, self.clock)

    def _on_no_node(self, pending: Pending, now: float) -> None:
        """Fail a request for which no node is available, unless it is worth waiting.

        A put that may have been applied waits until its deadline for a node to return, because a
        definite outcome is better than an indeterminate one. A write also waits if a node is
        stopping, because that may be a restart.
        """
        pending.delay(now)
        if pending.writes and not pending.awaits_restart:
            pending.awaits_restart = self.router.has_stopping_node(pending)
        worth_waiting = pending.writes and (pending.attempts.unanswered or pending.awaits_restart)
        if not worth_waiting or pending.refusal or pending.is_finishing:
            self._give_up(pending, self._no_response(pending, sent=False), now)

    def _no_response(self, pending: Pending, *, sent: bool) -> NoResponse:
        is_recreated = pending.refusal is None and self._transport.is_cluster_recreated()
        silence = self.router.describe_silence(pending, sent=sent)
        return silence._replace(is_cluster_recreated=is_recreated)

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
            if failure == RESET and pending.via is not None and not pending.is_data_request:
                # Faults on client links reset only data requests, so another request, perhaps a
                # health check, caused the reset. This one is retried once the node is reconnected.
                pending.delay(now + 2 * RECONNECT_AFTER_S)
                continue
            if pending.request.id not in unsent_ids:
                pending.abandon_attempt(AttemptOutcome.DISCONNECTED)
                may_still_apply = pending.may_forward or failure in ("", RESET)
                if pending.is_ordered and may_still_apply:
                    pending.delay(pending.attempt_ends)
                    continue
            self._assign(pending, now)

    def _drop_backlogs(self, now: float) -> None:
        """Close the connections whose backlog is too large. The next request reopens them."""
        for connection in list(self.router.connections.values()):
            if connection.backlog_bytes > BACKLOG_BYTES_MAX or (
                connection.backlog_bytes > IDLE_BACKLOG_BYTES_MAX
                and not self._has_write_in_flight(connection)
            ):
                self._on_connection_lost(connection, "", now)

    def _has_write_in_flight(self, connection: Connection) -> bool:
        return any(
            pending.writes and pending.node == connection.name
            for pending in self._in_flight.values()
        )

    def _admit_reads(self, now: float) -> None:
        """Queue the waiting reads that fit in the window, each for the least busy replica."""
        while (pending := self._reads.admit_next()) is not None:
            is_free = pending.via is None and not pending.attempts.avoided
            replica = self.router.choose_fast(pending, pending.request.id) if is_free else None
            self._assign(pending, now, replica)

    def _lift_fence(self, request_id: int, now: float) -> None:
        self._send_held(self.router.write_order.lift(request_id), now)

    def _send_held(self, request_ids: Iterable[int], now: float) -> None:
        for held_id in request_ids:
            if (held := self._in_flight.get(held_id)) is not None:
                self._assign(held, now)

    def _update_queued_timestamps(self) -> None:
        """Update the timestamps of the queued requests after the clock has moved.

        The other requests are updated when their next attempt begins.
        """
        for connection in self.router.connections.values():
            for pending in connection.unsent:
                pending.follow_clock(self.clock)

    def _dequeue(self, pending: Pending) -> bool:
        """Remove a request from its connection's queue. Return False if it was not queued."""
        connection = self.router.current_connection(pending)
        if connection is None or pending not in connection.unsent:
            return False
        connection.unsent.remove(pending)
        return True

    def _finish(self, pending: Pending, now: float) -> None:
        del self._in_flight[pending.request.id]
        pending.state = DONE
        pending.finished_at = now
        if pending.is_paced:
            self._reads.release(pending)
        if pending.on_settled is not None or pending.on_done is not None:
            self._completed.append(pending)

    def _give_up(self, pending: Pending, ending: Ending, now: float) -> None:
        """End a request's attempts. It fails, unless one was acknowledged or a stale read helps."""
        if (reply := standing_reply(pending)) is not None:
            pending.reply = reply
            self._finish(pending, now)
            return
        error = request_error(pending, ending)
        if not self.stale_reader.take_over(pending, error, now):
            self._fail(pending, error, now)

    def _fail(self, pending: Pending, error: StoreError, now: float) -> None:
        pending.failure = error
        self._finish(pending, now)


def _update_health(connection: Connection, failure: str) -> None:
    """Avoid a node that resets requests, and give one that may have restarted a fresh start."""
    if failure == RESET:
        connection.mark_silent()
    elif failure:
        connection.mark_responsive()
