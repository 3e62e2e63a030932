"""Test commits, which show a node that gets no writes that its slow disk has recovered.

Only a fast commit ends the report of a slow disk. If every node replicates every key, the next
write is the test. In a larger cluster, the keys in use may all belong to other nodes.
"""

from kvctl_node.membership.pace import Pace, disk_pace
from kvctl_node.ports import Instant, StorageEngine
from kvctl_node.topology.active_ring import ActiveRing

TEST_INTERVAL_S = 8.0
"""The time between test commits on a slow disk. Each one stalls the node while the disk is slow."""


class DiskProbe:
    """The schedule of this node's test commits."""

    def __init__(self, storage: StorageEngine, ring: ActiveRing, replica_timeout_ms: int) -> None:
        self._storage = storage
        self._ring = ring
        self._replica_timeout_ms = replica_timeout_ms
        self._due_s: float | None = None
        """When the next test commit is due, or None if the disk needs no test."""

    def on_round(self, now: Instant) -> None:
        """Force a commit if the last one was slow, and the interval has passed."""
        ring, storage = self._ring.map, self._storage
        commit_ms = storage.commit_durations_s[-1] * 1000
        pace = disk_pace(commit_ms, self._replica_timeout_ms, current=Pace.LATE)
        if pace is Pace.PROMPT or len(ring.members) <= ring.n:
            self._due_s = None
        elif self._due_s is None:
            self._due_s = now.monotonic_s + TEST_INTERVAL_S
        elif now.monotonic_s >= self._due_s and storage.accepts_writes():
            self._due_s = None
            storage.sync()
