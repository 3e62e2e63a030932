"""One request, and the timing of its attempts.

A request keeps its ID (client, sequence) across all attempts, so nodes can make retries idempotent.
`attempts` records how each of them ended, and `outcome` derives the request's outcome from that.
`request_states` names what the request is waiting for in between.

An abandoned attempt must not be applied later, because a paused node could apply it after the retry
and overwrite newer writes. Each attempt of a put therefore has its own deadline, which passes
before the next attempt begins even with clock skew (`plan_attempt`).

The `attempt` field on the wire counts the earlier attempts that may have been applied. It stays 0
as long as all of them were definitely rejected, which lets nodes skip the idempotency check.
"""

from collections.abc import Callable, Sequence
from typing import Any, ClassVar, NamedTuple, Protocol

import msgspec

from kvctl.client.attempts import NO_ATTEMPTS, Attempt, AttemptOutcome, Attempts
from kvctl.client.batch_failures import see_failure
from kvctl.client.clock import ClientClock
from kvctl.client.request_states import DONE, FINISHING_STATES, TRANSITIONS, Event, State
from kvctl.client.results import GetResult, IncrementResult, PutResult, RetriedPutResult, SetResult
from kvctl_node.config.data_centers import Quorum, quorum_size
from kvctl_node.errors import ProtocolError, StoreError
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    ClientRequest,
    ClientScan,
    Description,
    Failed,
    GetDone,
    PutDone,
    PutKind,
    QuorumSet,
    ScanDone,
    StatusDone,
)

_OVERWRITE = int(PutKind.OVERWRITE)


GRACE_SHARE = 0.02
"""Extra fraction of the timeout that the client waits after the node's deadline. A node that times
out still knows what was stored, so its response is worth waiting for.
"""
ATTEMPT_SHARE = 0.5
"""Fraction of the remaining time that an attempt may take before another node is tried."""
ATTEMPT_MIN_S = 0.2
"""Minimum duration of an attempt. If its share would be shorter, it gets all the remaining time."""


ScanCursor = tuple[int, bytes]
"""The position at which a scan page starts: a token range and a key within it."""


def plan_attempt(left_s: float, *, writes: bool, skew_s: float) -> tuple[float, float]:
    """Return the two time limits of an attempt, in seconds from now.

    The first is when the client may try another node. The second is the deadline sent to the node.

    A late response to a read is harmless, but a put must not be applied late. Nodes accept a
    request up to `skew_s` after its deadline, so a put's deadline is set that much before its
    attempt ends. If too little time is left for that margin, the attempt gets all the remaining
    time and there is no retry.
    """
    share_s = left_s * ATTEMPT_SHARE
    node_s = share_s - skew_s if writes else share_s
    if node_s < ATTEMPT_MIN_S:
        return left_s, left_s / (1 + GRACE_SHARE)
    return share_s, node_s if writes else left_s / (1 + GRACE_SHARE)


class Driver(Protocol):
    """The interface through which a `Pending` drives the request loop while it waits."""

    cluster_id: str
    """The cluster's unique ID, to which causal contexts are bound."""
    monotonic: Callable[[], float]

    def wait(self, pending: Pending) -> None:
        """Block until `pending` is done."""
        ...


