"""Tests that a retried request acts as one write: superseding any of its dots supersedes all."""

from typing import NamedTuple

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext, Dot
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    compute_basis,
    drop_superseded_attempts,
    encode_object,
    is_superseded,
    merge_objects,
    put_version,
    replace_version,
)
from kvctl_node.causality.idempotency import (
    EMPTY_IDEMPOTENCY_LOG,
    IdempotencyLog,
    IdempotencyRecord,
)
from tests.support.long_tests import example_count

NODES = ("x#1", "y#1", "z#1")
NO_LIMIT = 10_000


class ReplicaRecord(NamedTuple):
    """A replica's record of a key: the object and its idempotency log."""

    stored: StoredObject = EMPTY_OBJECT
    recent: IdempotencyLog = EMPTY_IDEMPOTENCY_LOG

    def merge(self, other: ReplicaRecord) -> ReplicaRecord:
        recent = self.recent.union(other.recent, entries_max=NO_LIMIT)
        return ReplicaRecord(merge_objects(self.stored, other.stored, recent.applied), recent)

    def with_write(self, stored: StoredObject, applied: IdempotencyRecord) -> ReplicaRecord:
        recent = self.recent.with_request(applied, entries_max=NO_LIMIT, retry_window_ms=1)
        return ReplicaRecord(stored, recent)


class Request(NamedTuple):
    sequence: int
    given: CausalContext | None
    """The client's context, or None for an overwrite, which supersedes the replica's versions."""


class Minted(NamedTuple):
    """A minted dot, with the fields that determine which other attempts it supersedes."""

    dot: Dot
    request: Request
    attempt: int
    basis: int


def put(
    record: ReplicaRecord, node: str, request: Request, attempt: int, stamp_ms: int
) -> tuple[ReplicaRecord, Minted, CausalContext]:
    """Apply a put as `Replica.mint` does.

    Return the new record, the minted dot and the context that the put superseded.
    """
    seen = record.stored.context if request.given is None else request.given
    stored, write = put_version(
        record.stored,
        b"%d" % request.sequence,
        actor=node,
        seen=seen,
        stamp_ms=stamp_ms,
        request=(1, request.sequence),
        attempt=attempt,
    )
    stored = drop_superseded_attempts(stored, record.recent.applied)
    minted = Minted(write.dot, request, attempt, compute_basis(seen))
    applied = IdempotencyRecord(stamp_ms, 1, request.sequence, *write.dot, attempt, minted.basis)
    return record.with_write(stored, applied), minted, seen


