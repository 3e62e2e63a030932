"""The memtable, which holds the newest writes in memory in front of the SSTables.

Every write goes to both the commit log and the memtable. A full memtable is *frozen* and replaced
by a new one, and a background thread flushes it to an SSTable. The frozen memtable stays readable
until that SSTable is in the manifest. The event loop never modifies a frozen memtable, so the
background thread reads it without a lock.

    key -> Record, or None: a removal marker, which hides the key in older SSTables

Entries are indexed by key alone, because a key determines its token range. A batch of keys can
therefore be inserted or looked up in a single dict operation. Keys are sorted only on demand, by a
scan or a flush, and one token range at a time: sorting 60,000 keys in one call would stall the
event loop for 50 ms.

Invariant: a memtable holds exactly the net effect of one commit log segment.
"""

from array import array
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence

from kvctl_node.ports import Record
from kvctl_node.ring.partitioner import PlacedKeys
from kvctl_node.storage.sstable.block import decode_sort_key, encode_sort_keys
from kvctl_node.storage.sstable.record_codec import ABSENT, ScanBatch, encode_payload

ENTRY_OVERHEAD_BYTES = 320
"""CPython's memory overhead per entry: a `Record`, four `bytes` headers, the digest, and the
entry's share of a dict and a list. It is counted because the memtable limit applies to memory use.
"""
BATCH_ROWS = 128
BATCH_BYTES = 256 * 1024
"""Target size of each batch that is written to an SSTable."""

EntryBatch = tuple[list[bytes], list[bytes]]
"""Sort keys in ascending order, and their payloads."""


class Memtable:
    """The net effect of one commit log segment, held in memory."""

    def __init__(self, segment: int) -> None:
        self.segment = segment
        self.last_sequence = 0
        """Sequence number of the last log batch in this memtable. Set when it is frozen."""
        self.log_bytes = 0
        """Size of this memtable's log segment. Set when it is frozen."""
        self.entries: dict[bytes, Record | None] = {}
        """Records and removal markers by key, in insertion order."""
        self._partitions = array("I")
        """Token range of each key, in the same order as `entries`."""
        self._sorted_by_partition: dict[int, list[bytes]] = {}
        """Sorted keys of each token range, for scans. Covers the first `_sorted_count` entries."""
        self._sorted_count = 0
        self.memory_bytes = 0
        """Estimated memory use."""

    def put(self, partition: int, key: bytes, record: Record | None) -> None:
        """Set the record of a key, or a removal marker if `record` is None."""
        size = 0 if record is None else len(record.content) + len(record.recent)
        replaced = self.entries.get(key, ABSENT)
        if replaced is ABSENT:
            self._partitions.append(partition)
            size += ENTRY_OVERHEAD_BYTES + len(key)
        elif replaced is not None:
            size -= len(replaced.content) + len(replaced.recent)
        self.memory_bytes += size
        self.entries[key] = record

    def put_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        """Insert records for distinct keys that are not in this memtable yet. HOT PATH."""
        keys = placed.keys
        self._partitions.extend(placed.partitions)
        self.memory_bytes += ENTRY_OVERHEAD_BYTES * len(keys) + sum(map(len, keys))
        self.memory_bytes += sum([len(record.content) + len(record.recent) for record in records])
        self.entries.update(zip(keys, records, strict=True))
        assert len(self.entries) == len(self._partitions)

    def may_hold(self, keys: Sequence[bytes]) -> set[int]:
        """Return the indexes of the `keys` that have an entry in this memtable. HOT PATH."""
        entries = self.entries
        if entries.keys().isdisjoint(keys):
            return set()
        return {index for index, key in enumerate(keys) if key in entries}

    def may_contain_prefix(self, partition: int, prefix: bytes) -> bool:
        """Return whether the token range has a key with `prefix`. Event loop thread only."""
        keys = self._sorted_keys(partition)
        index = bisect_left(keys, prefix)
        return index < len(keys) and keys[index].startswith(prefix)

    def scan(self, start: bytes, stop: bytes) -> Iterator[ScanBatch]:
        """Yield the entries in [start, stop) in order. Event loop thread only."""
        if not self.entries:
            return
        first, last = decode_sort_key(start), decode_sort_key(stop)
        for partition in range(first.partition, last.partition + 1):
            keys = self._sorted_keys(partition)
            begin = bisect_left(keys, first.key) if partition == first.partition else 0
            end = bisect_left(keys, last.key) if partition == last.partition else len(keys)
            for offset in range(begin, end, BATCH_ROWS):
                chunk = keys[offset : min(offset + BATCH_ROWS, end)]
                yield encode_sort_keys(partition, chunk), [self.entries[key] for key in chunk]

    def batches(self, *, keep_markers: bool = True) -> Iterator[EntryBatch]:
        """Yield all entries in key order, encoded. Safe on any thread once frozen.

        Without `keep_markers`, removal markers are omitted. The first segment has nothing to hide.
        """
        keys_by_partition = self._group_by_partition(0)
        mean_bytes = self.memory_bytes // max(len(self.entries), 1) + 1
        rows = max(1, min(BATCH_ROWS, BATCH_BYTES // mean_bytes))
        sort_keys: list[bytes] = []
        payloads: list[bytes] = []
        for partition in sorted(keys_by_partition):
            keys = sorted(keys_by_partition.pop(partition))
            if not keep_markers:
                keys = [key for key in keys if self.entries[key] is not None]
            for offset in range(0, len(keys), rows):
                chunk = keys[offset : offset + rows]
                sort_keys += encode_sort_keys(partition, chunk)
                payloads += map(encode_payload, map(self.entries.__getitem__, chunk))
                if len(sort_keys) >= rows:
                    yield sort_keys, payloads
                    sort_keys, payloads = [], []
        yield sort_keys, payloads

    def _sorted_keys(self, partition: int) -> list[bytes]:
        """Return a token range's keys in order, sorting any that were added since the last call."""
        if self._sorted_count < len(self.entries):
            for other, new_keys in self._group_by_partition(self._sorted_count).items():
                keys = self._sorted_by_partition.setdefault(other, [])
                keys += new_keys
                keys.sort()
            self._sorted_count = len(self.entries)
        return self._sorted_by_partition.get(partition, [])

    def _group_by_partition(self, skip: int) -> dict[int, list[bytes]]:
        """Group the keys by token range, omitting the `skip` keys that were inserted first."""
        groups: defaultdict[int, list[bytes]] = defaultdict(list)
        for partition, key in zip(
            reversed(self._partitions[skip:]), reversed(self.entries), strict=False
        ):
            groups[partition].append(key)
        return groups
