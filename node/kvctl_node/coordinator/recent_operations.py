"""The last operations that a node has coordinated: what the dashboard shows as they happen.

The list is a sample of bounded size. It has all operations of a short burst, but only a few per
second under constant load. Operations that failed or were degraded have a budget of their own, so
that the many good ones do not crowd them out. Operations on ranges of keys are not in it.
"""

from __future__ import annotations

from collections import deque
from typing import NamedTuple

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.coordinator.replica_plan import Slots
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Instant
from kvctl_node.protocol.admin_messages import OperationRow, OperationsAnswer
from kvctl_node.protocol.client_messages import ClientReply, Failed, GetDone, PutDone

KEPT_MAX = 64
"""Rows kept for the next question."""
BURST_MAX = 32
"""Operations that are kept in a row before the rate counts; as many again that went wrong."""
SAMPLES_PER_S = 8
KEY_BYTES_MAX = 128
"""Longer keys are cut."""


class Budget:
    """How many operations may still be kept: a bucket that fills with time, up to a burst."""

    def __init__(self) -> None:
        self.left = float(BURST_MAX)

    def refill(self, elapsed_s: float) -> None:
        """Add what the bucket gains in this time."""
        self.left = min(float(BURST_MAX), self.left + elapsed_s * SAMPLES_PER_S)

    def take(self) -> bool:
        """Use up one, if there is one."""
        if self.left < 1.0:
            return False
        self.left -= 1.0
        return True


class Subject(NamedTuple):
    """What a request is about, for people who watch."""

    op: str
    """`put`, `get` or `del`."""
    key: bytes
    """Empty for several that share their way."""
    partition: int
    slots: Slots
    """Who was asked."""


class _Answered(NamedTuple):
    """An operation answered in this turn, which has not been given its time yet."""

    subject: Subject
    began_s: float
    reply: PutDone | GetDone | Failed


class OperationList:
    """A sample of the operations of one node, for as long as somebody looks at it."""

    def __init__(self) -> None:
        self._usual, self._unusual = Budget(), Budget()
        self._refilled_s = 0.0
        self._last = 0
        """The number of the newest row; counts on while the node lives, so that a watcher can say
        what it knows."""
        self._answered = 0
        """Operations answered while watched, kept or not."""
        self._rows: deque[OperationRow] = deque(maxlen=KEPT_MAX)
        self._this_turn: list[_Answered] = []

    def begin(self, now: Instant) -> None:
        """Somebody looks at the list from now on."""
        self._usual, self._unusual = Budget(), Budget()
        self._refilled_s = now.monotonic_s

    def rows_after(self, number: int) -> OperationsAnswer:
        """The rows after a number, oldest first.

        A number this node has not reached yet is one of an earlier life: all rows are told.
        """
        known = number if number <= self._last else 0
        rows = tuple(row for row in self._rows if row.number > known)
        return OperationsAnswer(operations=rows, last=self._last, answered=self._answered)

    def on_answer(self, subject: Subject | None, began_s: float, reply: ClientReply) -> None:
        """A request was answered, which began at that monotonic time; keep it if there is room for
        more. `subject` is None if it is about many keys."""
        if isinstance(reply, PutDone | GetDone):
            budget = self._unusual if reply.degraded else self._usual
        elif isinstance(reply, Failed):
            budget = self._unusual
        else:
            return
        self._answered += 1
        if budget.take() and subject is not None:
            self._this_turn.append(_Answered(subject, began_s, reply))

    def end_turn(self, now: Instant) -> None:
        """What was answered in this turn is durable, and done."""
        for answered in self._this_turn:
            self._keep(answered, now)
        self._this_turn.clear()
        for budget in (self._usual, self._unusual):
            budget.refill(now.monotonic_s - self._refilled_s)
        self._refilled_s = now.monotonic_s

    def clear(self) -> None:
        """Nobody looks any more."""
        self._rows.clear()

    def _keep(self, answered: _Answered, now: Instant) -> None:
        subject, began_s, reply = answered
        self._last += 1
        self._rows.append(
            OperationRow(
                number=self._last,
                at_ms=now.wall_ms,
                op=subject.op,
                key=subject.key[:KEY_BYTES_MAX].decode("utf-8", "backslashreplace"),
                partition=subject.partition,
                asked=tuple(subject.slots.by_node),
                answered=tuple(answered_by(reply)),
                hinted=dict(subject.slots.stand_ins),
                missing=tuple(subject.slots.missing),
                outcome=outcome_of(reply),
                took_ms=round((now.monotonic_s - began_s) * 1000, 2),
            )
        )


def answered_by(reply: PutDone | GetDone | Failed) -> tuple[str, ...]:
    """Who had answered in favour by then; a failure does not say."""
    if isinstance(reply, PutDone):
        return reply.acked
    return reply.replied if isinstance(reply, GetDone) else ()


def outcome_of(reply: PutDone | GetDone | Failed) -> str:
    """An answer in one word, for people."""
    if isinstance(reply, Failed):
        return FailureKind(reply.kind).name.lower().replace("_", " ")
    if isinstance(reply, GetDone):
        versions = decode_object(reply.content).versions if reply.content else ()
        if not versions:
            return "not found"
        if len(versions) > 1:
            return "conflict"
    return "degraded" if reply.degraded else "ok"