# A struct, because one is created per request and msgspec initializes it without running Python
# code. All times are monotonic seconds.
class Pending(msgspec.Struct, eq=False):
    """A submitted request, which is either in flight or done.

    `Batch` methods return these objects and pass them to callbacks. Only `key`, `done`, `error`,
    `wait` and `result` are public.
    """

    answer: ClassVar[tuple[type[ClientReply], ...]] = (Description, StatusDone, QuorumSet)
    """Reply types that indicate success."""
    writes: ClassVar[bool] = False
    """Whether an attempt that got no response may have changed data."""
    is_update: ClassVar[bool] = False
    """Whether this is an update of a counter or a set, which must not be resent."""
    shows_responsiveness: ClassVar[bool] = True
    """Whether a response to this kind of request can end a node's silence."""

    driver: Driver
    request: ClientRequest
    key: bytes
    """The key that is read or written, or b"" for a request without one."""
    started_at: float
    deadline: float
    attempt_ends: float
    """Time at which the current attempt is abandoned and another node is tried."""
    via: str | None = None
    content_bytes: int = 0
    """Size of the request's variable-length fields."""
    clock_ahead_s: float | None = None
    """The `ClientClock.ahead_s` on which the request's timestamps are based, if it has any."""
    state: State = State.NEW
    node: str | None = None
    """The node that the current attempt is for, or None in a state without an attempt."""
    attempts: Attempts = NO_ATTEMPTS
    """The earlier attempts."""
    refusal: Failed | None = None
    """The last definite rejection, kept while another node is tried."""
    reply: ClientReply | None = None
    failure: StoreError | None = None
    """The value of `error`. The client's own code uses this field, which a batch does not track."""
    is_failure_seen: bool = False
    on_failure_seen: Callable[[], None] | None = None
    finished_at: float = 0.0
    next: Pending | None = None
    """In an ordered batch, the next request for the same key."""
    joins: bool = False
    """Whether this request fails without being sent if its predecessor fails."""
    on_done: Callable[[Pending], None] | None = None
    """The user's callback, called once when the request is done."""
    on_settled: Callable[[Pending], None] | None = None
    """The batch's bookkeeping callback. It runs before `on_done`, at the end of a turn."""
    attempt_began: float = 0.0
    """Time at which the current attempt began, or 0 for a first attempt on the fast path."""
    retry_at: float = 0.0
    """The time at which the latest delay ends (see `delay`)."""
    ttl_ms: int | None = None
    """For a put with a TTL, the time from the request's start to its expiry."""
    age_max_ms: int | None = None
    """The age at which nodes must reject this write, or None until a pause or a clock step."""
    is_paced: bool = False
    """Whether this read has entered the `ReadWindow`."""
    is_linearizable: bool = False
    """Whether the key is linearizable."""
    quorum_name: Quorum | None = None
    """The name from which R or W was computed, such as "all"."""
    quorum_before: int = 0
    """R or W before it was lowered for the current node, or 0 if it was not lowered."""
    awaits_restart: bool = False
    """Whether this write found no available node while an eligible one was stopping."""
    failover_dc: str | None = None
    """The remote data center that provided this request's local quorum, if any."""

    @property
    def done(self) -> bool:
        """Whether the request has succeeded or failed."""
        return self.state is DONE

    @property
    def is_finishing(self) -> bool:
        """Whether this is an unfinished write whose retry is being routed or is in flight."""
        return self.state in FINISHING_STATES

    def move(self, event: Event, node: str | None = None) -> None:
        """Enter the state that follows `event`. Only `Event.NODE_CHOSEN` comes with a `node`."""
        self.state, self.node = TRANSITIONS[self.state][event], node

    def delay(self, until: float) -> None:
        """Make the request wait, without a node, for the first sweep at or after `until`."""
        self.move(Event.RETRY_LATER)
        self.retry_at = until

    @property
    def error(self) -> StoreError | None:
        """The exception that the request failed with, or None if it succeeded or is in flight."""
        return self.failure and see_failure(self)

    @property
    def overwrites(self) -> bool:
        """Whether this is a put that replaces whichever versions its coordinator finds."""
        return isinstance(self.request, ClientPut) and self.request.kind == _OVERWRITE

    @property
    def is_ordered(self) -> bool:
        """Whether this is a write that could undo a later write of its key if it arrived late."""
        return self.overwrites or self.is_update or (self.writes and self.is_linearizable)

    @property
    def is_data_request(self) -> bool:
        """Whether this request reads or writes keys, so that faults on client links apply to it."""
        return isinstance(self.request, ClientPut | ClientGet | ClientScan)

    @property
    def is_movable(self) -> bool:
        """Whether this request is a get or a write that any replica of its key could coordinate."""
        return self.via is None and bool(self.key) and not self.is_linearizable

    @property
    def may_forward(self) -> bool:
        """Whether the receiving node may forward the request to another coordinator."""
        return not isinstance(self.request, ClientPut) or self.request.may_forward

    def allow_forwarding(self) -> None:
        """Allow this put to be forwarded, after a node has reported that it is not a replica."""
        self.request = msgspec.structs.replace(self.request, may_forward=True)

    @property
    def may_redirect(self) -> bool:
        """Whether a slow node may send this request elsewhere."""
        return isinstance(self.request, ClientPut | ClientGet) and self.request.may_redirect

    def forbid_redirects(self) -> None:
        """Make any node execute this request from now on, however slow the node is."""
        self.request = msgspec.structs.replace(self.request, may_redirect=False)

    @property
    def needs_primaries(self) -> bool:
        """Whether a node that reaches too few primaries sends this request elsewhere."""
        return isinstance(self.request, ClientPut | ClientGet) and self.request.needs_primaries

    def accept_fallbacks(self) -> None:
        """Let fallback nodes complete this request's quorum from now on."""
        self.request = msgspec.structs.replace(self.request, needs_primaries=False)

    def leave_unfinished(self, reply: Failed | PutDone) -> None:
        """Prepare a write's retry for a coordinator that reaches a quorum, however slow it is."""
        self.abandon_attempt(AttemptOutcome.UNFINISHED, reply=reply)
        self.request = msgspec.structs.replace(
            self.request,
            needs_primaries=True,
            may_redirect=False,
            checks_ttl=False,  # The first coordinator has accepted it.
            stored_as=reply.stored_as,
        )
        self.move(Event.LEFT_UNFINISHED)

    def lower_quorum(self, n: int) -> bool:
        """Recompute a named quorum for replication factor `n`. Return False if it already fits."""
        field = "w" if self.writes else "r"
        if self.quorum_name is None or getattr(self.request, field) <= n:
            return False
        self.quorum_before = self.quorum_before or getattr(self.request, field)
        size = quorum_size(self.quorum_name, n)
        self.request = msgspec.structs.replace(self.request, **{field: size})
        return True

    def restore_quorum(self) -> None:
        """Undo `lower_quorum`, because the node that reported a smaller N may be outdated."""
        field = "w" if self.writes else "r"
        self.request = msgspec.structs.replace(self.request, **{field: self.quorum_before})
        self.quorum_before = 0

    def wait(self) -> None:
        """Block until the request is done. A failure is stored in `error` instead of raised.

        Raises:
            `InvalidRequestError`: The request is still in flight, and the call was made from a
                callback or while another thread is using the client.
        """
        if not self.done:
            self.driver.wait(self)

    def wait_for_reply(self) -> ClientReply:
        """Block until the request is done, then return the raw reply or raise its error."""
        if self.state is not DONE:
            self.driver.wait(self)
        if self.failure is not None:
            see_failure(self)
            raise self.failure
        assert self.reply is not None
        return self.reply

    def result(self) -> Any:
        """Block as `wait` does, and then return the request's result or raise its `error`.

        Subclasses such as `PendingGet` define the result. By default, it is the node's raw reply.
        """
        return self.wait_for_reply()

    def restart_clock(self) -> None:
        """Restart the timeout of a request that had to wait before its first attempt."""
        self.postpone(self.driver.monotonic() - self.started_at)

    def postpone(self, delay_s: float) -> None:
        """Move all times forward by `delay_s`. Safe only if no attempt can have been applied."""
        self.started_at += delay_s
        self.deadline += delay_s
        self.attempt_ends += delay_s
        self._shift_timestamps(int(delay_s * 1000))
        self.update_expiry()

    def extend_once(self, delay_s: float, *, age_max_ms: int) -> None:
        """Move the deadlines forward by `delay_s`, even if an attempt may have been applied.

        The start time stays, because nodes use it to find earlier attempts. They may have forgotten
        those after `age_max_ms`, so no attempt of a write stays valid for longer. Later calls do
        nothing, so that the request also times out in a program that keeps blocking its loop.
        """
        if self.age_max_ms is not None:
            return
        self.age_max_ms = age_max_ms
        self.deadline += delay_s
        self.attempt_ends += delay_s
        if isinstance(self.request, ClientPut | ClientGet | ClientScan):
            self._set_node_deadline(self.request.deadline_ms + int(delay_s * 1000))

    def _set_node_deadline(self, deadline_ms: int) -> None:
        if self.age_max_ms is not None and isinstance(self.request, ClientPut):
            deadline_ms = min(deadline_ms, self.request.started_ms + self.age_max_ms)
        self.request = msgspec.structs.replace(self.request, deadline_ms=deadline_ms)

    def update_expiry(self) -> None:
        """Recompute a put's expiry from its TTL and its current start time.

        Call this only between attempts. The expiry is frozen once an attempt may have been applied,
        because all dots of a request must expire together.
        """
        request = self.request
        if self.ttl_ms is not None and isinstance(request, ClientPut) and not request.attempt:
            expires_ms = request.started_ms + self.ttl_ms
            self.request = msgspec.structs.replace(request, expires_ms=expires_ms)

    def confirm_ttl(self, wall_ms: int, now: float, *, skew_ms: int) -> bool:
        """Prepare to resend a put whose TTL was stale at the cluster time `wall_ms`.

        The TTL restarts now, unless the expiry is frozen. Return False if a frozen expiry is too
        early, because it comes from a clock that was behind.
        """
        request, age_ms = self.request, int((now - self.started_at) * 1000)
        assert isinstance(request, ClientPut) and request.expires_ms and self.ttl_ms
        if not request.attempt:
            self.ttl_ms += age_ms
        elif request.expires_ms < wall_ms - age_ms + self.ttl_ms - skew_ms:
            return False
        self.request = msgspec.structs.replace(request, checks_ttl=False)
        return True

    def follow_clock(self, clock: ClientClock) -> None:
        """Update the timestamps if the clock has moved. Call this only between attempts.

        The start time of a put that may have been applied never moves forward, because nodes use it
        to tell whether they have forgotten an earlier attempt. The expiry time of such a put is
        frozen too. If the clock moves forward, its age is therefore limited to its TTL: a later
        retry would be acknowledged, but would store a value that has already expired. If the clock
        moves back, a put with a TTL keeps its start time, so that nodes reject a retry whose value
        would expire too late.
        """
        if self.clock_ahead_s is None or self.clock_ahead_s == clock.ahead_s:
            return
        by_ms = int((clock.ahead_s - self.clock_ahead_s) * 1000)
        self.clock_ahead_s = clock.ahead_s
        request = self.request
        if not isinstance(request, ClientPut) or request.attempt == 0:
            self._shift_timestamps(by_ms)
            self.update_expiry()
            return
        if self.ttl_ms is None:
            started_ms = min(request.started_ms, int((self.started_at + clock.ahead_s) * 1000))
            self.request = msgspec.structs.replace(request, started_ms=started_ms)
        elif by_ms > 0:
            self.age_max_ms = min(self.ttl_ms, self.age_max_ms or self.ttl_ms)
        self._set_node_deadline(request.deadline_ms + by_ms)

    def _shift_timestamps(self, by_ms: int) -> None:
        request = self.request
        if isinstance(request, ClientPut):
            self.request = msgspec.structs.replace(
                request,
                deadline_ms=request.deadline_ms + by_ms,
                started_ms=request.started_ms + by_ms,
            )
        elif isinstance(request, ClientGet | ClientScan):
            self.request = msgspec.structs.replace(request, deadline_ms=request.deadline_ms + by_ms)

    def is_valid_at(self, wall_ms: int, *, skew_ms: int) -> bool:
        """Return whether a node whose clock reads `wall_ms` would accept the request's times."""
        request = self.request
        if isinstance(request, ClientPut) and request.started_ms > wall_ms + skew_ms:
            return False
        if isinstance(request, ClientPut | ClientGet | ClientScan):
            return request.deadline_ms > wall_ms
        return True

    def begin_attempt(self, now: float, clock: ClientClock, *, skew_s: float) -> None:
        """Start an attempt, and give it its share of the remaining time.

        A search for primary replicas does not shrink that share, so it leaves less for a retry.
        The retry of an unfinished write gets all the time, but no node can apply it after that.
        """
        left_s = self.deadline - now
        if self.is_finishing:
            self._set_attempt_times(now, clock, left_s, left_s - skew_s)
            return
        attempt_s, node_s = plan_attempt(
            left_s + self.attempts.searched_s, writes=self.writes, skew_s=skew_s
        )
        if attempt_s > left_s:
            self.begin_last_attempt(now, clock)
        else:
            self._set_attempt_times(now, clock, attempt_s, node_s)

    def begin_last_attempt(self, now: float, clock: ClientClock) -> None:
        """Start an attempt that gets all the remaining time."""
        left_s = self.deadline - now
        self._set_attempt_times(now, clock, left_s, left_s / (1 + GRACE_SHARE))

    def has_time_to_finish(self, now: float, *, skew_s: float) -> bool:
        """Return whether the retry of an unfinished write would leave a node enough time."""
        return self.deadline - now - skew_s >= ATTEMPT_MIN_S

    @property
    def has_time_for_retry(self) -> bool:
        """Whether the current attempt leaves part of the timeout unused."""
        return self.deadline - self.attempt_ends >= ATTEMPT_MIN_S

    def _set_attempt_times(
        self, now: float, clock: ClientClock, attempt_s: float, node_s: float
    ) -> None:
        self.attempt_began, self.attempt_ends = now, now + attempt_s
        self.follow_clock(clock)
        if isinstance(self.request, ClientPut):
            # Use `now` instead of a new clock reading, which can be later on a busy host.
            self._set_node_deadline(int((now + clock.ahead_s + node_s) * 1000))
            self.update_expiry()
        elif self.is_linearizable:
            self.request = msgspec.structs.replace(
                self.request,
                attempt_ms=int(attempt_s * 1000),
                age_ms=int((now - self.started_at) * 1000),
            )

    def record_attempt(
        self,
        outcome: AttemptOutcome,
        *,
        avoids_node: bool = False,
        reply: Failed | PutDone | None = None,
        route: tuple[str, ...] = (),
    ) -> None:
        """Add the current attempt to `attempts`. With `avoids_node`, its node gets no other."""
        assert self.node is not None
        rules_out = (self.node,) if avoids_node else ()
        self.attempts = self.attempts.add(Attempt(self.node, outcome, rules_out, reply, route))

    def abandon_attempt(
        self,
        outcome: AttemptOutcome,
        *,
        avoids_node: bool = False,
        reply: Failed | PutDone | None = None,
    ) -> None:
        """Stop waiting for the current attempt, which was sent and may have been applied."""
        self.record_attempt(outcome, avoids_node=avoids_node, reply=reply)
        if isinstance(self.request, ClientPut):
            self.request = msgspec.structs.replace(self.request, attempt=self.request.attempt + 1)


