"""Whether the saved copies of a key may be written to the cluster, as pure functions.

A key is written only if the cluster has no version of it, or if the copies have seen all of its
versions. The decision takes four steps:

1. `merging.combine` merges the copies from all entries.
2. `observe` compares the result with the cluster's version, and reduces everything that is known
   to five `Facts`.
3. `decide` looks those up in `RULES`. Exactly one row matches each combination of facts, so the
   order of the rows does not matter, and nothing overrides a row.
4. If the row says to write, `obstacle` says whether the write must wait.

The table follows the recovery cases in TigerBeetle's `src/vsr/journal.zig`.
"""

import math
from collections.abc import Mapping
from enum import Flag, auto
from functools import cache
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

from kvctl.cluster.lost_found.merging import Saved, includes
from kvctl.cluster.lost_found.replacement import to_record
from kvctl.cluster.lost_found.saved_copies import Copy
from kvctl.schemas.storage import RecoveryOutcome
from kvctl_node.causality.causal_context import EMPTY_CONTEXT
from kvctl_node.causality.crdt import RESTORED
from kvctl_node.causality.dvvset import StoredObject, ValueType
from kvctl_node.causality.register import ACTOR
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.storage.lost_found import SPLIT_REASON, Note


class Evidence(NamedTuple):
    """What a recovery knows apart from the key's records."""

    reaped_ms: float
    """Tombstones with a timestamp up to this time may have been garbage-collected."""
    lost_ms: int
    """The time of the latest incident that may have taken the last copy of some data."""
    restored_ms: Mapping[Path, Mapping[bytes, int]]
    """For each entry, the time at which each of its linearizable keys was last restored."""
    has_unreadable_entry: bool = False
    may_have_hints: bool = False
    range_lost_ms: int = 0
    """The latest time at which a node found that all replicas of a token range had lost data."""


class Content(Flag):
    """What the saved copies hold."""

    VALUE = auto()
    """At least one value."""
    DELETE = auto()
    """A delete or an expired value that supersedes a value in the cluster or in another entry."""
    AMBIGUOUS = auto()
    """A value among copies that have no correct merge."""
    REAPED = auto()
    """A value that a node dropped because its peers reported the key as deleted."""
    NOTHING = auto()
    """No value, and no delete that needs to be applied."""


class Relation(Flag):
    """How the cluster's version relates to the saved copies. The first that applies is used."""

    SEEN = auto()
    """The cluster holds the saved versions, or has superseded them."""
    ABSENT = auto()
    """The cluster has no record of the key, not even a tombstone."""
    SAME = auto()
    """The cluster has the same values under other dots, as after a `load`."""
    OLDER = auto()
    """The copies have seen all of the cluster's versions."""
    CONCURRENT = auto()
    """Each side has a write that the other has not seen."""


class Facts(NamedTuple):
    """Everything that the decision about a key depends on."""

    content: Content
    relation: Relation
    is_recent: bool
    """Whether a delete of the saved versions would still have its tombstone."""
    was_present: bool
    """Whether the cluster is known to have had the saved versions after the latest loss."""
    has_consent: bool
    """Whether the user passed `--include-unverified`."""


class Rule(NamedTuple):
    """A row of the decision table. `ANY` (None) matches both True and False."""

    name: str
    content: Content
    relation: Relation
    is_recent: bool | None
    was_present: bool | None
    has_consent: bool | None
    outcome: RecoveryOutcome | None
    """`"missing"` if the key may be written, None if there is nothing to do, or else why not."""

    def matches(self, facts: Facts) -> bool:
        return (
            facts.content in self.content
            and facts.relation in self.relation
            and self.is_recent in (None, facts.is_recent)
            and self.was_present in (None, facts.was_present)
            and self.has_consent in (None, facts.has_consent)
        )


