"""A sample of the operations that a node recently coordinated, for the dashboard's live view.

The sample has a bounded size. It includes every operation in a short burst, but only a few per
second under sustained load. Failed and degraded operations have a separate budget, so that
successful ones do not crowd them out. Scans and key listings are not included.
"""

from collections import deque
from typing import NamedTuple

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import OperationRow, OperationsAnswer
from kvctl_node.protocol.client_messages import ClientReply, Failed, GetDone, PutDone

ROWS_MAX = 64
"""Maximum number of rows buffered for the next poll."""
BURST_MAX = 32
"""The burst size of each budget: one for normal operations, one for failed or degraded ones."""
SAMPLES_PER_S = 8
KEY_BYTES_MAX = 128
"""Keys longer than this are truncated."""


class SampleBudget:
    """A token bucket that limits how many operations are sampled."""

    def __init__(self) -> None:
        self.tokens = float(BURST_MAX)

    def refill(self, elapsed_s: float) -> None:
        """Add the tokens earned in `elapsed_s` seconds, up to the burst size."""
        self.tokens = min(float(BURST_MAX), self.tokens + elapsed_s * SAMPLES_PER_S)

    def take(self) -> bool:
        """Consume a token and return True, or return False if none is available."""
        if self.tokens < 1.0:
            return False
        self.tokens -= 1.0
        return True


class RequestSubject(NamedTuple):
    """The operation, key and replicas of a request, as shown in traces and the dashboard."""

    op: str
    """`put`, `get` or `del`."""
    key: bytes
    """The key, or empty for a batch."""
    partition: int
    plan: ReplicaPlan
    """The nodes that the request was sent to."""


class _PendingRow(NamedTuple):
    """An operation answered in the current turn, whose duration is not known until the commit."""

    subject: RequestSubject
    began_s: float
    reply: PutDone | GetDone | Failed


class RecentOperations:
    """A sample of one node's operations, collected only while a client is polling for it."""

    def __init__(self) -> None:
        self._normal_budget, self._problem_budget = SampleBudget(), SampleBudget()
        self._refilled_s = 0.0
        self._last = 0
        """The number of the newest row, which clients use as a cursor. Reset only by a restart."""
        self._answered = 0
        """The number of operations answered during sampling, including those not sampled."""
        self._rows: deque[OperationRow] = deque(maxlen=ROWS_MAX)
        self._this_turn: list[_PendingRow] = []

    def begin(self, now: Instant) -> None:
        """Start sampling with full budgets."""
        self._normal_budget, self._problem_budget = SampleBudget(), SampleBudget()
        self._refilled_s = now.monotonic_s

    def rows_after(self, number: int) -> OperationsAnswer:
        """Return the rows after row `number`, oldest first.

        If `number` is higher than any row number so far, the caller obtained it before this node
        restarted, so all rows are returned.
        """
        cursor = number if number <= self._last else 0
        rows = tuple(replicas for replicas in self._rows if replicas.number > cursor)
        return OperationsAnswer(operations=rows, last=self._last, answered=self._answered)

    def on_response(
        self, subject: RequestSubject | None, began_s: float, reply: ClientReply
    ) -> None:
        """Sample an answered request if the budget allows.

        `began_s` is the request's monotonic start time. `subject` is None for a multi-key request.
        """
        if isinstance(reply, PutDone | GetDone):
            budget = self._problem_budget if reply.degraded else self._normal_budget
        elif isinstance(reply, Failed):
            budget = self._problem_budget
        else:
            return
        self._answered += 1
        if budget.take() and subject is not None:
            self._this_turn.append(_PendingRow(subject, began_s, reply))

    def end_turn(self, now: Instant) -> None:
        """Add rows for the operations of the turn that just committed, and refill the budgets."""
        for answered in self._this_turn:
            self._add_row(answered, now)
        self._this_turn.clear()
        for budget in (self._normal_budget, self._problem_budget):
            budget.refill(now.monotonic_s - self._refilled_s)
        self._refilled_s = now.monotonic_s

    def clear(self) -> None:
        """Discard the buffered rows when sampling stops."""
        self._rows.clear()

    def _add_row(self, answered: _PendingRow, now: Instant) -> None:
        subject, began_s, reply = answered
        self._last += 1
        self._rows.append(
            OperationRow(
                number=self._last,
                at_ms=now.wall_ms,
                op=subject.op,
                key=subject.key[:KEY_BYTES_MAX].decode("utf-8", "backslashreplace"),
                partition=subject.partition,
                asked=tuple(subject.plan.by_node),
                answered=tuple(acknowledging_nodes(reply)),
                hinted=dict(subject.plan.fallbacks),
                missing=tuple(subject.plan.missing),
                outcome=describe_outcome(reply),
                took_ms=round((now.monotonic_s - began_s) * 1000, 2),
            )
        )


def acknowledging_nodes(reply: PutDone | GetDone | Failed) -> tuple[str, ...]:
    """Return the nodes that had acknowledged at response time, or () for a failure."""
    if isinstance(reply, PutDone):
        return reply.acked
    return reply.replied if isinstance(reply, GetDone) else ()


def describe_outcome(reply: PutDone | GetDone | Failed) -> str:
    """Return a short label for a response, such as `ok`, `conflict` or `not found`."""
    if isinstance(reply, Failed):
        return FailureKind(reply.kind).name.lower().replace("_", " ")
    if isinstance(reply, GetDone):
        versions = decode_object(reply.content).versions if reply.content else ()
        if not versions:
            return "not found"
        if len(versions) > 1:
            return "conflict"
    return "degraded" if reply.degraded else "ok"
