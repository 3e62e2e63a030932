"""One request: what is asked, where its attempts went, and what may be concluded from them.

A request keeps its identity (client, sequence) over all attempts, so a node that sees it again
applies it once. The result follows from all attempts together:

* If any attempt succeeded, the request succeeded.
* If no attempt of a put succeeded, and *any* ended without an answer (closed connection, silence),
  the result is `IndeterminateError`, whatever later attempts returned: that attempt may still be
  applied.
* If nothing was ever sent, nothing was stored: `ClusterUnreachableError`.
* Otherwise the result is the node's error, or `UnavailableError` for a read that timed out.

An attempt that was given up must not be applied later: a paused node could apply it after the
retry, and overwrite newer writes. So every attempt of a put has its own deadline. Clock skew
included, it ends before the next attempt begins (`plan_attempt`).

`attempt` on the wire counts the attempts that may have been applied; it stays 0 while all earlier
ones were definitely refused, and then the nodes need not look for the request before storing it.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, ClassVar, NamedTuple, Protocol

import msgspec

from kvctl.client.clock import ClientClock, monotonic
from kvctl.client.results import GetResult, PutResult
from kvctl.errors import ClusterUnreachableError
from kvctl.text.command_hints import kvctl_command
from kvctl_node.errors import (
    ERROR_BY_FAILURE,
    FailureKind,
    IndeterminateError,
    ProtocolError,
    StoreError,
    UnavailableError,
)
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
_HINT_INDETERMINATE = "read the key to check whether the write was applied; it is safe to retry"
_HINT_MAY_DOUBLE = (
    "read the key before you retry: if the write was applied, repeating it with --blind or an "
    "old --context creates a sibling"
)
_ABOUT_THE_KEY = "kvctl resolve KEY"
_HINT_UNREACHABLE = "run `kvctl status` to check the nodes, or `kvctl up` to start them"


GRACE_SHARE = 0.02
"""How much longer than the node's deadline the client waits. A node that ran out of time still
knows what was stored, and its answer should arrive."""
ATTEMPT_SHARE = 0.5
"""An attempt may take this part of the time that is left before another node is tried."""
ATTEMPT_LEAST_S = 0.2
"""The shortest attempt. If less time is left, the attempt gets all of it."""


Place = tuple[int, bytes]
"""Where a page of a scan begins: a partition, and the last key that was seen of it."""


def plan_attempt(left_s: float, *, writes: bool, skew_s: float) -> tuple[float, float]:
    """How an attempt spends the time that is left: (seconds until another node may be tried,
    seconds until the node must not act on the request any more).

    A read can be answered late without harm. Nodes accept a request up to `skew_s` past its
    deadline, so a put's deadline is that much before its attempt ends; where the time is too short
    for that, there is one attempt and no second.
    """
    share_s = left_s * ATTEMPT_SHARE
    node_s = share_s - skew_s if writes else share_s
    if node_s < ATTEMPT_LEAST_S:
        return left_s, left_s / (1 + GRACE_SHARE)
    return share_s, node_s if writes else left_s / (1 + GRACE_SHARE)


class Driver(Protocol):
    """Whoever moves requests along while somebody waits for one (the request loop)."""

    cluster_id: str

    def wait(self, pending: Pending) -> None:
        """Return once `pending.done`."""
        ...


class Pending(msgspec.Struct, eq=False):
    """A request on its way, or finished. Times are monotonic seconds.

    A struct, because one is made for every request: msgspec fills it in without running Python.
    """

    answer: ClassVar[tuple[type[ClientReply], ...]] = (Description, StatusDone, QuorumSet)
    """The replies that succeed."""
    writes: ClassVar[bool] = False
    """Whether an attempt without an answer may have changed something."""

    driver: Driver
    request: ClientRequest
    key: bytes
    started_at: float
    deadline: float
    attempt_ends: float
    """When to give up on the node being asked and try another."""
    via: str | None = None
    content_bytes: int = 0
    """Bounds the size of what the request carries besides its fixed fields."""
    node: str | None = None
    """Which node the current attempt is for, None while none can be asked."""
    avoided: tuple[str, ...] = ()
    """Nodes that refused this request or did not answer it."""
    unanswered_by: str = ""
    """Who was asked first of those that a sent attempt was given up on; "" while there is none."""
    refusal: Failed | None = None
    """The last definite refusal, while another node is tried."""
    reply: ClientReply | None = None
    error: StoreError | None = None
    done: bool = False
    finished_at: float = 0.0
    next: Pending | None = None
    """The request that waits for this one, where the order per key is kept."""
    joins: bool = False
    """Whether it is of no use without the one it waited for, and fails with it."""
    on_done: Callable[[Pending], None] | None = None
    """The user's callback, called once when done."""
    on_settled: Callable[[Pending], None] | None = None
    """The bookkeeping of a batch, called before `on_done`; both at the end of a pass."""
    retry_at: float = 0.0
    """No node is asked again before this time."""
    late: tuple[str, ...] = ()
    """Nodes that may still answer an attempt that was given up."""

    @property
    def overwrites(self) -> bool:
        """Whether it replaces whatever its coordinator finds."""
        return isinstance(self.request, ClientPut) and self.request.kind == _OVERWRITE

    @property
    def may_forward(self) -> bool:
        """Whether the node that is asked may hand it on."""
        return not isinstance(self.request, ClientPut) or self.request.may_forward

    def allow_forwarding(self) -> None:
        """A node has said that it does not own the key of this put."""
        self.request = msgspec.structs.replace(self.request, may_forward=True)

    def wait(self) -> None:
        """Block until done, without raising the request's error."""
        if not self.done:
            self.driver.wait(self)

    def answered(self) -> ClientReply:
        """Block until done; the reply as it came, or raises the request's error."""
        if not self.done:
            self.driver.wait(self)
        if self.error is not None:
            raise self.error
        assert self.reply is not None
        return self.reply

    def result(self) -> Any:
        """Block until done; the result, or raises the request's error."""
        return self.answered()

    def restart_clock(self) -> None:
        """Stamp the request again: it had to wait before its first attempt."""
        self.postpone(monotonic() - self.started_at)

    def postpone(self, delay_s: float) -> None:
        """As if it had been made so much later. Only while no attempt may have been applied."""
        self.started_at += delay_s
        self.deadline += delay_s
        self.attempt_ends += delay_s
        self.shift_clock(int(delay_s * 1000))

    def shift_clock(self, by_ms: int) -> None:
        """Correct the times in the request: it waited so long, or the client's clock was wrong."""
        request = self.request
        if isinstance(request, ClientPut):
            self.request = msgspec.structs.replace(
                request,
                deadline_ms=request.deadline_ms + by_ms,
                started_ms=request.started_ms + by_ms,
            )
        elif isinstance(request, ClientGet | ClientScan):
            self.request = msgspec.structs.replace(request, deadline_ms=request.deadline_ms + by_ms)

    def fits(self, wall_ms: int, *, skew_ms: int) -> bool:
        """Whether a node whose clock shows this would act on the request."""
        request = self.request
        if isinstance(request, ClientPut) and request.started_ms > wall_ms + skew_ms:
            return False
        if isinstance(request, ClientPut | ClientGet | ClientScan):
            return request.deadline_ms > wall_ms
        return True

    def begin_attempt(self, now: float, clock: ClientClock, *, skew_s: float) -> None:
        """Give the attempt that begins now its share of the time that is left."""
        attempt_s, node_s = plan_attempt(self.deadline - now, writes=self.writes, skew_s=skew_s)
        self.attempt_ends = now + attempt_s
        if isinstance(self.request, ClientPut):
            # Not by the clock as it is by now: on a busy machine that is later than `now`.
            deadline_ms = int((now + clock.ahead_s + node_s) * 1000)
            self.request = msgspec.structs.replace(self.request, deadline_ms=deadline_ms)

    def abandon(self, why: str) -> None:
        """End it, and the requests that wait for it, without calling anybody back."""
        pending: Pending | None = self
        while pending is not None:
            pending.on_settled = pending.on_done = None
            if not pending.done:
                pending.error = error_of_lost_answer(pending, why)
                pending.done, pending.finished_at = True, monotonic()
            pending = pending.next

    def give_up_attempt(self) -> None:
        """The current attempt was sent and will not be waited for any longer."""
        self.unanswered_by = self.unanswered_by or self.node or ""
        if isinstance(self.request, ClientPut):
            self.request = msgspec.structs.replace(self.request, attempt=self.request.attempt + 1)