VALUE, DELETE, AMBIGUOUS, REAPED, NOTHING = Content
SEEN, ABSENT, SAME, OLDER, CONCURRENT = Relation
WRITE = VALUE | DELETE
ALL = VALUE | DELETE | AMBIGUOUS | REAPED | NOTHING
PRESENT = SAME | OLDER | CONCURRENT
DIFFERENT = ABSENT | OLDER | CONCURRENT
YES, NO, ANY = True, False, None

# fmt: off
RULES = (
    #                           content            relation    recent  was      con-  outcome
    #                                                                  present  sent
    # The cluster needs nothing.
    Rule("seen",                ALL,               SEEN,       ANY,    ANY,     ANY,  None),
    Rule("nothing saved",       NOTHING,           ~SEEN,      ANY,    ANY,     ANY,  None),
    Rule("same values",         WRITE | AMBIGUOUS, SAME,       ANY,    ANY,     ANY,  None),

    # The other replicas vouched for a delete, so any version in the cluster is a later one.
    Rule("reported deleted",    REAPED,            ABSENT,     ANY,    ANY,     ANY,  "deleted"),
    Rule("created again",       REAPED,            PRESENT,    ANY,    ANY,     ANY,  None),

    # The cluster lacks the write. A delete is restored too, so that it outlasts its entry.
    Rule("cluster is behind",   WRITE,             OLDER,      ANY,    ANY,     ANY,  "missing"),
    Rule("lost",                WRITE,             ABSENT,     YES,    ANY,     ANY,  "missing"),

    # A lost key looks the same as one whose tombstone was garbage-collected.
    Rule("delete is complete",  DELETE,            ABSENT,     NO,     ANY,     ANY,  None),
    Rule("lost or deleted",     VALUE,             ABSENT,     NO,     NO,      NO,   "unverified"),
    Rule("deleted since",       VALUE,             ABSENT,     NO,     YES,     NO,   None),
    Rule("restored on request", VALUE,             ABSENT,     NO,     ANY,     YES,  "missing"),

    # Only the user can choose, unless a client has already had the chance to see the record.
    Rule("concurrent",          WRITE,             CONCURRENT, ANY,    NO,      ANY,  "conflict"),
    Rule("replaced since",      WRITE,             CONCURRENT, ANY,    YES,     ANY,  None),
    Rule("cannot be merged",    AMBIGUOUS,         DIFFERENT,  ANY,    NO,      ANY,  "conflict"),
    Rule("settled since",       AMBIGUOUS,         DIFFERENT,  ANY,    YES,     ANY,  None),
)
# fmt: on


def observe(
    saved: Saved, current: StoredObject, evidence: Evidence, *, has_consent: bool = False
) -> Facts:
    """Return the facts about a key whose version in the cluster is `current`."""
    return Facts(
        content=_content(saved, current),
        relation=_relation(saved, current, evidence),
        is_recent=all(_is_recent(copy, evidence) for copy in saved.copies),
        was_present=_was_checked(saved, evidence) or _was_restored(saved, evidence),
        has_consent=has_consent,
    )


@cache
def decide(facts: Facts) -> Rule:
    """Return the one row of the table that matches."""
    [rule] = [rule for rule in RULES if rule.matches(facts)]
    return rule


def obstacle(saved: Saved, evidence: Evidence) -> str:
    """Return why a missing key must not be written yet, or "" if it may be."""
    if evidence.has_unreadable_entry:
        return "an unreadable entry may hold a newer version"
    is_counter_or_set = any(part.type for part in saved.stored.siblings)
    if is_counter_or_set and evidence.may_have_hints:
        return "an undelivered hint may hold a newer version"
    return ""


def _content(saved: Saved, current: StoredObject) -> Content:
    if saved.copies[0].is_reported_deleted:
        return NOTHING if saved.stored.deleted else REAPED
    if saved.is_ambiguous:
        return AMBIGUOUS if saved.has_value else NOTHING
    if saved.has_value:
        return VALUE
    return DELETE if _removes_version(saved, current) else NOTHING


