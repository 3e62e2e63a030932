"""Property tests that compare counters and sets with their definitions, and limit tests."""

from functools import reduce

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.causality import crdt
from kvctl_node.causality.crdt import INTEGER_MAX, Updater, elements_of, total_of
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    decode_object,
    encode_object,
    merge_objects,
    put_version,
)
from kvctl_node.causality.expiry import hide_expired
from kvctl_node.errors import InvalidRequestError, TooLargeError, WrongTypeError

REPLICAS = st.integers(0, 2)


def update(stored, actor="a#1", now_ms=1, expires_ms=None):
    return Updater(stored, actor, now_ms, expires_ms)


def add(stored, *elements, actor="a#1"):
    return update(stored, actor).add(elements, bytes_max=10).stored


def steps(operations):
    """Return a strategy for (replica, step) pairs. An integer step merges from that replica."""
    return st.lists(st.tuples(REPLICAS, st.one_of(REPLICAS, operations)), max_size=40)


@given(steps(st.tuples(st.integers(-1000, 1000))))
def test_counter_is_the_sum_of_the_increments_that_a_replica_has_seen(schedule):
    objects, seen = [EMPTY_OBJECT] * 3, [frozenset()] * 3
    for number, (replica, step) in enumerate(schedule):
        if isinstance(step, int):
            objects[replica] = merge_objects(objects[replica], objects[step])
            seen[replica] |= seen[step]
        else:
            updated = update(objects[replica], f"n{replica}#1").increment(*step)
            objects[replica] = decode_object(encode_object(updated.stored))
            seen[replica] |= {(number, *step)}
            assert updated.result == sum(by for _, by in seen[replica])
        assert total_of(objects[replica].siblings) == sum(by for _, by in seen[replica])
        assert len(objects[replica].siblings) <= 3
        assert len(objects[replica].versions) <= 1


@given(steps(st.tuples(st.booleans(), st.lists(st.sampled_from([b"", b"x", b"y"]), min_size=1))))
def test_set_holds_the_adds_that_no_remove_has_observed(schedule):
    objects, adds, removed = [EMPTY_OBJECT] * 3, [frozenset()] * 3, [frozenset()] * 3

    def members(replica):
        return {element for _, element in adds[replica] - removed[replica]}

    for number, (replica, step) in enumerate(schedule):
        if isinstance(step, int):
            objects[replica] = merge_objects(objects[replica], objects[step])
            adds[replica] |= adds[step]
            removed[replica] |= removed[step]
        else:
            (is_add, elements), before = step, members(replica)
            updater = update(objects[replica], f"n{replica}#1")
            if is_add:
                updated = updater.add(elements, bytes_max=10)
                adds[replica] |= {(number, element) for element in elements}
            else:
                updated = updater.remove(elements)
                removed[replica] |= {item for item in adds[replica] if item[1] in elements}
            objects[replica] = updated.stored
            assert updated.result == len(before ^ members(replica))
        assert elements_of(objects[replica].siblings) == members(replica)
        assert len(objects[replica].versions) == bool(members(replica))
    merged = reduce(merge_objects, objects)
    assert merged == reduce(merge_objects, reversed(objects))
    if merged != EMPTY_OBJECT:
        merged.check_invariants()


def test_different_types_conflict_but_a_concurrent_delete_does_not():
    counter = update(EMPTY_OBJECT).increment(1).stored

    def concurrent(value):
        seen = EMPTY_OBJECT.context
        return merge_objects(
            counter, put_version(EMPTY_OBJECT, value, actor="b#1", seen=seen, stamp_ms=1)[0]
        )

    assert len(concurrent(None).versions) == 1
    assert update(concurrent(None)).increment(1).result == 2
    for conflict in (
        concurrent(b"5"),
        merge_objects(counter, add(EMPTY_OBJECT, b"x", actor="b#1")),
    ):
        assert len(conflict.versions) == 2
        with pytest.raises(WrongTypeError):
            update(conflict).increment(1)
        with pytest.raises(WrongTypeError):
            update(conflict).remove([b"x"])


def test_expiry_is_set_at_creation_and_inherited():
    created = update(EMPTY_OBJECT, expires_ms=100).increment(5).stored
    later = update(created, "b#1", now_ms=99, expires_ms=500).increment(1).stored
    assert [sibling.expires_ms for sibling in later.siblings] == [100, 100]
    assert not decode_object(hide_expired(encode_object(later), 100)).siblings
    recreated = update(later, now_ms=100).increment(1)
    assert (recreated.result, recreated.stored.siblings) == (1, (recreated.write,))
    assert recreated.write.expires_ms is None


def test_permanent_subtotal_stays_permanent_next_to_an_expiring_one():
    permanent = update(EMPTY_OBJECT, "a#1").increment(5).stored
    expiring = update(EMPTY_OBJECT, "b#1", expires_ms=100).increment(20).stored
    updated = update(merge_objects(permanent, expiring), "a#1").increment(1).stored
    assert total_of(decode_object(hide_expired(encode_object(updated), 100)).siblings) == 6


def test_counter_that_merged_past_the_limit_can_only_move_back():
    full = [update(EMPTY_OBJECT, actor).increment(INTEGER_MAX).stored for actor in ("a#1", "b#1")]
    for stored in (full[0], merge_objects(*full)):
        with pytest.raises(InvalidRequestError):
            update(stored).increment(1)
    assert update(merge_objects(*full)).increment(-1).result == 2 * INTEGER_MAX - 1


def test_set_that_merged_past_the_limit_can_only_shrink(monkeypatch):
    monkeypatch.setattr(crdt, "ELEMENTS_MAX", 2)
    merged = merge_objects(add(EMPTY_OBJECT, b"a", b"b"), add(EMPTY_OBJECT, b"c", actor="b#1"))
    for stored, element in ((merged, b"d"), (EMPTY_OBJECT, b"x" * 11)):
        with pytest.raises(TooLargeError):
            add(stored, element)
    assert update(add(merged, b"a")).remove([b"c"]).result == 1


def test_counter_is_split_by_the_expiry_of_its_subtotals():
    parts = [
        update(EMPTY_OBJECT, actor, expires_ms=expires_ms).increment(by).stored
        for actor, expires_ms, by in [
            ("a#1", None, 1),
            ("b#1", 20, -2),
            ("c#1", 10, 4),
            ("d#1", 10, 4),
        ]
    ]
    groups = crdt.split_by_expiry(reduce(merge_objects, parts).siblings)
    assert groups == [(10, 8, set()), (20, -2, set()), (None, 1, set())]


def test_element_expires_with_its_longest_lived_addition():
    parts = [
        update(EMPTY_OBJECT, actor, expires_ms=expires_ms).add(elements, bytes_max=10).stored
        for actor, expires_ms, elements in [
            ("a#1", 10, [b"x"]),
            ("b#1", 20, [b"x", b"y"]),
            ("c#1", None, [b"y"]),
        ]
    ]
    groups = crdt.split_by_expiry(reduce(merge_objects, parts).siblings)
    assert groups == [(20, 0, {b"x"}), (None, 0, {b"y"})]
