"""The memtable: the newest writes, in memory, in front of the SSTables.

Every write goes to the commit log and in here. When the memtable is full it is *frozen*, a new one
takes its place, and a background thread writes the frozen one into an SSTable. Until that table is
in the manifest the frozen memtable stays readable. The loop's thread never changes a frozen
memtable, so the background thread reads it without a lock.

    key -> Record, or None: a removal marker, which hides what older tables hold

Entries are found by key alone, since a key has one partition; so new keys go in, and many are
looked for, in one step each. Order is made when somebody asks for it: a scan, and the flush, each
put the keys into their partitions, and sort one partition at a time: sorting 60,000 keys at once
would stall the loop for 50 ms.

Invariant: a memtable holds exactly the net effect of one segment of the commit log.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence

from kvctl_node.ports import Record
from kvctl_node.ring.partitioner import PlacedKeys
from kvctl_node.storage.sstable.block import place_of, places_of, position_of
from kvctl_node.storage.sstable.record_codec import ABSENT, encode_payload

ENTRY_OVERHEAD_BYTES = 320
"""What CPython needs per entry beside the bytes of key and content: a Record, the headers of four
bytes objects, the digest, and the entry's share of a dict and a list. The limit is on memory."""
BATCH_ROWS = 128
BATCH_BYTES = 256 * 1024
"""So much at once is written into a table."""

Batch = tuple[list[bytes], list[bytes]]
"""Places in ascending order, and the payload of each."""


class Memtable:
    """The writes of one segment of the commit log."""

    def __init__(self, segment: int) -> None:
        self.segment = segment
        self.last_sequence = 0
        """The last log batch it holds; set when it is frozen, and..."""
        self.log_bytes = 0
        """...the size of its segment of the log."""
        self.entries: dict[bytes, Record | None] = {}
        """In the order in which the keys came, and..."""
        self._partitions = array("I")
        """...the partition of each."""
        self._in_order: dict[int, list[bytes]] = {}
        """Partition → its keys, sorted, of the first `_ordered` keys; for scans."""
        self._ordered = 0
        self.memory_bytes = 0
        """Estimate of the memory held."""

    def put(self, partition: int, key: bytes, record: Record | None) -> None:
        """Set the record of a key; None leaves a removal marker."""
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
        """Set the records of different keys, which it knows nothing of. HOT PATH."""
        keys = placed.keys
        self._partitions.extend(placed.partitions)
        self.memory_bytes += ENTRY_OVERHEAD_BYTES * len(keys) + sum(map(len, keys))
        self.memory_bytes += sum([len(one.content) + len(one.recent) for one in records])
        self.entries.update(zip(keys, records, strict=True))
        assert len(self.entries) == len(self._partitions)

    def may_hold(self, keys: Sequence[bytes]) -> set[int]:
        """Which of these keys, by index, this memtable knows something of. HOT PATH."""
        known = self.entries
        if known.keys().isdisjoint(keys):
            return set()
        return {at for at, key in enumerate(keys) if key in known}

    def may_have(self, partition: int, prefix: bytes) -> bool:
        """Whether a key of the partition begins with `prefix`. On the loop's thread."""
        keys = self._sorted_keys(partition)
        at = bisect_left(keys, prefix)
        return at < len(keys) and keys[at].startswith(prefix)

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, Record | None]]:
        """Places from `start` up to `stop`, in order, with their records. On the loop's thread."""
        first, last = position_of(start), position_of(stop)
        for partition in range(first.partition, last.partition + 1):
            keys = self._sorted_keys(partition)
            at = bisect_left(keys, first.key) if partition == first.partition else 0
            end = bisect_left(keys, last.key) if partition == last.partition else len(keys)
            for key in keys[at:end]:
                yield place_of(partition, key), self.entries[key]

    def batches(self) -> Iterator[Batch]:
        """Everything in order, encoded. On any thread, when frozen."""
        of_partition = self._by_partition(0)
        mean_bytes = self.memory_bytes // max(len(self.entries), 1) + 1
        rows = max(1, min(BATCH_ROWS, BATCH_BYTES // mean_bytes))
        places: list[bytes] = []
        payloads: list[bytes] = []
        for partition in sorted(of_partition):
            keys = sorted(of_partition.pop(partition))
            for at in range(0, len(keys), rows):
                part = keys[at : at + rows]
                places += places_of(partition, part)
                payloads += map(encode_payload, map(self.entries.__getitem__, part))
                if len(places) >= rows:
                    yield places, payloads
                    places, payloads = [], []
        yield places, payloads

    def _sorted_keys(self, partition: int) -> list[bytes]:
        """What came since the last scan is put in order first: half a microsecond for each key."""
        if self._ordered < len(self.entries):
            for other, new in self._by_partition(self._ordered).items():
                keys = self._in_order.setdefault(other, [])
                keys += new
                keys.sort()
            self._ordered = len(self.entries)
        return self._in_order.get(partition, [])

    def _by_partition(self, first: int) -> dict[int, list[bytes]]:
        """Partition → its keys, without the `first` ones of all."""
        found: defaultdict[int, list[bytes]] = defaultdict(list)
        for partition, key in zip(
            reversed(self._partitions[first:]), reversed(self.entries), strict=False
        ):
            found[partition].append(key)
        return found
