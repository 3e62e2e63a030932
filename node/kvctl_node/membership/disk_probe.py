"""Test commits, which show a bypassed node that its slow disk has recovered.

Only a fast commit ends the report of a slow disk, and a node that is bypassed may get no writes. In
a cluster without fallback nodes, no node is bypassed, so the next write is the test.
"""

from __future__ import annotations

from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant, StorageEngine
from kvctl_node.topology.active_ring import ActiveRing

TEST_INTERVAL_S = 8.0
"""The time between test commits on a slow disk. Each one stalls the node while the disk is slow."""


class DiskProbe:
    """The schedule of this node's test commits."""

    def __init__(self, storage: StorageEngine, ring: ActiveRing, liveness: PeerLiveness) -> None:
        self._storage = storage
        self._ring = ring
        self._liveness = liveness
        self._due_s: float | None = None
        """When the next test commit is due, or None if the disk needs no test."""

    def on_round(self, now: Instant) -> None:
        """Force a commit if the last one was slow, and the interval has passed."""
        ring, storage = self._ring.map, self._storage
        is_slow = self._liveness.is_slow_commit(storage.commit_durations_s[-1])
        if not is_slow or len(ring.members) <= ring.n:
            self._due_s = None
        elif self._due_s is None:
            self._due_s = now.monotonic_s + TEST_INTERVAL_S
        elif now.monotonic_s >= self._due_s and storage.accepts_writes():
            self._due_s = None
            storage.sync()
