"""Paged scans over the merged contents of all memtables and SSTables.

Each source yields its entries in (partition, key) order. If several sources have the same key, the
newest one wins. Removal markers are omitted from the result. Entries move in batches, such as the
records of one block, so that no Python code runs for each of them in the common case.

Keys with a common prefix are contiguous within each token range. A prefix scan asks each source
which ranges contain such keys, and reads only those spans:

    partition 7: ant  bee  cat:1  cat:2  dog │ partition 8: ape  cat:3  eel │ ...
                           └── prefix cat: ─┘                    └─┘

A page is bounded in entries and bytes. The work per page is bounded too, because a region may
contain thousands of dropped or overwritten entries for each live one, and an SSTable without a key
index needs a seek in every token range. A page can therefore be short, or even empty, without being
the last.
"""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from operator import attrgetter
from typing import Protocol, cast

from msgspec.structs import replace

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position, Record, ScanPage
from kvctl_node.storage.sstable.block import (
    decode_sort_key,
    encode_sort_key,
    extract_key,
    extract_partitions,
)
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import LazyRecord, ScanBatch
from kvctl_node.storage.sstable.table_set import TableSet

EXAMINED_MIN = 1024
SEEKS_MAX = 2048
"""The most seeks for one page of a prefix scan. A seek costs much more than an entry."""

_content_of = attrgetter("content")


class ScanSource(Protocol):
    """A memtable or an SSTable."""

    def may_contain_prefix(self, partition: int, prefix: bytes) -> bool:
        """Return False if the token range definitely has no key that starts with `prefix`."""

    def scan(self, start: bytes, stop: bytes) -> Iterator[ScanBatch]:
        """Yield the entries whose sort keys are in [start, stop), in order."""


class ReadableRecords:
    """A scan source that skips corrupt data, and adds its token ranges to `unreadable`.

    The SSTable supplies only the keys. Each record comes from a lookup in all SSTables, so that an
    unreadable record never exposes the older version that it replaced.
    """

    def __init__(self, table: SSTable, tables: TableSet, unreadable: set[int]) -> None:
        self._table, self._tables, self._unreadable = table, tables, unreadable

    def may_contain_prefix(self, partition: int, prefix: bytes) -> bool:
        try:
            return self._table.may_contain_prefix(partition, prefix)
        except CorruptRecordError:
            return True  # Only the key index is corrupt.

    def scan(self, start: bytes, stop: bytes) -> Iterator[ScanBatch]:
        for sort_key in self._table.readable_keys(start, stop, self._unreadable):
            yield [sort_key], [partial(self._find, decode_sort_key(sort_key))]

    def _find(self, position: Position) -> Record | None:
        try:
            return self._tables.find(*position)
        except CorruptRecordError:
            self._unreadable.add(position.partition)
            return None


class _PageBuilder:
    """The records of a page, which accepts entries until it reaches a limit."""

    def __init__(self, limit: int, bytes_max: int) -> None:
        self._limit, self._bytes_max = limit, bytes_max
        self._sort_keys: list[bytes] = []
        self._records: list[Record] = []
        self._content_bytes = 0

    def add(self, batch: ScanBatch) -> bytes | None:
        """Add the entries that fit. Return the sort key of the first that does not, if any."""
        sort_keys, values = batch
        # Add the batch in one step if it fits, and has no removal markers or lazy records.
        if len(self._records) + len(values) <= self._limit and set(map(type, values)) == {Record}:
            records = cast("Sequence[Record]", values)
            content_bytes = self._content_bytes + sum(map(len, map(_content_of, records)))
            if content_bytes <= self._bytes_max:
                self._sort_keys += sort_keys
                self._records += records
                self._content_bytes = content_bytes
                return None
        for sort_key, value in zip(sort_keys, values, strict=True):
            if not self._add_entry(sort_key, value):
                return sort_key
        return None

    def _add_entry(self, sort_key: bytes, value: Record | LazyRecord | None) -> bool:
        """Add a record, or skip a removal marker. Return False if the page is full."""
        if len(self._records) >= self._limit:
            return False
        if callable(value):
            if self._records and self._content_bytes >= self._bytes_max:
                return False
            value = value()
        if value is not None:
            self._content_bytes += len(value.content)
            if self._records and self._content_bytes > self._bytes_max:
                return False
            self._sort_keys.append(sort_key)
            self._records.append(value)
        return True

    def finish(self, next_sort_key: bytes | None) -> ScanPage:
        """Return the page, which ends before `next_sort_key`, or is the last if that is None."""
        return ScanPage(
            extract_partitions(self._sort_keys),
            list(map(extract_key, self._sort_keys)),
            self._records,
            None if next_sort_key is None else decode_sort_key(next_sort_key),
        )