class RetryingClients(RuleBasedStateMachine):
    """Three replicas of one key, and clients whose retries reach different replicas."""

    def __init__(self) -> None:
        super().__init__()
        self.records: dict[str, ReplicaRecord] = dict.fromkeys(NODES, ReplicaRecord())
        self.contexts: list[CausalContext] = [EMPTY_CONTEXT]
        self.requests: list[Request] = []
        self.attempts: list[int] = []
        self.minted: list[Minted] = []
        self.superseded_by: dict[Dot, set[Dot]] = {}
        """For each dot, the dots of the puts that superseded it."""
        self.replacement_dots: set[Dot] = set()
        self.now_ms = 0

    def mint(self, node: str, request: Request, attempt: int) -> None:
        self.now_ms += 1
        record, minted, seen = put(self.records[node], node, request, attempt, self.now_ms)
        record.stored.check_invariants()
        self.records[node] = record
        for earlier in self.minted:
            if seen.covers(*earlier.dot):
                self.superseded_by.setdefault(earlier.dot, set()).add(minted.dot)
        self.minted.append(minted)
        self.contexts.append(seen.with_dot(*minted.dot, self.now_ms))

    @rule(node=st.sampled_from(NODES), choice=st.integers(-1, 1000))
    def send(self, node: str, choice: int) -> None:
        given = None if choice < 0 else self.contexts[choice % len(self.contexts)]
        request = Request(len(self.requests) + 1, given)
        self.requests.append(request)
        self.attempts.append(0)
        self.mint(node, request, 0)

    @rule(node=st.sampled_from(NODES), choice=st.integers(0, 1000))
    def retry(self, node: str, choice: int) -> None:
        """Retry a request on a replica that has no idempotency record for it."""
        if not self.requests:
            return
        index = choice % len(self.requests)
        request = self.requests[index]
        if self.attempts[index] == 0 and not self.records[node].recent.find(1, request.sequence):
            self.attempts[index] += 1
            self.mint(node, request, self.attempts[index])

    @rule(node=st.sampled_from(NODES), reporter=st.sampled_from(NODES))
    def replace(self, node: str, reporter: str) -> None:
        """Replace a write of `node` with one that also supersedes the versions on `reporter`."""
        record, (reported, recent) = self.records[node], self.records[reporter]
        overwrites = {version.dot for version in self.minted if version.request.given is None}
        own = [
            version
            for version in record.stored.siblings
            if version.actor == node and not version.replaces and version.dot in overwrites
        ]
        if not own or is_superseded(reported, own[-1].dot):
            return
        if recent.find_other_dot(*own[-1].request, own[-1].dot):
            return  # The coordinator rolls back such a write instead.
        self.now_ms += 1
        stored, write = replace_version(record.stored, own[-1].dot, reported, stamp_ms=self.now_ms)
        stored.check_invariants()
        dot = write.dot
        applied = IdempotencyRecord(self.now_ms, *write.request, *dot, write.attempt, write.basis)
        self.records[node] = record.with_write(stored, applied)
        original = next(version for version in self.minted if version.dot == own[-1].dot)
        superseding_dots = self.superseded_by.get(original.dot, set())
        for version in self.minted:
            if reported.context.covers(*version.dot) and version.dot != original.dot:
                self.superseded_by.setdefault(version.dot, set()).add(dot)
        self.superseded_by[dot] = set(superseding_dots)
        self.superseded_by.setdefault(original.dot, set()).add(dot)
        self.replacement_dots.add(dot)
        self.minted.append(Minted(dot, original.request, write.attempt, write.basis))

    @rule(node=st.sampled_from(NODES))
    def read(self, node: str) -> None:
        self.contexts.append(self.records[node].stored.context)

    @rule(receiver=st.sampled_from(NODES), sender=st.sampled_from(NODES))
    def replicate(self, receiver: str, sender: str) -> None:
        ours, theirs = self.records[receiver], self.records[sender]
        merged = ours.merge(theirs)
        assert encode_object(merged.stored) == encode_object(theirs.merge(ours).stored)
        assert merged.merge(theirs) == merged
        assert merged.merge(ours) == merged
        self.records[receiver] = merged

    @invariant()
    def merging_is_associative(self) -> None:
        x, y, z = self.records.values()
        assert x.merge(y).merge(z) == x.merge(y.merge(z))

    @invariant()
    def no_write_is_lost(self) -> None:
        """Check that every write is live or transitively superseded by a live write."""
        x, y, z = self.records.values()
        alive = {version.dot for version in x.merge(y).merge(z).stored.siblings}
        by_request: dict[int, set[Dot]] = {}
        for version in self.minted:
            by_request.setdefault(version.request.sequence, set()).add(version.dot)
        reached = {version.request.sequence for version in self.minted if version.dot in alive}
        superseding_requests = {
            version.dot: {
                other.request.sequence
                for other in self.minted
                if other.dot in self.superseded_by.get(version.dot, ())
            }
            for version in self.minted
        }
        for _ in self.requests:
            for sequence, dots in by_request.items():
                if any(superseding_requests[dot] & reached for dot in dots):
                    reached.add(sequence)
        assert reached == set(by_request)

    @invariant()
    def attempts_are_superseded_together(self) -> None:
        x, y, z = self.records.values()
        everything = x.merge(y).merge(z).stored
        alive = {version.dot for version in everything.siblings}
        superseded = [version for version in self.minted if is_superseded(everything, version.dot)]
        replaced = {Dot(version.actor, version.replaces) for version in everything.siblings}
        for version in self.minted:
            for other in superseded:
                is_same_write = version.request is other.request and other.dot not in replaced
                if is_same_write and version.dot in alive - self.replacement_dots:
                    assert version.attempt >= other.attempt
                    assert version.basis not in (0, other.basis)


RetryingClients.TestCase.settings = settings(
    max_examples=example_count(40, long=150), stateful_step_count=25, deadline=None
)
test_retried_request_acts_as_one_write = pytest.mark.slow(RetryingClients.TestCase)


@pytest.mark.parametrize("existed", [False, True])
@pytest.mark.parametrize("ended", [0, 1])
def test_superseded_retry_is_not_resurrected(existed: bool, ended: int) -> None:
    """The first attempt reaches only replica x, and the retry reaches only replica y.

    A delete then supersedes one of the two attempts.
    """
    shared = ReplicaRecord()
    if existed:
        shared, _, _ = put(shared, "z#1", Request(1, None), 0, 1)
    old = Request(2, None)
    records = [put(shared, node, old, attempt, 2)[0] for attempt, node in enumerate(("x#1", "y#1"))]
    delete = Request(3, None)
    records[ended], _, _ = put(records[ended], "z#1", delete, 0, 3)
    both = records[0].merge(records[1]).stored
    assert [sibling.sequence for sibling in both.siblings] == [3]


def test_mutually_superseding_requests_leave_a_survivor() -> None:
    first, second, blind = Request(1, None), Request(2, None), Request(3, EMPTY_CONTEXT)
    x, _, _ = put(ReplicaRecord(), "x#1", first, 0, 1)
    x, _, _ = put(x, "x#1", second, 0, 2)
    y, _, _ = put(ReplicaRecord(), "y#1", second, 1, 3)
    y, _, _ = put(y, "y#1", first, 1, 4)
    z, _, _ = put(ReplicaRecord(), "z#1", blind, 0, 5)
    merged = x.merge(y).merge(z).stored
    assert [sibling.sequence for sibling in merged.siblings] in ([1, 3], [2, 3])


def test_put_that_saw_one_attempt_supersedes_the_other() -> None:
    old = Request(1, EMPTY_CONTEXT)
    x, sibling, _ = put(ReplicaRecord(), "x#1", old, 0, 1)
    y, _, _ = put(ReplicaRecord(), "y#1", old, 1, 1)
    both = x.merge(y)
    assert len(both.stored.siblings) == 2
    seen = EMPTY_CONTEXT.with_dot(*sibling.dot, 1)
    after, _, _ = put(both, "x#1", Request(2, seen), 0, 2)
    assert [sibling.sequence for sibling in after.stored.siblings] == [2]