class PendingPut(Pending):
    """A put or delete."""

    answer = (PutDone,)
    writes = True

    def result(self) -> PutResult:
        reply = self.answered()
        assert isinstance(reply, PutDone)
        return PutResult(self.key, reply, cluster_id=self.driver.cluster_id)


class PendingGet(Pending):
    """A get."""

    answer = (GetDone,)

    def result(self) -> GetResult:
        reply = self.answered()
        assert isinstance(reply, GetDone)
        return GetResult(
            self.key,
            reply.content,
            cluster_id=self.driver.cluster_id,
            coordinator=reply.coordinator,
            replied=reply.replied,
            degraded=reply.degraded,
            explanation=reply.explanation,
        )


class Page(NamedTuple):
    """A part of a scan."""

    entries: Sequence[tuple[bytes, bytes]]
    """(key, encoded object), or only keys."""
    following: Place | None
    """Where the next page begins; None after the last one."""
    without_quorum: Sequence[int] = ()
    """In a partial scan, the page's token ranges that were read from fewer than R replicas."""
    responded: Sequence[str] = ()
    """In a partial scan, the coordinator followed by the nodes that responded to it."""
    unreachable: Sequence[str] = ()
    """In a partial scan, the nodes that did not respond to the coordinator."""


class PendingPage(Pending):
    """One page of a scan."""

    answer = (ScanDone,)

    def result(self) -> Page:
        reply, request = self.answered(), self.request
        assert isinstance(reply, ScanDone) and isinstance(request, ClientScan)
        following = reply.next_partition, reply.next_key
        if following == (request.partition, request.key):
            raise ProtocolError("a node returned a scan page that did not advance the cursor")
        gaps = reply.without_quorum, reply.responded, reply.unreachable
        return Page(reply.entries, following if following[0] >= 0 else None, *gaps)


