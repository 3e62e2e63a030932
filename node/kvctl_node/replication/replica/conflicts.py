"""Tracking of the keys whose local record has siblings.

Every replica of a key counts its conflict, and fallback nodes may too. Per-node counts therefore
cannot be summed, nor divided by N while a node is down. The members of one replica set hold the
same keys, however, so the highest count among them is the number of conflicted keys in that set.

The storage engine persists the list of keys, so startup does not need to read any records. Data
written before the list existed must be scanned once, which happens during the first Merkle tree
build.

The list does not depend on the clock, so it includes keys whose conflict has ended because versions
expired. Counts exclude those keys. After a restart, the first counts read the listed records to
find out when their conflicts end.
"""

import math
from collections import Counter
from collections.abc import Iterable
from typing import Final

from kvctl_node.causality.dvvset import StoredObject, decode_object
from kvctl_node.causality.expiry import conflict_ends_ms, may_expire
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import StorageEngine, StoredEntry
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.events import SiblingCreated, SiblingsSettled
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import partition_of

SCAN_COMPLETE: Final = "conflicts_counted"
READS_PER_COUNT_MAX: Final = 256
"""The most records that one count reads, so that a status request cannot stall the node."""


class ConflictTracker:
    """The keys that have siblings, with a count for each partition."""

    def __init__(self, storage: StorageEngine, partitions: int, outbox: Outbox) -> None:
        self.keys = storage.conflicted
        self.changes = 0
        """The number of updates of keys that had or have siblings."""
        self._storage = storage
        self._partitions = partitions
        self._outbox = outbox
        self._counts = Counter(partition_of(key, partitions) for key in self.keys)
        self._is_complete = storage.metadata(SCAN_COMPLETE) is not None
        self._ends_ms: dict[bytes, tuple[float, int]] = {}
        """The end time and partition of each conflict that expiry will end."""
        self._unread = sorted(self.keys)
        """The keys that were listed at startup and whose end time has not been read yet."""

    def update(self, key: bytes, stored: StoredObject) -> None:
        """Update a key's conflict state from its new object, and log any change.

        Two tombstones are not a conflict, and neither are two dots of the same request.
        """
        siblings = len(stored.versions)
        is_conflicted = siblings > 1
        was_conflicted = key in self.keys
        if is_conflicted or was_conflicted:
            self.changes += 1
        if is_conflicted:
            self._note_end(key, stored)
        elif self._ends_ms:
            self._ends_ms.pop(key, None)
        if is_conflicted == was_conflicted:
            return
        self._set_conflicted(key, conflicted=is_conflicted)
        name = key.decode("utf-8", "replace")
        if is_conflicted:
            self._outbox.record(SiblingCreated(key=name, siblings=siblings))
        else:
            self._outbox.record(SiblingsSettled(key=name))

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

    def _note_end(self, key: bytes, stored: StoredObject) -> None:
        ends_ms = conflict_ends_ms(stored)
        if ends_ms == math.inf:
            self._ends_ms.pop(key, None)
        else:
            self._ends_ms[key] = (ends_ms, partition_of(key, self._partitions))

    def _read_end_times(self) -> None:
        for _ in range(min(len(self._unread), READS_PER_COUNT_MAX)):
            key = self._unread.pop()
            try:
                record = self._storage.get(partition_of(key, self._partitions), key)
            except CorruptRecordError:
                continue  # Repair replaces the record, which calls `update`.
            if record is not None and may_expire(record.content):
                self.update(key, decode_object(record.content))

    def counts_by_replica_set(self, ring: PartitionMap, now_ms: int = 0) -> dict[str, int]:
        """Return the conflict count per replica set, keyed by its sorted, space-separated names.

        Conflicts that expiry has ended by `now_ms` are not counted.
        """
        self._read_end_times()
        ended = Counter(
            partition for ends_ms, partition in self._ends_ms.values() if ends_ms <= now_ms
        )
        groups: Counter[str] = Counter()
        for partition, count in self._counts.items():
            groups[" ".join(sorted(ring.owners_of(partition)))] += count - ended[partition]
        return {names: count for names, count in groups.items() if count > 0}