def scan_store(
    memtables: Sequence[ScanSource],
    tables: TableSet,
    read: Callable[[Sequence[ScanSource]], ScanPage],
    *,
    skip_corrupt: bool,
) -> ScanPage:
    """Call `read` on the memtables, which must be ordered newest first, and on the SSTables.

    Raises `CorruptRecordError`, unless `skip_corrupt` is set.
    """
    try:
        return read([*memtables, *tables.newest_first])
    except CorruptRecordError:
        tables.corrupt_records += 1
        if not skip_corrupt:
            raise
    unreadable: set[int] = set()
    readable = [ReadableRecords(table, tables, unreadable) for table in tables.newest_first]
    page = read([*memtables, *readable])
    problems = tuple(table.describe_corruption() for table in tables.quarantined_tables())
    return replace(page, unreadable=frozenset(unreadable), problems=problems if unreadable else ())


def scan_page(
    sources: Sequence[ScanSource],
    start: Position,
    stop_partition: int,
    *,
    prefix: bytes,
    limit: int,
    bytes_max: int,
) -> ScanPage:
    """Return a page as specified by `StorageEngine.scan`, given `sources` ordered newest first.

    Raises `CorruptRecordError`.
    """
    assert limit >= 1
    page = _PageBuilder(limit, bytes_max)
    examined = seeks = 0
    examined_max = max(EXAMINED_MIN, 4 * limit)
    for first, stop, candidates in _prefix_spans(
        sources, encode_sort_key(*start), stop_partition, prefix
    ):
        if examined + seeks >= examined_max or seeks >= SEEKS_MAX:
            return page.finish(first)
        for batch, count in _merge([source.scan(first, stop) for source in candidates]):
            if examined + seeks >= examined_max:
                return page.finish(batch[0][0])
            if (left_out := page.add(batch)) is not None:
                return page.finish(left_out)
            examined += count
        seeks += len(candidates) or 1
    return page.finish(None)


def _merge(scans: Sequence[Iterator[ScanBatch]]) -> Iterator[tuple[ScanBatch, int]]:
    """Merge the scans of several sources, which are ordered newest first. HOT PATH.

    Yield each batch with the number of entries that it was merged from. A batch ends at the last
    key up to which every source has been read, so it has the newest entry of each of its keys.
    """
    # Each head holds the unmerged sort keys and values of one source, and its scan. The heads are
    # ordered oldest first, so that a newer entry replaces an older one in `newest`.
    heads = [(*batch, scan) for scan in reversed(scans) if (batch := next(scan, None))]
    while len(heads) > 1:
        bound = min([sort_keys[-1] for sort_keys, _, _ in heads])
        newest: dict[bytes, Record | LazyRecord | None] = {}
        total = 0
        remaining = []
        for sort_keys, values, scan in heads:
            count = bisect_right(sort_keys, bound)
            newest.update(zip(sort_keys[:count], values, strict=False))
            total += count
            remaining.append((sort_keys[count:], values[count:], scan))
        merged_keys = sorted(newest)
        yield (merged_keys, list(map(newest.__getitem__, merged_keys))), total
        heads = []
        for sort_keys, values, scan in remaining:
            if sort_keys:
                heads.append((sort_keys, values, scan))
            elif batch := next(scan, None):
                heads.append((*batch, scan))
    for sort_keys, values, scan in heads:
        yield (sort_keys, values), len(sort_keys)
        for batch in scan:
            yield batch, len(batch[0])


def _prefix_spans(
    sources: Sequence[ScanSource], start: bytes, stop_partition: int, prefix: bytes
) -> Iterator[tuple[bytes, bytes, Sequence[ScanSource]]]:
    """Yield (start, exclusive stop, sources to read) for each span that can contain `prefix`."""
    if not prefix:
        yield start, encode_sort_key(stop_partition, b""), sources
        return
    for partition in range(decode_sort_key(start).partition, stop_partition):
        first = encode_sort_key(partition, prefix)
        last = first.rstrip(b"\xff")
        stop = last[:-1] + bytes([last[-1] + 1])
        if start < stop:
            candidates = [
                source for source in sources if source.may_contain_prefix(partition, prefix)
            ]
            yield max(start, first), stop, candidates