class PendingPut(Pending):
    """A submitted put, delete or restore, whose result is a `PutResult`."""

    answer = (PutDone,)
    writes = True

    def result(self) -> PutResult:
        """Block until the write is done, and return its `PutResult`.

        Raises:
            `IndeterminateError`: The write may have been applied, or may be applied later.
            `StoreError`: The write was not applied. `Client.put` lists the error types.
        """
        reply = self.wait_for_reply()
        assert isinstance(reply, PutDone)
        is_retried = self.attempts and self.attempts.may_be_applied
        return (RetriedPutResult if is_retried else PutResult)(
            self.key, reply, cluster_id=self.driver.cluster_id, failover_dc=self.failover_dc
        )


class PendingIncrement(PendingPut):
    """A submitted increment, whose result is an `IncrementResult`."""

    is_update = True

    def result(self) -> IncrementResult:
        """Block until the increment is done, and return its `IncrementResult`.

        Raises:
            `IndeterminateError`: The increment may have been applied, or may be applied later.
            `StoreError`: The increment was not applied. `Client.increment` lists the error types.
        """
        reply = self.wait_for_reply()
        assert isinstance(reply, PutDone)
        return IncrementResult(
            self.key, reply, cluster_id=self.driver.cluster_id, failover_dc=self.failover_dc
        )


