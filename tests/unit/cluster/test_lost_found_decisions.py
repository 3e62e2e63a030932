"""The decisions of `kvctl recover`, on seeded histories of one key."""

import itertools
import random
from pathlib import Path
from typing import NamedTuple

import pytest
from msgspec.structs import replace

from kvctl.cluster.lost_found import decisions, merging
from kvctl.cluster.lost_found.decisions import RULES, Content, Evidence, Facts, Relation, observe
from kvctl.cluster.lost_found.merging import Saved
from kvctl.cluster.lost_found.replacement import replacement
from kvctl.cluster.lost_found.saved_copies import Copy
from kvctl.transfer.formats.reader_types import with_new_dots
from kvctl_node.causality.backup_restore import encode_backup_object, restore_object
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.crdt import Updater, elements_of, total_of
from kvctl_node.causality.dvvset import EMPTY_OBJECT, StoredObject, merge_objects, put_version
from kvctl_node.causality.register import Proposal
from kvctl_node.config import LimitsConfig
from kvctl_node.storage.lost_found import SPLIT_REASON, Check, Entry, Note

KINDS = ("value", "counter", "set")
NOW_MS = 10**6
_times_ms = itertools.count(1)


def copy_of(stored: StoredObject, *, lost_ms: int = NOW_MS, **fields: bool) -> Copy:
    return Copy(0, b"k", stored, Entry(Path("entry"), Note("n1", "", True, lost_ms)), **fields)


def combine(copies: list[Copy]) -> Saved:
    return merging.combine(copies, NOW_MS)[0]


def decide(saved: Saved, current: StoredObject, reaped_ms: int) -> str | None:
    return decisions.decide(observe(saved, current, Evidence(reaped_ms, 0, {}))).outcome


def write(stored: StoredObject, kind: str, actor: str, rng: random.Random) -> StoredObject:
    at_ms = next(_times_ms)
    updater = Updater(stored, actor, at_ms, None)
    if kind == "value" or rng.random() < 0.1:
        value = None if kind != "value" or rng.random() < 0.2 else b"%d" % at_ms
        seen = EMPTY_CONTEXT if value and rng.random() < 0.2 else stored.context
        return put_version(stored, value, actor=actor, seen=seen, stamp_ms=at_ms)[0]
    if kind == "counter":
        return updater.increment(rng.randint(1, 9)).stored
    if elements_of(stored.siblings) and rng.random() < 0.3:
        return updater.remove([min(elements_of(stored.siblings))]).stored
    return updater.add([b"%d" % at_ms], bytes_max=9999).stored


def history(kind: str, rng: random.Random, stored=EMPTY_OBJECT, epoch=1) -> list[StoredObject]:
    states = [stored]
    for _ in range(rng.randint(2, 8)):
        states.append(write(states[-1], kind, f"n{rng.randint(1, 3)}#{epoch}", rng))
    return states[1:]


def visible(stored: StoredObject) -> tuple[object, ...]:
    values = sorted(part.value for part in stored.siblings if part.value and not part.type)
    return values, total_of(stored.siblings), elements_of(stored.siblings)


def recover(copies: list[Copy], read: StoredObject, held: StoredObject | None = None):
    """Return what a replica holds after a recovery that has read `read` from the cluster."""
    saved, held, at_ms = combine(copies), held or read, next(_times_ms)
    if decide(saved, read, 0) != "missing":
        return held
    record, context = replacement(saved, read)
    if all(value is None for value in record.versions):
        return put_version(held, None, actor="n1#9", seen=context, stamp_ms=at_ms)[0]
    content, limits = encode_backup_object(with_new_dots(record)), LimitsConfig()
    written = restore_object(content, context, request=(1, at_ms), stamp_ms=at_ms, limits=limits)
    return merge_objects(held, written)


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize("kind", KINDS)
def test_the_newest_copy_is_restored_once_in_any_order(kind: str) -> None:
    for seed in range(100):
        rng = random.Random(seed)
        states = history(kind, rng)
        copies = [copy_of(state) for state in (states[-1], *rng.choices(states, k=2))]
        current = rng.choice([EMPTY_OBJECT, *states])
        for order in itertools.permutations(copies):
            recovered = recover(list(order), current)
            assert visible(recovered) == visible(states[-1]), seed
        for later in (recovered, *history(kind, rng, recovered, epoch=2)):
            assert recover(copies, later) == later, seed


