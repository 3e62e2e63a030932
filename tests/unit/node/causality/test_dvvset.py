"""Properties of dotted version vector sets under any order of puts and merges."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, invariant, rule

from kvctl_node.causality.causal_context import (
    EMPTY_CONTEXT,
    CausalContext,
    fold_gaps,
    fold_version,
)
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    compute_digest,
    decode_object,
    encode_object,
    is_superseded,
    merge_objects,
    put_version,
    replace_version,
)
from tests.support.long_tests import example_count

ACTORS = ("x#1", "y#1", "z#1")


class Replicas(RuleBasedStateMachine):
    """Three replicas of one key, and clients that hold contexts from earlier responses."""

    def __init__(self) -> None:
        super().__init__()
        self.replicas: dict[str, StoredObject] = dict.fromkeys(ACTORS, EMPTY_OBJECT)
        self.contexts: list[CausalContext] = [EMPTY_CONTEXT]
        self.values = 0
        self.written: dict[tuple[str, int], bytes | None] = {}
        self.original_dot: dict[tuple[str, int], tuple[str, int]] = {}
        """For each replacement dot, the dot that it replaces."""
        self.seen_by_put: set[tuple[str, int]] = set()
        """Dots covered by the context of a put, excluding those superseded only by a replacement.
        """
        self.superseded: set[tuple[str, int]] = set()

    @rule(actor=st.sampled_from(ACTORS), choice=st.integers(0, 1000), delete=st.booleans())
    def put(self, actor: str, choice: int, delete: bool) -> None:
        seen = self.contexts[choice % len(self.contexts)]
        self.values += 1
        value = None if delete else b"%d" % self.values
        before = self.replicas[actor]
        after, new = put_version(before, value, actor=actor, seen=seen, stamp_ms=self.values)
        after.check_invariants()
        assert new in after.siblings
        dot = new.dot
        assert dot not in self.written, "a dot must identify a single value"
        self.written[dot] = value
        covered = {s.dot for s in before.siblings if self.has_seen(seen, s.dot)}
        assert {s.dot for s in after.siblings} == (
            {s.dot for s in before.siblings} - covered | {dot}
        ), "a put dominates exactly its context"
        self.superseded |= {earlier for earlier in self.written if self.has_seen(seen, earlier)}
        self.seen_by_put |= {earlier for earlier in self.written if seen.covers(*earlier)}
        self.replicas[actor] = after
        self.contexts.append(seen.with_dot(*dot, self.values))

    def has_seen(self, seen: CausalContext, dot: tuple[str, int]) -> bool:
        first = self.original_dot.get(dot)
        return seen.covers(*dot) or (first is not None and seen.covers(*first))

    @rule(actor=st.sampled_from(ACTORS), reporter=st.sampled_from(ACTORS))
    def replace(self, actor: str, reporter: str) -> None:
        """Replace a write of `actor` with one that also supersedes the versions on `reporter`."""
        before = self.replicas[actor]
        own = [s for s in before.siblings if s.actor == actor and not s.replaces]
        if not own:
            return
        write, reported = own[-1], self.replicas[reporter]
        if is_superseded(reported, write.dot):
            return
        self.values += 1
        after, replacement = replace_version(before, write.dot, reported, stamp_ms=self.values)
        after.check_invariants()
        assert replacement in after.siblings
        dot = replacement.dot
        assert dot not in self.written, "a dot must identify a single value"
        self.written[dot] = write.value
        self.original_dot[dot] = write.dot
        if write.dot in self.seen_by_put:
            self.superseded.add(dot)
        self.superseded |= {
            earlier for earlier in self.written if reported.context.covers(*earlier)
        }
        self.superseded.add(write.dot)
        self.replicas[actor] = after

    @rule(actor=st.sampled_from(ACTORS))
    def read(self, actor: str) -> None:
        self.contexts.append(self.replicas[actor].context)

    @rule(receiver=st.sampled_from(ACTORS), sender=st.sampled_from(ACTORS))
    def replicate(self, receiver: str, sender: str) -> None:
        ours, theirs = self.replicas[receiver], self.replicas[sender]
        merged = merge_objects(ours, theirs)
        assert encode_object(merged) == encode_object(merge_objects(theirs, ours))
        assert merge_objects(merged, theirs) == merged
        assert merge_objects(merged, ours) == merged
        self.replicas[receiver] = merged

    @invariant()
    def merging_is_associative(self) -> None:
        x, y, z = self.replicas.values()
        assert merge_objects(merge_objects(x, y), z) == merge_objects(x, merge_objects(y, z))

    @invariant()
    def only_unsuperseded_versions_survive_full_merge(self) -> None:
        x, y, z = self.replicas.values()
        everything = merge_objects(merge_objects(x, y), z)
        alive = {sibling.dot: sibling.value for sibling in everything.siblings}
        expected = {d: v for d, v in self.written.items() if d not in self.superseded}
        assert alive == expected
        assert alive or not self.written, "at least one write must survive"

    @invariant()
    def encoding_is_canonical(self) -> None:
        for stored in self.replicas.values():
            content = encode_object(stored)
            assert decode_object(content) == stored
            assert compute_digest(content) == compute_digest(encode_object(decode_object(content)))


Replicas.TestCase.settings = settings(
    max_examples=example_count(20, long=60), stateful_step_count=30, deadline=None
)
test_replicas_satisfy_dvvset_properties = pytest.mark.slow(Replicas.TestCase)


def put(stored, value, actor, seen):
    return put_version(stored, value, actor=actor, seen=seen, stamp_ms=0)[0]


def test_dynamo_paper_version_history_is_reconciled_by_sx():
    """This test reproduces Figure 3 of the Dynamo paper (SOSP 2007, section 4.4)."""
    d1 = put(EMPTY_OBJECT, b"D1", "sx#1", EMPTY_CONTEXT)
    assert fold_version(d1.context) == [("sx", 1)]
    d2 = put(d1, b"D2", "sx#1", d1.context)
    assert fold_version(d2.context) == [("sx", 2)]
    assert [s.value for s in d2.siblings] == [b"D2"]
    d3 = put(d2, b"D3", "sy#1", d2.context)
    d4 = put(d2, b"D4", "sz#1", d2.context)
    assert fold_version(d3.context) == [("sx", 2), ("sy", 1)]
    assert fold_version(d4.context) == [("sx", 2), ("sz", 1)]
    fork = merge_objects(d3, d4)
    assert sorted(s.value for s in fork.siblings) == [b"D3", b"D4"]
    d5 = put(fork, b"D5", "sx#1", fork.context)
    assert fold_version(d5.context) == [("sx", 3), ("sy", 1), ("sz", 1)]
    assert [s.value for s in d5.siblings] == [b"D5"]
    for old in (d1, d2, d3, d4):
        assert merge_objects(old, d5) == d5


def test_concurrent_puts_through_one_replica_create_siblings():
    base = put(EMPTY_OBJECT, b"base", "n1#1", EMPTY_CONTEXT)
    first = put(base, b"a", "n1#1", base.context)
    second = put(first, b"b", "n1#1", base.context)
    assert [s.value for s in second.siblings] == [b"a", b"b"]


def test_blind_put_context_does_not_cover_unseen_sibling():
    first, a = put_version(EMPTY_OBJECT, b"a", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=0)
    second, b = put_version(first, b"b", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=0)
    returned_context = EMPTY_CONTEXT.with_dot(*b.dot, 0)
    third = put(second, b"c", "n1#1", returned_context)
    assert [s.value for s in third.siblings] == [b"a", b"c"]
    assert not returned_context.covers(*a.dot)


@given(st.lists(st.sampled_from([0, 1]), min_size=1, max_size=20))
def test_two_clients_reusing_own_context_leave_only_their_latest_values(turns):
    stored = EMPTY_OBJECT
    contexts = [EMPTY_CONTEXT, EMPTY_CONTEXT]
    last: dict[int, bytes] = {}
    for number, client in enumerate(turns):
        value = b"%d" % number
        stored, new = put_version(
            stored, value, actor="n1#1", seen=contexts[client], stamp_ms=number
        )
        contexts[client] = contexts[client].with_dot(*new.dot, number)
        last[client] = value
    assert sorted(s.value for s in stored.siblings) == sorted(last.values())


def test_tombstone_reads_as_deleted_only_without_live_sibling():
    value = put(EMPTY_OBJECT, b"a", "n1#1", EMPTY_CONTEXT)
    deleted = put(value, None, "n1#1", value.context)
    assert deleted.deleted
    concurrent = put(value, b"b", "n2#1", value.context)
    both = merge_objects(deleted, concurrent)
    assert not both.deleted
    assert [s.value for s in both.siblings] == [None, b"b"]


def test_fold_gaps_lists_counted_but_unseen_writes() -> None:
    blind = CausalContext((), (("n1#3", 3, 0),))
    assert (fold_version(blind), fold_gaps(blind)) == ([("n1", 3)], [("n1", 1, 2)])
    later = CausalContext((("n1#1", 4, 0), ("n1#3", 1, 0)), (("n1#3", 3, 0), ("n2#0", 2, 0)))
    assert fold_version(later) == [("n1", 7), ("n2", 2)]
    assert fold_gaps(later) == [("n1", 6, 6), ("n2", 1, 1)]