class PendingSetUpdate(PendingPut):
    """A submitted set update, whose result is a `SetResult`."""

    is_update = True

    def result(self) -> SetResult:
        """Block until the update is done, and return its `SetResult`.

        Raises:
            `IndeterminateError`: The update may have been applied, or may be applied later.
            `StoreError`: The update was not applied. `Client.set_add` lists the error types.
        """
        reply = self.wait_for_reply()
        assert isinstance(reply, PutDone)
        return SetResult(
            self.key, reply, cluster_id=self.driver.cluster_id, failover_dc=self.failover_dc
        )


class PendingGet(Pending):
    """A submitted get, whose result is a `GetResult`."""

    answer = (GetDone,)

    allow_stale: bool | None = None
    """The get's own `allow_stale` option."""
    has_stale_value: bool = False
    """Whether a primary replica that rejected the get reported that it holds a value."""
    missing_primaries: tuple[str, ...] | None = None
    """The primaries that `reply` lacks if it is from a stale read, and otherwise None."""

    def result(self) -> GetResult:
        """Block until the read is done, and return its `GetResult`.

        Raises:
            `StoreError`: The read failed. `Client.get` lists the error types.
        """
        reply = self.wait_for_reply()
        assert isinstance(reply, GetDone)
        result = GetResult(
            self.key,
            reply.content,
            cluster_id=self.driver.cluster_id,
            coordinator=reply.coordinator,
            replied=reply.replied,
            degraded=reply.degraded,
            explanation=reply.explanation,
            is_linearizable=self.is_linearizable,
            failover_dc=self.failover_dc,
        )
        result.read_ms = reply.wall_ms or None
        if self.missing_primaries is not None:
            result.possibly_stale, result.missing_primaries = True, self.missing_primaries
            result._is_last_resort = True
        elif reply.missing_primaries:
            result.possibly_stale, result.missing_primaries = True, reply.missing_primaries
        return result


