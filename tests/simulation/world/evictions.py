"""Detection of the one case in which a superseded write may reappear: an evicted request ID.

The manual's `guarantees` page documents the case. A replica stores a put, and the client gets no
acknowledgment. The retry reaches a replica that missed the put, so the write has two dots. Only the
request ID of the first dot links the two. If the cap evicts that ID, superseding the first dot does
not supersede the second.

Evictions are detected from changes to the records on disk, never from what a node reports.
"""

from kvctl_node.causality.causal_context import Dot, split_actor
from kvctl_node.causality.idempotency import HARD_CAP_FACTOR, IdempotencyLog, IdempotencyRecord
from tests.simulation.world.history import Version


def evicted_by_cap(
    before: IdempotencyLog, after: IdempotencyLog, *, entries_max: int, versions: int
) -> set[Dot]:
    """Return the dots whose request IDs the cap evicted when `after` replaced `before`.

    `versions` is the number of versions that the key has ever had. The cap evicts only IDs that
    are not marked as retried or in doubt, keeps exactly the newest half of the cap, and raises the
    floor over the rest. An ID that disappears in any other way does not count.
    """
    cap = HARD_CAP_FACTOR * entries_max
    if versions <= cap or len(kept := _evictable(after)) != cap // 2:
        return set()
    remaining = {entry.dot for entry in after.applied}
    return {
        entry.dot
        for entry in _evictable(before)
        if entry.dot not in remaining and entry < min(kept) and entry.stamp_ms <= after.floor_ms
    }


def _evictable(recent: IdempotencyLog) -> list[IdempotencyRecord]:
    protected = {entry.request for entry in recent.applied if entry.attempt}
    return [entry for entry in recent.applied if entry.request not in protected]


def is_retry_of_evicted(retry: Version, first: Version) -> bool:
    """Return True if `retry` is a second dot of a write whose request ID the cap evicted.

    `first` is the write's first dot, and the retry must have reached a node that missed it. A node
    that evicted the ID itself has a floor that tells it not to apply the retry.
    """
    node, _ = split_actor(retry.dot.actor)
    missed_first = first.dot not in retry.known_attempts and node not in first.evicted_by
    return retry.attempt > first.attempt and missed_first and bool(first.evicted_by)