def may_try_another(failed: Failed) -> bool:
    """Whether the refusal is definite and one node's own, so that another may do better."""
    return failed.kind in (FailureKind.UNAVAILABLE, FailureKind.OVERLOADED)


def error_of_refusal(pending: Pending, failed: Failed) -> StoreError:
    """What a failed answer means for the whole request."""
    hint = failed.hint
    if _ABOUT_THE_KEY in hint:
        # A node does not know how a key is written in a command.
        hint = hint.replace(_ABOUT_THE_KEY, kvctl_command("resolve", pending.key.decode()))
    if failed.kind == FailureKind.INDETERMINATE and not hint:
        hint = _hint_of_unknown_fate(pending)
    error = ERROR_BY_FAILURE.get(failed.kind, StoreError)(failed.message, hint=hint)
    if pending.writes and pending.unanswered_by and not isinstance(error, IndeterminateError):
        return IndeterminateError(
            "an earlier attempt got no response and may have been applied; "
            f"the retry failed: {failed.message}",
            hint=_hint_of_unknown_fate(pending),
        )
    return error


def error_of_lost_answer(pending: Pending, why: str) -> StoreError:
    """What can be said of a request whose answer nobody here is going to take in."""
    if pending.writes:
        return IndeterminateError(why, hint=_hint_of_unknown_fate(pending))
    return UnavailableError(why, hint="retry the request")


def _hint_of_unknown_fate(pending: Pending) -> str:
    """What to do about a write that may have been applied: only an overwrite can be repeated."""
    repeatable = pending.overwrites or not pending.writes
    return _HINT_INDETERMINATE if repeatable else _HINT_MAY_DOUBLE


def error_of_silence(pending: Pending, sent: bool, circumstances: str) -> StoreError:
    """What it means that the request got no answer and nobody is left, or no time, to ask.

    `sent`: the current attempt was sent. `circumstances` says what each node did, for people.
    """
    sent = sent or bool(pending.unanswered_by)
    if pending.writes and sent:
        return IndeterminateError(
            f"no response before the timeout; the write may have been applied ({circumstances})",
            hint=_hint_of_unknown_fate(pending),
        )
    if pending.refusal is not None:
        return error_of_refusal(pending, pending.refusal)
    if sent:
        return UnavailableError(
            f"no response before the timeout ({circumstances})", hint=_HINT_UNREACHABLE
        )
    return ClusterUnreachableError(
        f"cannot reach any node: {circumstances}"
        if pending.via is None
        else f"cannot send the request: {circumstances}",
        hint=_HINT_UNREACHABLE,
    )