@pytest.mark.parametrize("kind", KINDS)
def test_a_write_after_the_loss_is_never_replaced(kind: str) -> None:
    for seed in range(100):
        rng = random.Random(seed)
        states = history(kind, rng)
        epoch = rng.choice([1, 2])  # A restored home reuses its dots.
        for later in history(kind, rng, rng.choice([EMPTY_OBJECT, *states]), epoch):
            assert recover([copy_of(state) for state in states], later) == later, seed


@pytest.mark.parametrize("kind", KINDS)
def test_a_write_between_the_read_and_the_recovery_survives(kind: str) -> None:
    for seed in range(200):
        rng = random.Random(seed)
        states = history(kind, rng)
        read = rng.choice([EMPTY_OBJECT, *states])
        concurrent = write(read, kind, "n4#1", rng)
        if not concurrent.deleted:
            recovered = recover([copy_of(states[-1])], read, concurrent)
            assert visible(recovered) == visible(merge_objects(states[-1], concurrent)), seed


def test_a_concurrent_increment_does_not_count_its_subtotal_twice() -> None:
    read = Updater(EMPTY_OBJECT, "n1#1", 1, None).increment(5).stored
    saved = Updater(read, "n2#1", 2, None).increment(5).stored
    concurrent = Updater(read, "n1#1", 3, None).increment(1).stored
    assert total_of(recover([copy_of(saved)], read, concurrent).siblings) == 11


@pytest.mark.parametrize("kind", KINDS)
def test_a_second_loss_restores_the_newest_state_or_nothing(kind: str) -> None:
    for seed in range(100):
        rng = random.Random(seed)
        states = history(kind, rng)
        first, kept = copy_of(states[-1]), rng.choice([EMPTY_OBJECT, *states])
        newest = history(kind, rng, recover([first], kept), epoch=2)[-1]
        if kept == EMPTY_OBJECT and first.stored.deleted:
            continue  # Nothing was written, so the old tombstone is concurrent.
        recovered = recover([first, copy_of(newest)], EMPTY_OBJECT)
        assert visible(recovered) == visible(newest) or kept != recovered == EMPTY_OBJECT, seed


def test_a_counter_that_was_loaded_after_a_loss_is_not_added_to_its_earlier_copy() -> None:
    first = Updater(EMPTY_OBJECT, "n1#1", 1, None).increment(10).stored
    loaded = Updater(EMPTY_OBJECT, "restored#~1.1", 2, None).increment(10).stored
    assert decide(combine([copy_of(first), copy_of(loaded)]), EMPTY_OBJECT, 0) == "conflict"


def test_expired_parts_stay_expired_and_the_others_keep_their_times() -> None:
    parts = [
        Updater(EMPTY_OBJECT, f"n{by}#1", 1, expires_ms).increment(by).stored
        for by, expires_ms in ((100, NOW_MS), (10, NOW_MS + 1), (1, None))
    ]
    record, _ = replacement(combine(list(map(copy_of, parts))), EMPTY_OBJECT)
    assert dict(record.with_expiry()) == {b"10": NOW_MS + 1, b"1": None}


@pytest.mark.parametrize(
    ("fields", "reaped_ms", "outcome"),
    [
        ({}, 4, "missing"),
        ({}, 5, "unverified"),
        ({"has_clock": False}, 0, "unverified"),
        ({"is_reported_deleted": True}, 0, "deleted"),
    ],
)
def test_an_absent_key_may_have_been_deleted(fields: dict, reaped_ms: int, outcome: str) -> None:
    stored, _ = put_version(EMPTY_OBJECT, b"v", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=5)
    assert decide(combine([copy_of(stored, **fields)]), EMPTY_OBJECT, reaped_ms) == outcome


def lock(revision: int, at_ms: int, owner: bytes | None) -> StoredObject:
    return Proposal(revision, revision, owner, (0, 0), at_ms).client_view()


@pytest.mark.parametrize(
    ("current", "outcome"),
    [
        (lock(4, 40, b"earlier"), "missing"),
        (lock(6, 60, b"before the loss"), None),
        (lock(6, 60, None), None),
        (lock(6, 90, b"after the loss"), "conflict"),
        (lock(1, 90, b"after a wipe"), "conflict"),
        (lock(1, 90, None), "conflict"),
    ],
)
def test_a_lock_needs_a_higher_revision_and_a_later_time(current, outcome: str | None) -> None:
    copies = [copy_of(lock(*fields), lost_ms=70) for fields in ((5, 50, b"a"), (3, 30, b"b"))]
    assert decide(combine(copies), current, 0) == outcome


