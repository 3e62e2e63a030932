"""The row cache, which holds recent SSTable lookup results, including keys proven absent.

An overwrite reads its key several times within milliseconds: first for the quorum read, then to
apply the result. Most workloads also have hot keys. A hit saves a SQLite query and the decoding of
a block.

Two generations approximate LRU eviction without a linked list. New entries go into the young
generation. When that reaches half of the budget, it replaces the old generation, whose entries are
evicted. A hit in the old generation moves the entry to the young one.

Writes do not need to invalidate the cache, because reads check the memtables first and a written
key stays in a memtable until it is flushed. When a flush completes, the memtable's entries replace
the entire cache. Otherwise, frequently overwritten keys would all have to be read from the new
SSTable, on all nodes at about the same time.

The cache is cleared when corrupt data is abandoned. Compaction does not change any lookup result.
Corruption that is found later does not invalidate entries, because they were either verified when
read or written by this process. Errors are never cached.
"""

from kvctl_node.ports import Record
from kvctl_node.storage.sstable.record_codec import ABSENT, Absent

BUDGET_BYTES = 16 * 1024 * 1024
"""Combined size of both generations. After a flush, the old one is briefly as large as a memtable.
"""
CACHE_ENTRY_OVERHEAD_BYTES = 400
"""CPython's memory overhead per entry: `memtable.ENTRY_OVERHEAD_BYTES` plus one more object."""


class RowCache:
    """A bounded cache of records by key. None means that the SSTables do not hold the key."""

    def __init__(self, budget_bytes: int = BUDGET_BYTES) -> None:
        self._generation_bytes = budget_bytes // 2
        self._young: dict[bytes, Record | None] = {}
        self._old: dict[bytes, Record | None] = {}
        self._bytes = 0
        """Estimated memory use of the young generation."""

    def get(self, key: bytes) -> Record | Absent | None:
        """Return the cached result, or `ABSENT` on a cache miss."""
        record = self._young.get(key, ABSENT)
        if record is ABSENT and self._old:
            record = self._old.pop(key, ABSENT)
            if record is not ABSENT:
                self.put(key, record)
        return record

    def put(self, key: bytes, record: Record | None) -> None:
        """Cache the result of an SSTable lookup."""
        self._young[key] = record
        self._bytes += CACHE_ENTRY_OVERHEAD_BYTES + len(key)
        if record is not None:
            self._bytes += len(record.content) + len(record.recent)
        if self._bytes >= self._generation_bytes:
            self._old, self._young, self._bytes = self._young, {}, 0

    def replace_with(self, flushed: dict[bytes, Record | None]) -> None:
        """Replace the cache's contents with the entries of a flushed memtable.

        The existing entries are dropped because they may be stale.
        """
        self._young, self._old, self._bytes = {}, flushed, 0

    def clear(self) -> None:
        """Evict all entries. Call this when the contents of the SSTables change."""
        self._young, self._old, self._bytes = {}, {}, 0
