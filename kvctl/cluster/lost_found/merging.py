"""Merging the saved copies of one key, so that the order of the entries does not matter.

Vector clocks order most copies, but not across a loss. The ballots of a linearizable key start
again, and a node that was restored together with its home can reuse dots. One clock therefore
includes another only if their timestamps agree (`includes`).
"""

from collections.abc import Iterable, Sequence
from functools import reduce
from itertools import permutations
from typing import NamedTuple

from kvctl.cluster.lost_found.saved_copies import Copy
from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.crdt import RESTORED
from kvctl_node.causality.dvvset import StoredObject, merge_objects
from kvctl_node.causality.expiry import without_expired
from kvctl_node.causality.register import is_proposal, to_proposal
from kvctl_node.replication.replica.gc_marks import newest_stamp_ms
from kvctl_node.storage.lost_found import SPLIT_REASON


class Saved(NamedTuple):
    """The combined copies of a key."""

    key: bytes
    stored: StoredObject
    """The merged object, without the versions that have expired."""
    copies: Sequence[Copy]
    """The copies that no other copy supersedes."""
    is_ambiguous: bool
    """Whether the copies have no correct merge, with each other or with later ones."""
    has_value: bool
    """Whether there is an unexpired value in `stored` or, if that is ambiguous, in any copy."""
    supersedes_value: bool = False
    """Whether some entry has a value for the key, even if `stored` has none."""

    @property
    def objects(self) -> list[StoredObject]:
        """The merged object, or each distinct copy if they cannot be merged."""
        return _distinct_objects(self.copies) if self.is_ambiguous else [self.stored]


def combine(copies: Sequence[Copy], now_ms: int) -> list[Saved]:
    """Merge the copies of one key. At most the first result can be written.

    Each further result is a copy that `_split_at_loss` keeps apart.
    """
    visible = [copy._replace(stored=_client_view(copy.stored)) for copy in copies]
    newest = _without_superseded(visible)
    surviving = _without_reported_deletes(newest, visible)
    latest, earlier = _split_at_loss(surviving)

    objects = _distinct_objects(latest)
    merged = reduce(merge_objects, objects)
    is_ambiguous = _has_no_correct_merge(latest, merged)
    first = Saved(
        key=copies[0].key,
        stored=without_expired(merged, now_ms),
        copies=latest,
        is_ambiguous=is_ambiguous,
        has_value=_has_value(objects if is_ambiguous else [merged], now_ms),
        supersedes_value=_has_value((copy.stored for copy in visible), now_ms),
    )
    return [first, *(_kept_apart(copy, now_ms) for copy in earlier)]


def includes(later: CausalContext, earlier: CausalContext) -> bool:
    """Return True if both the counters and the timestamps show that `later` has seen `earlier`."""
    return later.includes(earlier) and newest_stamp_ms(later) >= newest_stamp_ms(earlier)


def _client_view(stored: StoredObject) -> StoredObject:
    """Return a linearizable key's record as a read shows it, and any other record unchanged."""
    return to_proposal(stored).client_view() if is_proposal(stored) else stored


def _without_superseded(copies: Sequence[Copy]) -> list[Copy]:
    """Drop each copy that is strictly older than another."""

    def is_superseded(copy: Copy) -> bool:
        clock = copy.stored.context
        others = (other.stored.context for other in copies if not _is_across_split(copy, other))
        return any(includes(other, clock) and not includes(clock, other) for other in others)

    return [copy for copy in copies if not is_superseded(copy)]


def _is_across_split(copy: Copy, later: Copy) -> bool:
    """Return True if a linearizable key was written after `copy` had lost a split.

    Each side numbered its own revisions, so a higher one has not seen the copy.
    """
    note = copy.entry.note
    return (
        note.reason == SPLIT_REASON and is_proposal(copy.stored) and note.at_ms < later.written_ms
    )


def _without_reported_deletes(newest: Sequence[Copy], copies: Sequence[Copy]) -> list[Copy]:
    """Drop the versions that any of `copies` reports as deleted, unless that leaves none.

    Either all of the returned copies have `is_reported_deleted` set, or none has.
    """
    reported = [copy.stored.context for copy in copies if copy.is_reported_deleted]
    surviving = [
        copy
        for copy in newest
        if not any(includes(clock, copy.stored.context) for clock in reported)
    ]
    return surviving or [copy._replace(is_reported_deleted=True) for copy in newest]


def _split_at_loss(copies: Sequence[Copy]) -> tuple[list[Copy], list[Copy]]:
    """Return the latest copies, and those that were set aside before the last one was written.

    The two must not be merged. The key may have been loaded or deleted in between, which the
    clock of the later copy would not show.
    """
    last_written_ms = max(copy.written_ms for copy in copies)
    latest, earlier = [], []
    for copy in copies:
        if copy.written_ms < last_written_ms and copy.entry.note.at_ms < last_written_ms:
            earlier.append(copy)
        else:
            latest.append(copy)
    return latest, earlier


def _kept_apart(copy: Copy, now_ms: int) -> Saved:
    stored = without_expired(copy.stored, now_ms)
    return Saved(copy.key, stored, [copy], is_ambiguous=True, has_value=not stored.deleted)


def _has_no_correct_merge(copies: Sequence[Copy], merged: StoredObject) -> bool:
    objects = _distinct_objects(copies)
    if len(objects) == 1:
        return False
    lacks_clock = not all(copy.has_clock for copy in copies)
    # No copy supersedes another, so counters that say otherwise have been used twice.
    reuses_dots = any(a.context.includes(b.context) for a, b in permutations(objects, 2))
    return lacks_clock or reuses_dots or _may_count_twice(merged, objects)


def _may_count_twice(merged: StoredObject, objects: Iterable[StoredObject]) -> bool:
    """Return True if a loaded counter or set may be another copy's content under new dots."""
    parts = {sibling for sibling in merged.siblings if sibling.type}
    loaded = [part for part in parts if RESTORED in part.actor]
    contributors = [stored for stored in objects if parts.intersection(stored.siblings)]
    return any(not stored.context.covers(*part.dot) for stored in contributors for part in loaded)


def _distinct_objects(copies: Iterable[Copy]) -> list[StoredObject]:
    return list(dict.fromkeys(copy.stored for copy in copies))


def _has_value(objects: Iterable[StoredObject], now_ms: int) -> bool:
    return any(not without_expired(stored, now_ms).deleted for stored in objects)