@pytest.mark.parametrize(("range_lost_ms", "outcome"), [(0, None), (60, None), (80, "conflict")])
def test_a_higher_revision_proves_nothing_after_a_later_range_loss(range_lost_ms, outcome) -> None:
    rebuilt = Entry(Path("entry"), Note("n1", "", may_be_last_copy=False, at_ms=70))
    saved = combine([Copy(0, b"k", lock(5, 50, b"a"), rebuilt)])
    evidence = Evidence(0, lost_ms=85, restored_ms={}, range_lost_ms=range_lost_ms)
    assert decisions.decide(observe(saved, lock(6, 90, b"b"), evidence)).outcome == outcome


def test_locks_from_both_sides_of_a_wipe_are_not_ordered() -> None:
    copies = [copy_of(lock(5, 50, b"a")), copy_of(lock(1, 90, b"b"))]
    assert decide(combine(copies), EMPTY_OBJECT, 0) == "conflict"


def test_a_copy_from_before_a_loss_is_not_merged_into_later_writes() -> None:
    first = Updater(EMPTY_OBJECT, "n1#1", 1, None).increment(100).stored
    later = Updater(EMPTY_OBJECT, "n1#2", 3, None).increment(1).stored
    combined = merging.combine([copy_of(first, lost_ms=2), copy_of(later)], NOW_MS)
    assert [decide(saved, later, 0) for saved in combined] == [None, "conflict"]
    assert [decide(saved, EMPTY_OBJECT, 0) for saved in combined] == ["missing", "conflict"]
    assert combined[0].stored == later


def test_equal_totals_do_not_hide_lost_increments() -> None:
    lost, new = (Updater(EMPTY_OBJECT, f"n1#{n}", n, None).increment(1).stored for n in (1, 2))
    assert decide(combine([copy_of(lost)]), new, 0) == "conflict"


def test_a_restored_delete_outlasts_its_entry() -> None:
    value, _ = put_version(EMPTY_OBJECT, b"v", actor="n1#1", seen=EMPTY_CONTEXT, stamp_ms=1)
    deleted, _ = put_version(value, None, actor="n1#1", seen=value.context, stamp_ms=2)
    recovered = recover([copy_of(value), copy_of(deleted)], EMPTY_OBJECT)
    assert recover([copy_of(value)], recovered).deleted


# ---------------------------------------------------------------- the rows of the table


def put(stored: StoredObject, value: bytes | None, actor: str, at_ms: int) -> StoredObject:
    return put_version(stored, value, actor=actor, seen=stored.context, stamp_ms=at_ms)[0]


FIRST = put(EMPTY_OBJECT, b"first", "n1#1", 10)
SECOND = put(FIRST, b"second", "n1#1", 20)
TOMBSTONE = put(FIRST, None, "n1#1", 20)
OTHER = put(EMPTY_OBJECT, b"other", "n2#1", 30)
LOADED = put(EMPTY_OBJECT, b"first", "n2#1", 30)
AFTER_GC_MS = 100


class Case(NamedTuple):
    """Records that one row applies to, and the outcome that they must have."""

    copies: list[Copy]
    current: StoredObject
    outcome: str | None
    reaped_ms: int = 0
    has_consent: bool = False


def checked(copy: Copy, check: Check = Check(at_ms=NOW_MS + 1)) -> Copy:  # noqa: B008 - frozen
    """Return a copy whose entry has a check, by default a clean one from after the loss."""
    return copy._replace(entry=copy.entry._replace(note=replace(copy.entry.note, check=check)))


