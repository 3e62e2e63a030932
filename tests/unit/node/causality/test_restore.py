"""Tests that a restored key looks the same to clients but has new internal dots."""

from contextlib import nullcontext
from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.client.results import GetResult
from kvctl.transfer.formats.jsonl import parse_backup_line, to_backup_object
from kvctl_node.causality.backup_restore import (
    CLOCK_MAX,
    COUNT_MAX,
    BackupObject,
    encode_backup_object,
    merge_restored,
    restore_object,
)
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    StoredObject,
    ValueType,
    encode_object,
    merge_objects,
    put_version,
)
from kvctl_node.causality.pruning import prune_context
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import InvalidRequestError

LIMITS = LimitsConfig(value_bytes_max=100, siblings_max=4)
ACTORS = ("n1#1", "n1#2", "n1#10", "n2#1", "n10#3")
"""Actors whose string order differs from their numeric order."""
OPERATIONS = st.lists(
    st.tuples(
        st.sampled_from(ACTORS), st.sampled_from(("blind", "overwrite", "merge")), st.booleans()
    ),
    min_size=1,
    max_size=14,
)


def apply_operations(operations: list[tuple[str, str, bool]], start: StoredObject) -> StoredObject:
    """Apply each operation on its actor's replica and return the merge of all replicas."""
    replicas = dict.fromkeys(ACTORS, start)
    for number, (actor, kind, deletes) in enumerate(operations):
        local = replicas[actor]
        if kind == "merge":
            for other in ACTORS:
                local = merge_objects(local, replicas[other])
            replicas[actor] = local
        else:
            seen = local.context if kind == "overwrite" else EMPTY_CONTEXT
            value = None if deletes else b"%d" % number
            replicas[actor] = put_version(local, value, actor=actor, seen=seen, stamp_ms=number)[0]
    merged = start
    for stored in replicas.values():
        merged = merge_objects(merged, stored)
    return merged


def client_view(stored: StoredObject) -> GetResult:
    return GetResult(b"k", encode_object(stored), cluster_id="c")


def restore_backup(
    backup: BackupObject, *, seen: CausalContext = EMPTY_CONTEXT, sequence: int = 1, **limits: int
) -> StoredObject:
    return restore_object(
        encode_backup_object(backup),
        seen,
        request=(7, sequence),
        stamp_ms=9,
        limits=msgspec.structs.replace(LIMITS, siblings_max=99, **limits),
    )


@given(OPERATIONS, st.booleans(), OPERATIONS)
def test_restore_preserves_client_visible_siblings(orders, truncates, later):
    source = apply_operations(orders, EMPTY_OBJECT)
    if truncates:
        source, _ = prune_context(source, own_actor="n1#1", entries_max=2, obsolete=source.context)
    before = client_view(source)
    if not before.found:
        return
    line = msgspec.json.encode(
        {"key": "k", "siblings": [sibling.to_json() for sibling in before.siblings]}
    )
    key, backup = parse_backup_line(line)
    assert (key, backup) == ("k", to_backup_object(before))
    result = restore_backup(backup)
    result.check_invariants()
    after = client_view(result)
    assert after.siblings == before.siblings

    # A restored key can be written to, backed up and restored again like any other.
    source = apply_operations(later, result)
    before = client_view(source)
    dots = [sibling.dot for sibling in before.siblings]
    assert len(set(dots)) == len(dots)
    if before.found:
        assert client_view(restore_backup(to_backup_object(before))).siblings == before.siblings


@given(OPERATIONS, OPERATIONS)
def test_restore_supersedes_only_seen_versions(orders, more):
    backup = BackupObject({"n1": 3, "n2": 1}, (("n1", 2, b"old"), ("n2", 1, b"other")))
    existing = apply_operations(orders, EMPTY_OBJECT)
    result = restore_backup(backup, seen=existing.context)
    values = {sibling.value for sibling in result.siblings}
    assert (
        {sibling.value for sibling in merge_objects(existing, result).siblings}
        == values
        == {b"old", b"other"}
    )

    later = apply_operations(more, existing)
    unseen = {
        sibling.value for sibling in later.siblings if not existing.context.covers(*sibling.dot)
    }
    merged = merge_objects(later, result)
    assert {sibling.value for sibling in merged.siblings} == values | unseen
    assert merge_objects(merged, result) == merged, "a retry changes nothing"
    again = restore_backup(backup, seen=merged.context, sequence=2)
    assert {sibling.value for sibling in merge_objects(merged, again).siblings} == values


@given(OPERATIONS)
def test_later_writes_do_not_collide_with_restored_dots(orders):
    result = restore_backup(BackupObject({"n1": 9, "n2": 1}, (("n1", 9, b"old"),)))
    clock_before = dict(client_view(result).siblings[0].version)
    later = apply_operations(orders, result)
    later.check_invariants()
    alive = {sibling.value for sibling in later.siblings}
    overwritten = any(kind == "overwrite" for _, kind, _ in orders)
    assert (b"old" in alive) == (not overwritten)
    clock = dict(client_view(later).siblings[0].version) if alive != {None} else None
    if clock is not None:
        assert all(clock[node] >= count for node, count in clock_before.items())


