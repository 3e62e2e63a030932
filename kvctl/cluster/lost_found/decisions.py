"""Whether the saved copies of a key may be written to the cluster, as pure functions.

The copies are combined first, so the order of the entries does not matter. The result is written
only if the cluster has no version of the key, or if the copies have seen all of its versions.

The write supersedes the versions that were just read, so a concurrent write survives. Its context
also covers the saved dots, which marks them as seen for the next run and after the next loss.

Ballots do not order the values of a linearizable key across a loss, and a node that was restored
together with its home can reuse dots. One clock therefore includes another only if their
timestamps agree.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from functools import reduce
from itertools import permutations, zip_longest
from typing import NamedTuple

from kvctl.cluster.lost_found.saved_copies import Copy
from kvctl.schemas.storage import RecoveryOutcome
from kvctl.transfer.jsonl import parse_record
from kvctl.transfer.reader_types import LoadedRecord
from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.crdt import RESTORED
from kvctl_node.causality.dvvset import StoredObject, ValueType, merge_objects
from kvctl_node.causality.expiry import without_expired
from kvctl_node.causality.register import ACTOR, is_proposal, to_proposal
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.storage.load_format import encode_line


class Saved(NamedTuple):
    """The combined copies of a key."""

    key: bytes
    stored: StoredObject
    """The merged object, without the versions that have expired."""
    copies: Sequence[Copy]
    """The copies that no other copy supersedes."""
    is_ambiguous: bool
    """Whether the copies have no correct merge, with each other or with later ones."""
    supersedes_value: bool = False
    """Whether some entry has a value for the key, even if `stored` has none."""


def combine(copies: Sequence[Copy], now_ms: int) -> list[Saved]:
    """Merge the copies of one key by their clocks. At most the first result can be written.

    A copy that was set aside before another was written is not merged with it. The key may have
    been loaded or deleted in between, which its clock would not show.
    """
    copies = [copy._replace(stored=_client_view(copy.stored)) for copy in copies]
    deleted = [copy.stored.context for copy in copies if copy.is_reported_deleted]
    newest = [
        copy._replace(
            is_reported_deleted=any(_includes(other, copy.stored.context) for other in deleted)
        )
        for copy in copies
        if not any(_is_newer(other.stored.context, copy.stored.context) for other in copies)
    ]
    newest = [copy for copy in newest if not copy.is_reported_deleted] or newest
    last_ms = max(copy.written_ms for copy in newest)
    earlier = [copy for copy in newest if max(copy.entry.note.at_ms, copy.written_ms) < last_ms]
    newest = [copy for copy in newest if copy not in earlier]
    objects = {copy.stored: None for copy in newest}
    merged, key = reduce(merge_objects, objects), newest[0].key
    is_ambiguous = len(objects) > 1 and (
        not all(copy.has_clock for copy in newest)
        or _may_count_twice(merged, objects)
        or any(a.context.includes(b.context) for a, b in permutations(objects, 2))
    )
    has_value = not all(without_expired(copy.stored, now_ms).deleted for copy in copies)
    return [
        Saved(key, without_expired(merged, now_ms), newest, is_ambiguous, has_value),
        *(Saved(key, without_expired(copy.stored, now_ms), [copy], True) for copy in earlier),
    ]


def decide(saved: Saved, current: StoredObject, reaped_ms: float) -> RecoveryOutcome | None:
    """Return `"missing"` if the key may be written, or why not, or None if the cluster has it.

    Tombstones with a timestamp up to `reaped_ms` may have been garbage-collected.
    """
    stored, is_absent = saved.stored, current.context == EMPTY_CONTEXT
    is_recent = all(copy.has_clock and copy.written_ms > reaped_ms for copy in saved.copies)
    if all(_has_seen(current, copy) for copy in saved.copies):
        return None
    if saved.copies[0].is_reported_deleted:
        return "deleted" if is_absent and not stored.deleted else None
    if saved.is_ambiguous:
        is_settled = all(copy.stored.deleted or _is_same(saved, current) for copy in saved.copies)
        return None if is_settled else "conflict"
    if is_absent and stored.deleted:  # The tombstone must outlast its entry.
        return "missing" if saved.supersedes_value and is_recent else None
    if is_absent:
        return "missing" if is_recent else "unverified"
    if _is_same(saved, current):
        return None
    if _includes(stored.context, current.context):
        return "missing"
    deletes_some = any(stored.context.covers(*sibling.dot) for sibling in current.siblings)
    return "conflict" if deletes_some or not stored.deleted else None


def replacement(saved: Saved, current: StoredObject) -> tuple[LoadedRecord, CausalContext]:
    """Return the versions that bring a key up to date, and the context to write them with.

    Versions that the cluster already has are left alone. If they were written again, a concurrent
    increment would add its subtotal twice, and a concurrent overwrite or removal would be undone.
    Loaded subtotals are replaced, because two loads with equal totals count as one.
    """
    siblings, context = saved.stored.siblings, saved.stored.context
    kept = {
        part
        for part in {*current.siblings}.intersection(siblings)
        if not (part.type is ValueType.COUNTER and RESTORED in part.actor)
    }
    stamps_ms = {actor: at_ms for actor, _, at_ms in (*context.vector, *context.detached)}
    dots = [(*part.dot, stamps_ms[part.actor]) for part in {*current.siblings, *siblings} - kept]
    seen = context.without({part.actor for part in kept}).union(CausalContext((), tuple(dots)))
    added = tuple(part for part in siblings if part not in kept)
    return _to_record(saved.key, StoredObject(context, added)), seen


def _client_view(stored: StoredObject) -> StoredObject:
    return to_proposal(stored).client_view() if is_proposal(stored) else stored


def _includes(later: CausalContext, earlier: CausalContext) -> bool:
    return later.includes(earlier) and newest_stamp_ms(later) >= newest_stamp_ms(earlier)


def _is_newer(later: CausalContext, earlier: CausalContext) -> bool:
    return _includes(later, earlier) and not _includes(earlier, later)


def _has_seen(current: StoredObject, copy: Copy) -> bool:
    """Return True if the cluster holds the copy's versions, or has superseded them."""
    stored, note = copy.stored, copy.entry.note
    if current.context.highest_counter(ACTOR):  # A write after a loss may not have seen the copy.
        lost_ms = note.at_ms if note.may_be_last_copy else math.inf
        is_older = _includes(current.context, stored.context)
        return is_older and newest_stamp_ms(current.context) <= lost_ms
    held = {part.dot: part.value for part in current.siblings}
    return all(
        current.context.covers(*part.dot) and held.get(part.dot, part.value) == part.value
        for part in stored.siblings
    )


def _may_count_twice(merged: StoredObject, objects: Iterable[StoredObject]) -> bool:
    """Return True if a loaded counter or set may be another copy's content under new dots."""
    parts = {sibling for sibling in merged.siblings if sibling.type}
    return any(
        RESTORED in part.actor and not stored.context.covers(*part.dot)
        for stored in objects
        if parts.intersection(stored.siblings)
        for part in parts
    )


def _to_record(key: bytes, stored: StoredObject) -> LoadedRecord:
    line = encode_line(key, stored)
    return parse_record(line) if line else LoadedRecord(key.decode(errors="replace"), ())


def _is_same(saved: Saved, current: StoredObject) -> bool:
    """Return True if the key has the saved values. Increments may reach a total by coincidence."""

    def content(stored: StoredObject) -> set[object]:
        record = _to_record(saved.key, stored)
        return set(zip_longest(record.with_expiry(), record.types))

    parts = [part for part in current.siblings if part.type is ValueType.COUNTER]
    is_loaded = all(RESTORED in part.actor for part in parts)
    return is_loaded and content(saved.stored) == content(current)
