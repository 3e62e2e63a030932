"""Tracking of the keys whose local record has siblings.

Every replica of a key counts its conflict, and fallback nodes may too. Per-node counts therefore
cannot be summed, nor divided by N while a node is down. The members of one replica set hold the
same keys, however, so the highest count among them is the number of conflicted keys in that set.

The storage engine persists the list of keys, so startup does not need to read any records. Data
written before the list existed must be scanned once, which happens during the first Merkle tree
build.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.ports import StorageEngine, StoredEntry
from kvctl_node.ports.outbox import Outbox
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import partition_of

SCAN_COMPLETE: Final = "conflicts_counted"


class ConflictTracker:
    """The keys that have siblings, with a count for each partition."""

    def __init__(self, storage: StorageEngine, partitions: int, outbox: Outbox) -> None:
        self.keys = storage.conflicted
        self._storage = storage
        self._partitions = partitions
        self._outbox = outbox
        self._counts = Counter(partition_of(key, partitions) for key in self.keys)
        self._is_complete = storage.metadata(SCAN_COMPLETE) is not None

    def update(self, key: bytes, stored: StoredObject) -> None:
        """Update a key's conflict state from its new object, and log any change.

        Two tombstones are not a conflict, and neither are two dots of the same request.
        """
        siblings = len(stored.versions)
        if (siblings > 1) == (key in self.keys):
            return
        self._set_conflicted(key, conflicted=siblings > 1)
        name = key.decode("utf-8", "replace")
        if siblings > 1:
            self._outbox.record("sibling_created", key=name, siblings=siblings)
        else:
            self._outbox.record("siblings_settled", key=name)

    def on_scanned(self, entries: Iterable[StoredEntry]) -> None:
        """Add the conflicted keys among scanned records, if the list is still incomplete."""
        if not self._is_complete:
            for _, key, record in entries:
                if key not in self.keys and len(decode_object(record.content).versions) > 1:
                    self._set_conflicted(key, conflicted=True)

    def on_scan_complete(self) -> None:
        """Mark the list as complete after a full scan."""
        if not self._is_complete:
            self._is_complete = True
            self._storage.set_metadata(SCAN_COMPLETE, b"1")

    def _set_conflicted(self, key: bytes, *, conflicted: bool) -> None:
        self._storage.note_conflict(key, conflicted=conflicted)
        self._counts[partition_of(key, self._partitions)] += 1 if conflicted else -1

    def counts_by_replica_set(self, ring: PartitionMap) -> dict[str, int]:
        """Return the conflict count per replica set, keyed by its sorted, space-separated names."""
        groups: Counter[str] = Counter()
        for partition, count in self._counts.items():
            groups[" ".join(sorted(ring.owners_of(partition)))] += count
        return {names: count for names, count in groups.items() if count > 0}
