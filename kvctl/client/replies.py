"""How the request loop handles replies: it completes a request, or retries a rejected one."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, cast

from kvctl.client.attempts import AttemptOutcome
from kvctl.client.connection import Connection
from kvctl.client.dispatch import RESET, Dispatcher
from kvctl.client.read_window import SMALL_BYTES
from kvctl.client.rejections import Rejection, classify, is_retryable
from kvctl.client.request import Pending, PendingGet, PendingPage, PendingTime
from kvctl.client.topology_refresh import RefreshLoop
from kvctl_node.errors import FailureKind, ProtocolError
from kvctl_node.protocol.client_messages import (
    ClientReply,
    Failed,
    FailureCause,
    GetDone,
    PutDone,
    PutsDone,
)
from kvctl_node.protocol.codec import MalformedFrameError

if TYPE_CHECKING:
    from kvctl.client.primary_search import PrimarySearch


def _is_outdated(pending: Pending, rejection: Rejection) -> bool:
    """Return whether the request no longer allows a rejection, which is of an earlier attempt."""
    match rejection:
        case Rejection.NOT_A_REPLICA:
            return pending.may_forward
        case Rejection.LACKS_PRIMARIES:
            return not pending.needs_primaries
        case Rejection.SLOW:
            return not pending.may_redirect
    return False


class ReplyHandler(Dispatcher):
    """The part of `RequestLoop` that reads from the connections."""

    _search: PrimarySearch | None = None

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
            failure = RESET if is_reset else "sent a malformed response"
            self._on_connection_lost(connection, failure, now)

    def _on_reply(
        self, connection: Connection, request_id: int, reply: ClientReply, now: float
    ) -> None:
        """Handle the reply to one request. HOT PATH."""
        pending = self._in_flight.get(request_id)
        if pending is None:
            # This is a late response to a request that has completed or was withdrawn.
            if self.router.write_order.is_lifted_by(connection.name, request_id, reply):
                self._lift_fence(request_id, now)
            return
        if connection.silent and _proves_responsive(connection, pending, reply):
            connection.recovered_at = now
            connection.mark_responsive()
        if type(reply) in pending.answer:
            if remote_nodes := self.router.remote_nodes:
                # A put may have been forwarded, and a scan page does not name its coordinator.
                coordinator = getattr(reply, "coordinator", connection.name)
                if coordinator in remote_nodes:
                    self.router.record_failover(pending, coordinator)
            if type(reply) is GetDone and (
                len(reply.content) > SMALL_BYTES or self._reads.estimate
            ):
                self._reads.on_response(pending, len(reply.content))
            if pending.attempts or (type(reply) is PutDone and reply.silent):
                self._on_success(connection, pending, reply, now)
            else:
                pending.reply = reply
                self._finish(pending, now)
        elif type(reply) is not Failed:
            self._on_connection_lost(connection, "sent a response of the wrong type", now)
        elif reply.wall_ms and isinstance(pending, PendingTime):
            self._on_success(connection, pending, reply, now)
        elif connection.name == pending.node and pending.reply is None:
            # A rejection of an abandoned attempt is ignored: it says nothing about the current one.
            self._on_failed(connection, pending, reply, now)

    def _on_success(
        self, connection: Connection, pending: Pending, reply: ClientReply, now: float
    ) -> None:
        """Handle a success that may leave an attempt to wait for, or a write to finish."""
        is_late = connection.name in pending.attempts.late
        is_only_attempt = not is_late and connection.name == pending.node and pending.reply is None
        is_unfinished = isinstance(reply, PutDone) and reply.silent
        if is_unfinished and is_only_attempt and self._may_finish_elsewhere(pending, now):
            self._on_unfinished(pending, cast(PutDone, reply), now)
            return
        pending.reply = reply
        if not (is_late and pending.overwrites):  # Its retry must end first (see `dispatch`).
            self._dequeue(pending)
            self._finish(pending, now)

    def _on_node_stopping(self, connection: Connection, rejected: Pending, now: float) -> None:
        """Reroute a request that a stopping node rejected, and those still queued for that node."""
        if not connection.is_stopping:
            connection.mark_stopping()
        unsent, connection.unsent = connection.unsent, []
        for pending in (rejected, *unsent):
            self._assign(pending, now)

    def _on_failed(
        self, connection: Connection, pending: Pending, failed: Failed, now: float
    ) -> None:
        """Take the next step of a request that its current node has rejected."""
        rejection = classify(failed)
        if _is_outdated(pending, rejection):
            return
        if rejection is Rejection.QUORUM_TOO_LARGE and pending.quorum_name is not None:
            self._on_smaller_n(connection, pending, failed.n, now)
            return
        self._dequeue(pending)  # The rejection of an earlier attempt may have requeued it.
        match rejection:
            case Rejection.STOPPING:
                self._on_node_stopping(connection, pending, now)
            case Rejection.NOT_A_REPLICA:
                pending.allow_forwarding()
                self._assign(pending, now)
            case Rejection.LACKS_PRIMARIES if not pending.is_finishing:
                self._primary_search().begin(pending, failed, now)
            case Rejection.SLOW:
                pending.record_attempt(AttemptOutcome.REDIRECTED)
                self._assign(pending, now)
            case Rejection.RECORD_TOO_LARGE:
                self._reads.hold(pending, failed.size_bytes)
            case Rejection.STALE_TTL if pending.ttl_ms is not None:
                self._on_stale_ttl(pending, failed, now)
            case Rejection.WRONG_TIME:
                self._on_wrong_time(pending, failed, now)
            case Rejection.KEY_BUSY:
                self._on_key_busy(connection, pending, failed, now)
            case Rejection.UNFINISHED if self._may_finish_elsewhere(pending, now):
                self._on_unfinished(pending, failed, now)
            case _:
                self._on_rejected(pending, failed, now)

    def _on_smaller_n(self, connection: Connection, pending: Pending, n: int, now: float) -> None:
        """Resend a request with a named quorum, because N has shrunk since the last refresh."""
        if pending.lower_quorum(n):  # Otherwise, an earlier attempt was rejected.
            self._dequeue(pending)
            pending.begin_attempt(now, self.clock, skew_s=self._skew_s)
            connection.unsent.append(pending)

    def _on_rejected(self, pending: Pending, failed: Failed, now: float) -> None:
        """Try another node if one may succeed, and otherwise end the request's attempts."""
        if failed.has_value and isinstance(pending, PendingGet):
            pending.has_stale_value = True
        if failed.relay and isinstance(pending, PendingPage):
            pending.carry(failed.relay)
        if is_retryable(failed):
            # A scan may have to return to a node that added to its relay.
            avoids_node, route = not failed.relay, failed.silent
            if pending.refusal is not None and self._says_less(pending, failed, pending.refusal):
                failed = pending.refusal
            if self.router.has_untried_node(pending):
                if pending.key and self.router.needs_topology_to_retry:
                    self.refresher.start()
                pending.refusal = failed
                pending.record_attempt(
                    AttemptOutcome.REJECTED, avoids_node=avoids_node, route=route
                )
                self._assign(pending, now)
                return
        self._give_up(pending, failed, now)

    def _says_less(self, pending: Pending, failed: Failed, earlier: Failed) -> bool:
        """Return whether a rejection explains less than the request's earlier one.

        It does if it is from a remote node, from a retry that ran out of time, or from a node that
        is further down a write's route and thus reaches no more primaries.
        """
        if self.router.is_remote(pending.node or ""):
            return True
        if failed.cause == earlier.cause == FailureCause.NO_QUORUM:
            return pending.writes and bool(pending.attempts.route)
        return failed.cause == FailureCause.DEADLINE_EXCEEDED and failed.kind == earlier.kind

    def _may_finish_elsewhere(self, pending: Pending, now: float) -> bool:
        """Return whether an unfinished write has its one retry, and the time for it."""
        is_repeatable = pending.is_movable and not (pending.is_update or pending.is_finishing)
        return is_repeatable and pending.has_time_to_finish(now, skew_s=self._skew_s)

    def _on_unfinished(self, pending: Pending, reply: Failed | PutDone, now: float) -> None:
        """Retry a write that is stored on too few primaries, on one of those that stayed silent."""
        pending.leave_unfinished(reply)
        self.router.write_order.begin_finishing(pending)
        self._sweep_at = now  # This pins the key's other writes before a callback can add one.
        self._primary_search().begin_finishing(pending, reply, now)

    def _primary_search(self) -> PrimarySearch:
        if self._search is None:
            from kvctl.client.primary_search import PrimarySearch  # noqa: PLC0415 - keeps `kvctl get` fast

            self._search = PrimarySearch(cast(RefreshLoop, self), self._assign, self._give_up)
        return self._search

    def _on_key_busy(
        self, connection: Connection, pending: Pending, failed: Failed, now: float
    ) -> None:
        """Spend the rest of the timeout in the same node's queue for a linearizable key.

        Another node would compete with that one, and make the outcome of writes unknown. If the
        node is too overloaded to queue the request, retry it at each sweep for half of the timeout,
        which leaves the other half to execute it.
        """
        halfway = (pending.started_at + pending.deadline) / 2
        if failed.kind == FailureKind.OVERLOADED and now < halfway:
            pending.refusal = failed
            pending.delay(now)
        elif pending.has_time_for_retry and now < pending.deadline:
            pending.begin_last_attempt(now, self.clock)
            connection.unsent.append(pending)
        else:
            self._give_up(pending, failed, now)

    def _on_wrong_time(self, pending: Pending, failed: Failed, now: float) -> None:
        if self._correct_clock_skew(pending, failed.wall_ms):
            self._assign(pending, now)
        else:
            self._on_rejected(pending, failed, now)

    def _on_stale_ttl(self, pending: Pending, failed: Failed, now: float) -> None:
        """Resend a put to the same node, with a TTL that counts from the cluster time."""
        # The rejection may have been delayed too, so it can only show that the clock is behind.
        if failed.wall_ms > self.clock.wall_s() * 1000 and self.clock.synchronize(failed.wall_ms):
            self._update_queued_timestamps()
        if not pending.confirm_ttl(failed.wall_ms, now, skew_ms=int(self._skew_s * 1000)):
            self._give_up(pending, failed, now)
            return
        round_trip_s = now - (pending.attempt_began or pending.started_at)
        self._assign(pending, now, self.router.current_connection(pending))
        is_short = pending.attempt_ends - now < round_trip_s + self._skew_s
        if is_short and not (pending.done or pending.is_finishing):
            pending.begin_last_attempt(now, self.clock)  # A slow link leaves no time for a retry.

    def _correct_clock_skew(self, pending: Pending, wall_ms: int) -> bool:
        """Synchronize the clock with a node, and return whether the request can be retried.

        Returns False if the request was rejected because it had expired rather than because of
        clock skew or a clock step.
        """
        if self.clock.synchronize(wall_ms):
            self._update_queued_timestamps()
        pending.follow_clock(self.clock)
        return pending.is_valid_at(wall_ms, skew_ms=int(self._skew_s * 1000))


def _proves_responsive(connection: Connection, pending: Pending, reply: ClientReply) -> bool:
    """Return whether a response to `pending` shows that the node serves data requests in time."""
    if not pending.shows_responsiveness:
        return False
    if type(reply) is Failed:
        # Only a health check is meant to arrive after its deadline.
        was_delayed = reply.cause == FailureCause.DEADLINE_EXCEEDED and bool(pending.key)
        if was_delayed or reply.redirect:
            return False
    return pending.is_data_request and connection.name not in pending.attempts.late