def _removes_version(saved: Saved, current: StoredObject) -> bool:
    """Return True if a saved delete covers a version that could otherwise be read or restored."""
    if current.context == EMPTY_CONTEXT:
        return saved.supersedes_value
    return any(saved.stored.context.covers(*sibling.dot) for sibling in current.siblings)


def _relation(saved: Saved, current: StoredObject, evidence: Evidence) -> Relation:
    is_from_split = any(copy.entry.note.reason == SPLIT_REASON for copy in saved.copies)
    if is_from_split and current.context.highest_counter(ACTOR):
        # Each side numbered its own revisions of a linearizable key, so they imply no order.
        return SAME if _has_same_values(saved, current) else CONCURRENT
    if all(_has_seen(current, copy, evidence) for copy in saved.copies):
        return SEEN
    if current.context == EMPTY_CONTEXT:
        return ABSENT
    if _has_same_values(saved, current):
        return SAME
    return OLDER if includes(saved.stored.context, current.context) else CONCURRENT


def _has_seen(current: StoredObject, copy: Copy, evidence: Evidence) -> bool:
    """Return True if the cluster holds the copy's versions, or has superseded them."""
    is_linearizable = current.context.highest_counter(ACTOR) > 0
    if is_linearizable:
        # A write after a loss can have a higher revision, although it has not seen the copy. Nodes
        # report only their latest loss, so only a write from before the entry is known to be safe.
        note = copy.entry.note
        may_be_lost = note.may_be_last_copy or note.at_ms < evidence.range_lost_ms
        lost_ms = note.at_ms if may_be_lost else math.inf
        is_before_loss = newest_stamp_ms(current.context) <= lost_ms
        return is_before_loss and includes(current.context, copy.stored.context)
    held = {part.dot: part.value for part in current.siblings}
    for part in copy.stored.siblings:
        is_dot_reused = part.dot in held and held[part.dot] != part.value
        if is_dot_reused or not current.context.covers(*part.dot):
            return False
    return True


def _has_same_values(saved: Saved, current: StoredObject) -> bool:
    """Return True if the key has the saved values.

    A counter that has been incremented never qualifies, because its total may match by coincidence.
    """

    def values(stored: StoredObject) -> set[object]:
        record = to_record(saved.key, stored)
        return set(zip_longest(record.with_expiry(), record.types))

    subtotals = [part for part in current.siblings if part.type is ValueType.COUNTER]
    has_increments = any(RESTORED not in part.actor for part in subtotals)
    return not has_increments and values(saved.stored) == values(current)


def _is_recent(copy: Copy, evidence: Evidence) -> bool:
    return copy.has_clock and copy.written_ms > evidence.reaped_ms


def _was_checked(saved: Saved, evidence: Evidence) -> bool:
    """Return True if a check after the latest loss found all records of the key's entries."""
    return all(_has_valid_check(copy.entry.note, evidence) for copy in saved.copies)


def _has_valid_check(note: Note, evidence: Evidence) -> bool:
    check = note.check
    if check is None or not check.is_clean or check.at_ms <= evidence.lost_ms:
        return False
    # A check without `proven` took keys that a wipe or a force-removal had erased for deleted
    # ones. If the entry may be a last copy, its own incident explains the range loss, and the
    # check allowed for that.
    lacks_proof = check.proven is None
    has_later_loss = note.at_ms < evidence.range_lost_ms and not note.may_be_last_copy
    return not (lacks_proof and has_later_loss)


def _was_restored(saved: Saved, evidence: Evidence) -> bool:
    """Return True if a linearizable key was restored from its entries after the latest loss."""
    by_entry = (evidence.restored_ms.get(copy.entry.path, {}) for copy in saved.copies)
    times_ms = [by_key.get(saved.key, 0) for by_key in by_entry]
    return all(times_ms) and max(times_ms) > evidence.lost_ms