SAVED, SAVED_DELETE = [copy_of(FIRST)], [copy_of(FIRST), copy_of(TOMBSTONE)]
CHECKED = [checked(copy_of(FIRST))]
REPORTED = [copy_of(FIRST, is_reported_deleted=True)]
CLOCKLESS = [copy_of(FIRST, has_clock=False), copy_of(OTHER, has_clock=False)]
CASES = {
    "seen": [Case(SAVED, FIRST, None), Case(SAVED, SECOND, None), Case(SAVED, TOMBSTONE, None)],
    "nothing saved": [
        Case([copy_of(TOMBSTONE)], EMPTY_OBJECT, None),
        Case(SAVED_DELETE, OTHER, None),
    ],
    "same values": [Case(SAVED, LOADED, None)],
    "reported deleted": [Case(REPORTED, EMPTY_OBJECT, "deleted", AFTER_GC_MS, has_consent=True)],
    "created again": [Case(REPORTED, OTHER, None)],
    "cluster is behind": [
        Case([copy_of(SECOND)], FIRST, "missing", AFTER_GC_MS),
        Case([copy_of(TOMBSTONE)], FIRST, "missing", AFTER_GC_MS),
    ],
    "lost": [
        Case(SAVED, EMPTY_OBJECT, "missing"),
        Case(CHECKED, EMPTY_OBJECT, "missing"),
        Case(SAVED_DELETE, EMPTY_OBJECT, "missing"),
    ],
    "delete is complete": [Case(SAVED_DELETE, EMPTY_OBJECT, None, AFTER_GC_MS, has_consent=True)],
    "lost or deleted": [
        Case(SAVED, EMPTY_OBJECT, "unverified", AFTER_GC_MS),
        Case([checked(SAVED[0], Check(at_ms=NOW_MS))], EMPTY_OBJECT, "unverified", AFTER_GC_MS),
    ],
    "deleted since": [Case(CHECKED, EMPTY_OBJECT, None, AFTER_GC_MS)],
    "restored on request": [Case(SAVED, EMPTY_OBJECT, "missing", AFTER_GC_MS, has_consent=True)],
    "concurrent": [
        Case(SAVED, OTHER, "conflict", has_consent=True),
        Case(SAVED_DELETE, merge_objects(FIRST, OTHER), "conflict"),
        Case([checked(SAVED[0], Check(skipped=1, at_ms=NOW_MS + 1))], OTHER, "conflict"),
    ],
    "replaced since": [Case(CHECKED, OTHER, None)],
    "cannot be merged": [
        Case(CLOCKLESS, EMPTY_OBJECT, "conflict", has_consent=True),
        Case([copy_of(lock(5, 50, None)), copy_of(lock(1, 90, b"b"))], EMPTY_OBJECT, "conflict"),
    ],
    "settled since": [Case(list(map(checked, CLOCKLESS)), EMPTY_OBJECT, None)],
}


@pytest.mark.parametrize("name", [rule.name for rule in RULES])
def test_row(name: str) -> None:
    for case in CASES[name]:
        evidence = Evidence(case.reaped_ms, lost_ms=NOW_MS, restored_ms={})
        facts = observe(combine(case.copies), case.current, evidence, has_consent=case.has_consent)
        rule = decisions.decide(facts)
        assert (rule.name, rule.outcome) == (name, case.outcome)


def test_exactly_one_row_matches_any_facts() -> None:
    for fields in itertools.product(Content, Relation, *[(True, False)] * 3):
        assert len([rule for rule in RULES if rule.matches(Facts(*fields))]) == 1, fields


@pytest.mark.parametrize(("restored_ms", "outcome"), [(71, None), (70, "conflict")])
def test_a_lock_counts_as_restored_only_after_the_latest_loss(restored_ms: int, outcome) -> None:
    copy = copy_of(lock(5, 50, b"a"), lost_ms=60)
    evidence = Evidence(0, lost_ms=70, restored_ms={copy.entry.path: {b"k": restored_ms}})
    facts = observe(combine([copy]), lock(6, 90, b"b"), evidence)
    assert decisions.decide(facts).outcome == outcome


def test_a_write_waits_for_unreadable_entries_and_a_counter_also_for_hints() -> None:
    counter = combine([copy_of(Updater(EMPTY_OBJECT, "n1#1", 1, None).increment(1).stored)])
    value, evidence = combine(SAVED), Evidence(0, 0, {})
    assert not decisions.obstacle(counter, evidence)
    assert "hint" in decisions.obstacle(counter, evidence._replace(may_have_hints=True))
    assert not decisions.obstacle(value, evidence._replace(may_have_hints=True))
    assert "entry" in decisions.obstacle(value, evidence._replace(has_unreadable_entry=True))


@pytest.mark.parametrize("revision", [4, 6])
def test_revisions_from_two_sides_of_a_split_conflict(revision: int) -> None:
    entry = Entry(Path("entry"), Note("n1", SPLIT_REASON, True, NOW_MS))
    saved = combine([Copy(0, b"k", lock(5, 50, b"loser"), entry)])
    assert decide(saved, lock(revision, revision * 10, b"winner"), 0) == "conflict"
    assert decide(saved, lock(revision, revision * 10, b"loser"), 0) is None
