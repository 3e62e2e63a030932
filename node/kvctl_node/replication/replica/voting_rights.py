"""The ranges in which this node may not vote on linearizable keys, because it may have lost votes.

A node that lost or doubts its data may have forgotten a promise or an accepted proposal on which a
coordinator still relies. It votes again only after an anti-entropy exchange with *all* other
replicas that are not permanently lost, in both replica sets of a moving range. Each exchange also
transfers the source's ballot ceiling (see `promises`).

A majority would not be enough. The coordinator of a round in flight may be the only other node that
knows its ballot. It is always a replica and handles its own message first, so exchanging with all
replicas includes it.

This rule does not depend on R and W, and it does not affect other keys: a range counts toward their
reads as soon as it is rebuilt (`bootstrap.streaming_tracker`).
"""

from collections.abc import Callable, Collection

from kvctl_node.membership.identity import VOTES_SUSPENDED
from kvctl_node.ports import StorageEngine
from kvctl_node.topology.active_ring import ActiveRing


class VotingRights:
    """The partitions in which this node's votes are suspended."""

    def __init__(self, ring: ActiveRing, storage: StorageEngine) -> None:
        self._ring = ring
        self._storage = storage
        self.suspended: set[int] = set()
        """Empty in a cluster without linearizable keys. After a restart, all or none."""
        if storage.metadata(VOTES_SUSPENDED):
            self.suspend(None)

    def suspend(self, partitions: Collection[int] | None) -> None:
        """Stop voting in `partitions` (None for all), durably with this turn."""
        if self._ring.linearizable:
            self.suspended.update(
                range(self._ring.map.partitions) if partitions is None else partitions
            )
            self._storage.set_metadata(VOTES_SUSPENDED, b"1")

    def restore(self, missing_sources: Callable[[int], Collection[str]]) -> None:
        """Resume voting in the partitions that have no missing sources left."""
        if self.suspended:
            self.suspended = set(filter(missing_sources, self.suspended))
            if not self.suspended:
                self._storage.set_metadata(VOTES_SUSPENDED, b"")