def test_concurrent_restores_create_distinct_dots():
    backup = BackupObject({"n1": 3, "n2": 1}, (("n1", 2, b"old"), ("n2", 1, b"other")))
    both = merge_objects(restore_backup(backup), restore_backup(backup, sequence=2))
    assert len({sibling.dot for sibling in client_view(both).siblings}) == 4


SIBLING = ("n1", 1, b"v")


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (None, "truncated"),
        (b"\x00", "Expected"),
        ([{"n1": 1}, []], "no live value"),
        ([{"n1": 1}, [["n1", 1, None]]], "no live value"),
        ([{"n1": 1}, [["n1", 2, b"v"]]], "does not cover"),
        ([{"n1": 1}, [["n2", 1, b"v"]]], "does not cover"),
        ([{"n1": 1}, [SIBLING, SIBLING]], "the same dot"),
        ([{"n1": 0}, [SIBLING]], "Expected"),
        ([{"n1": COUNT_MAX + 1}, [SIBLING]], "Expected"),
        ([{"n1#1": 1}, [["n1#1", 1, b"v"]]], "Expected"),
        ([{"n1": 99}, [["n1", number, b"v"] for number in range(1, 34)]], "33 siblings"),
        ([{"n1": 1}, [["n1", 1, b"v" * 101]]], "100 bytes"),
        ([{f"n{number}": 1 for number in range(CLOCK_MAX + 1)}, [SIBLING]], "1025 entries"),
        ([{"n1": 1}, [SIBLING], [5]], "requires an expiring put"),
        ([{"n1": 1}, [SIBLING], [5, 5]], "2 expiry times"),
        ([{"n1": 1}, [SIBLING], [], [1]], "not an integer"),
    ],
)
def test_invalid_backup_object_is_rejected(content: Any, reason: str) -> None:
    encoded = msgspec.msgpack.encode(content) if isinstance(content, list) else content
    with pytest.raises(InvalidRequestError, match=reason):
        restore_object(encoded, EMPTY_CONTEXT, request=(7, 1), stamp_ms=9, limits=LIMITS)


def test_backup_at_every_limit_is_restored_in_canonical_form(monkeypatch) -> None:
    monkeypatch.setattr("kvctl_node.causality.backup_restore.TYPED_SIBLINGS_MAX", 2)
    values = [b"element", b"other", None, *[b"v" * 100] * 98]
    backup = BackupObject(
        {f"n{number}": 200 for number in range(CLOCK_MAX)},
        tuple(("n1", 200 - index, value) for index, value in enumerate(values)),
        types=(ValueType.SET,) * 2 + (ValueType.VALUE,) * 99,
    )
    restored = restore_backup(backup)
    assert [(s.value, s.basis) for s in restored.siblings] == [(v, 0) for v in reversed(values)]


@pytest.mark.parametrize("excess", [0, 1])
def test_restore_accepts_eight_times_the_sibling_limit_besides_set_elements(excess: int) -> None:
    types = (ValueType.SET,) + (ValueType.VALUE,) * (8 * 99 + excess)
    siblings = tuple(("n1", counter, b"v") for counter in range(1, len(types) + 1))
    with pytest.raises(InvalidRequestError, match="siblings") if excess else nullcontext():
        restored = restore_backup(BackupObject({"n1": len(types)}, siblings, types=types))
        assert len(restored.siblings) == len(types)


def test_types_and_expiry_are_restored() -> None:
    backup = BackupObject({"n1": 1}, (("n1", 1, b"-3"),), (5,), (ValueType.COUNTER,))
    encoded = encode_backup_object(backup)
    restored = restore_object(
        encoded, EMPTY_CONTEXT, request=(7, 1), stamp_ms=9, limits=LIMITS, allow_expiry=True
    )
    assert [(s.value, s.type, s.expires_ms) for s in restored.siblings] == [(b"-3", 1, 5)]


@given(OPERATIONS, st.none() | OPERATIONS, st.booleans(), st.none() | OPERATIONS)
def test_the_shortcut_equals_a_merge(before_read, after_read, is_retry, after_attempt):
    stored = apply_operations(before_read, EMPTY_OBJECT)
    restored = restore_backup(BackupObject({"n1": 2}, (("n1", 2, b"v"),)), seen=stored.context)
    stored = apply_operations(after_read or [], stored)
    if is_retry:
        stored = apply_operations(after_attempt or [], merge_objects(stored, restored))
    assert merge_restored(stored, restored) == merge_objects(stored, restored)


def test_the_shortcut_revives_no_version_that_the_record_has_superseded():
    restored = restore_backup(BackupObject({"n1": 2}, (("n1", 1, b"a"), ("n1", 2, b"b"))))
    stored = StoredObject(restored.context, restored.siblings[1:])
    assert merge_restored(stored, restored) == stored
