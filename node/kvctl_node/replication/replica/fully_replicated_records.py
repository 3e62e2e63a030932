"""Tracking of stable records, which all N primaries hold.

An idempotency record (`causality.idempotency`) can be evicted only if no older copy of its key
remains anywhere. An overwrite reveals whether all primaries held the same record, because a replica
with a different record reports it in its acknowledgment. The coordinator caches that fact in
memory, for the key's next put. If the cache entry is lost, the idempotency records stay until the
log is trimmed (`trim_policy`).

An older copy can also survive in a hint, so no record is stable while any member holds a hint or is
unreachable. Members gossip whether they hold hints (`kvctl_node.membership`).
"""

from collections import OrderedDict
from collections.abc import Collection
from typing import Final

from kvctl_node.causality.idempotency import (
    IdempotencyLog,
    IdempotencyRecord,
    decode_idempotency_log,
)

TRACKED_KEYS_MAX: Final = 16384
PARTIAL_CHECK_MIN: Final = 8
"""The fewest idempotency records for which stability is checked entry by entry.

A shorter list is pruned only if all of it is stable, because checking individual entries costs more
than keeping a few extra.
"""


class StabilityTracker:
    """The stable records among the keys that this node has coordinated most recently."""

    def __init__(self) -> None:
        self._stable: OrderedDict[bytes, bytes] = OrderedDict()
        """The encoded idempotency records of each key."""
        self.is_cluster_clean = False
        """Whether all members are reachable and none holds a hint or a stray record."""

    def mark_stable(self, key: bytes, recent: bytes) -> None:
        """Record that the entries of the encoded log `recent` are stable, and may be evicted."""
        stable = self._stable
        stable[key] = recent
        stable.move_to_end(key)
        if len(stable) > TRACKED_KEYS_MAX:
            stable.popitem(last=False)

    def mark_unstable(self, key: bytes) -> None:
        """Suspend evictions from the key's log until a put finds it stable again."""
        self._stable.pop(key, None)

    def clear(self) -> None:
        """Clear the cache, because the primaries have changed."""
        self._stable.clear()

    def stable_requests(
        self, key: bytes, recent: bytes, requests: IdempotencyLog
    ) -> Collection[IdempotencyRecord]:
        """Return the idempotency records whose dots are known to every primary.

        `recent` is the encoded form of `requests`. If all entries are stable, the result is the
        `requests.applied` tuple itself. The proof for an earlier log is used only once, because
        the caller evicts what it can, and another check would rarely find more.
        """
        stable = self._stable.get(key)
        if stable is None or not self.is_cluster_clean:
            return ()
        if stable == recent:
            return requests.applied
        if len(requests.applied) < PARTIAL_CHECK_MIN:
            return ()
        del self._stable[key]
        return frozenset(decode_idempotency_log(stable).applied)
