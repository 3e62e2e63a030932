"""Tracking of stable records, which all N primaries hold.

An idempotency record (`causality.idempotency`) can be evicted only if no older copy of its key
remains anywhere. An overwrite reveals whether all primaries held the same record, because a replica
with a different record reports it in its acknowledgment. The coordinator caches that fact in
memory, for the key's next put. If the cache entry is lost, the idempotency records stay until the
log is trimmed (`kvctl_node.coordinator.log_trimming`). Other puts ask for these reports only when
a trim is due or the log exceeds its cap.

An older copy can also survive in a hint, so no record is stable while any member holds a hint or is
unreachable. Members gossip whether they hold hints (`kvctl_node.membership`).

Gossip takes time, during which a fallback may hold a retry that no primary has seen. A retry reads
first, so a primary that has served a fallback's read *defers trims* until gossip has caught up: it
starts none, and reports its record to any put that could start one.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Collection
from typing import Final

from kvctl_node.causality.idempotency import (
    IdempotencyLog,
    IdempotencyRecord,
    decode_idempotency_log,
)
from kvctl_node.config import TimingConfig
from kvctl_node.ports import Instant, Record

TRACKED_KEYS_MAX: Final = 16384
PARTIAL_CHECK_MIN: Final = 8
"""The fewest idempotency records for which stability is checked entry by entry.

A shorter list is pruned only if all of it is stable, because checking individual entries costs more
than keeping a few extra.
"""
GOSSIP_ROUNDS: Final = 10
"""The number of gossip rounds allowed for all members to learn of a hint."""


class StabilityTracker:
    """The stable records among the keys that this node has coordinated most recently."""

    def __init__(self, timing: TimingConfig) -> None:
        self._stable: OrderedDict[bytes, bytes] = OrderedDict()
        """The encoded idempotency records of each key."""
        self.is_cluster_clean = False
        """Whether all members are reachable and none holds a hint or a stray record."""
        self.defers_trims = False
        """Whether a fallback may hold a write that `is_cluster_clean` does not reflect yet."""
        self._deferred_until_s = 0.0
        detection_ms = timing.link_dead_after_ms + GOSSIP_ROUNDS * timing.gossip_interval_ms
        self._deferral_s = (timing.replica_timeout_ms + detection_ms) / 1000

    def on_fallback_read(self, now: Instant) -> None:
        """Defer trims, because the fallback that sent a read may be about to store a retry."""
        self.defers_trims = True
        self._deferred_until_s = now.monotonic_s + self._deferral_s

    def on_membership_tick(self, now: Instant, *, is_cluster_clean: bool) -> None:
        """Adopt the latest state of the cluster, and end a deferral that has expired."""
        self.is_cluster_clean = is_cluster_clean
        self.defers_trims = self.defers_trims and now.monotonic_s < self._deferred_until_s

    def mark_stable(self, key: bytes, record: Record) -> None:
        """Record that all N primaries hold `record` and also held the previous record."""
        stable = self._stable
        stable[key] = record.recent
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
