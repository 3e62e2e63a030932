"""Scanning: one page of the merge of all sources, newest version first.

Every source (memtables, SSTables) yields its entries in (partition, key) order. They are merged;
of several entries with one key the newest source's counts, and removal markers are left out.

Keys that begin with a prefix lie together in each partition. Each source says in which
partitions it has some. The scan is a small one in each of those, and nothing else is read:

    partition 7: ant  bee  cat:1  cat:2  dog │ partition 8: ape  cat:3  eel │ ...
                           └── prefix cat: ─┘                    └─┘

A page is bounded in entries and bytes. It is also bounded in the work that it takes, since a region
of dropped or overwritten keys may hold thousands of them for each that is returned, and a table
without a `key_index` has to be sought through in every partition. So a page can be short, even
empty, without being the last.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from heapq import merge
from operator import itemgetter
from typing import Protocol

from kvctl_node.ports import Position, Record, ScanPage, StoredEntry
from kvctl_node.storage.sstable.block import place_of, position_of
from kvctl_node.storage.sstable.record_codec import decode_payload

EXAMINED_MIN = 1024


class Source(Protocol):
    """What can be scanned: a memtable, or an SSTable."""

    def may_have(self, partition: int, prefix: bytes) -> bool:
        """False if no key of the partition begins with `prefix`."""

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, Record | bytes | None]]:
        """Places from `start` up to `stop`, in order, each with its record; bytes are a payload."""


def scan_page(
    sources: Sequence[Source],
    start: Position,
    stop_partition: int,
    *,
    prefix: bytes,
    limit: int,
    bytes_max: int,
) -> ScanPage:
    """A page as `StorageEngine.scan` defines it; sources newest first. `CorruptRecordError`."""
    assert limit >= 1
    entries: list[StoredEntry] = []
    content_bytes = examined = 0
    examined_max = max(EXAMINED_MIN, 4 * limit)
    for first, stop, holders in _ranges(sources, place_of(*start), stop_partition, prefix):
        if examined >= examined_max:
            return ScanPage(entries, position_of(first))
        before = b""
        found = [source.scan(first, stop) for source in holders]
        # Of entries with one place, `merge` yields that of the first source before the others.
        for place, value in merge(*found, key=itemgetter(0)):
            examined += 1
            if place == before:
                continue
            if len(entries) >= limit or examined > examined_max:
                return ScanPage(entries, position_of(place))
            before = place
            record = decode_payload(value) if isinstance(value, bytes) else value
            if record is None:
                continue
            content_bytes += len(record.content)
            if entries and content_bytes > bytes_max:
                return ScanPage(entries, position_of(place))
            entries.append(StoredEntry(*position_of(place), record))
        examined += len(holders) or 1
    return ScanPage(entries, None)


def _ranges(
    sources: Sequence[Source], start: bytes, stop_partition: int, prefix: bytes
) -> Iterator[tuple[bytes, bytes, Sequence[Source]]]:
    """Where the keys with this prefix lie: first place, the one behind the last, and in whom."""
    if not prefix:
        yield start, place_of(stop_partition, b""), sources
        return
    for partition in range(position_of(start).partition, stop_partition):
        first = place_of(partition, prefix)
        last = first.rstrip(b"\xff")
        stop = last[:-1] + bytes([last[-1] + 1])
        if start < stop:
            holders = [source for source in sources if source.may_have(partition, prefix)]
            yield max(start, first), stop, holders