class PendingHealthCheck(Pending):
    """A health check of a silent node, for which a rejection is the expected response."""

    answer: ClassVar[tuple[type[ClientReply], ...]] = (Failed,)


class PendingTime(Pending):
    """A request for the cluster time: an expired read, which any serving node rejects with it."""

    def result(self) -> int:
        """Block until a node has responded, and return its cluster time in Unix milliseconds."""
        reply = self.wait_for_reply()
        assert isinstance(reply, Failed)
        return reply.wall_ms


class PendingRead(PendingHealthCheck):
    """A read that the client sends to one node for its own purposes. Any response completes it.

    It never times out, so the response can be very late.
    """

    answer = (GetDone, Failed)
    shows_responsiveness = False


class OutrunAttempt(PendingRead):
    """The unanswered attempt of a get that a hedge has completed."""

    shows_responsiveness = True

    @property
    def is_movable(self) -> bool:
        """True, because the get could have gone to any replica."""
        return True


class Page(NamedTuple):
    """One page of a scan. A page can be empty without being the last."""

    entries: Sequence[tuple[bytes, bytes]]
    """(key, encoded object) pairs. In a keys-only scan, the objects contain no values."""
    following: ScanCursor | None
    """The position at which the next page starts, or None after the last page."""
    without_quorum: Sequence[int] = ()
    """In a partial scan, the page's token ranges that were read from fewer than R replicas."""
    responded: Sequence[str] = ()
    """In a partial scan, the coordinator followed by the nodes that responded to it."""
    unreachable: Sequence[str] = ()
    """In a partial scan, the nodes that did not respond to the coordinator."""


class FailoverPage(Page):
    """A page from a remote data center. It unpacks into the same five values as any other."""

    failover_dc: str | None = None


class PendingPage(Pending):
    """A submitted scan request, whose result is a `Page`."""

    answer = (ScanDone,)

    def carry(self, relay: bytes) -> None:
        """Take what one coordinator has read to the next (`kvctl_node.coordinator.scan_relay`)."""
        self.request = msgspec.structs.replace(self.request, relay=relay)

    def result(self) -> Page:
        """Block until the page has been read, and return it as a `Page`.

        Raises:
            `StoreError`: The read failed (`Client.scan` lists the error types), or the node
                returned a page that does not advance the scan.
        """
        reply, request = self.wait_for_reply(), self.request
        assert isinstance(reply, ScanDone) and isinstance(request, ClientScan)
        following = reply.next_partition, reply.next_key
        if following == (request.partition, request.key):
            raise ProtocolError("a node returned a scan page that did not advance the cursor")
        gaps = reply.without_quorum, reply.responded, reply.unreachable
        page = Page(reply.entries, following if following[0] >= 0 else None, *gaps)
        if self.failover_dc is not None:
            page = FailoverPage(*page)
            page.failover_dc = self.failover_dc
        return page
