"""Keys whose copy here has siblings: found, counted, and told of in events.

All owners of a key count it, and stand-ins may, too. So the counts of single nodes cannot be added
up, nor divided by N while a node is away. But the owners of one group hold the same keys. So the
largest count among them is the number of keys with siblings in that group.

The storage engine keeps the list, so a start reads no record to count them. Data from before that
list existed has to be read once. The first build of the Merkle tree reads all of it anyway.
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

COUNTED: Final = "conflicts_counted"


class Conflicts:
    """The keys in conflict, and how many there are in each partition."""

    def __init__(self, storage: StorageEngine, partitions: int, outbox: Outbox) -> None:
        self.keys = storage.conflicted
        self._storage = storage
        self._partitions = partitions
        self._outbox = outbox
        self._counts = Counter(partition_of(key, partitions) for key in self.keys)
        self._is_complete = storage.metadata(COUNTED) is not None

    def note(self, key: bytes, stored: StoredObject) -> None:
        """This is the copy of a key now.

        Two tombstones are no conflict, nor is a write that was minted twice.
        """
        siblings = len(stored.versions)
        if (siblings > 1) == (key in self.keys):
            return
        self._count(key, conflicted=siblings > 1)
        name = key.decode("utf-8", "replace")
        if siblings > 1:
            self._outbox.record("sibling_created", key=name, siblings=siblings)
        else:
            self._outbox.record("siblings_settled", key=name)

    def on_read(self, entries: Iterable[StoredEntry]) -> None:
        """Records as they are now, on the way through all of them."""
        if not self._is_complete:
            for _, key, record in entries:
                if key not in self.keys and len(decode_object(record.content).versions) > 1:
                    self._count(key, conflicted=True)

    def on_read_all(self) -> None:
        """From now on the list is complete."""
        if not self._is_complete:
            self._is_complete = True
            self._storage.set_metadata(COUNTED, b"1")

    def _count(self, key: bytes, *, conflicted: bool) -> None:
        self._storage.note_conflict(key, conflicted=conflicted)
        self._counts[partition_of(key, self._partitions)] += 1 if conflicted else -1

    def by_owners(self, ring: PartitionMap) -> dict[str, int]:
        """Their owners' names, sorted and joined by spaces → how many keys."""
        groups: Counter[str] = Counter()
        for partition, count in self._counts.items():
            groups[" ".join(sorted(ring.owners_of(partition)))] += count
        return {names: count for names, count in groups.items() if count > 0}
