"""The set of live SSTables, and key lookup across them.

A get checks every SSTable's Bloom filter, then reads the candidates from newest to oldest until one
has an entry for the key. With about one false positive in a thousand, a get costs little more than
one SSTable read, regardless of the number of SSTables. Recent results are cached (`row_cache`).
"""

import sqlite3
from collections.abc import Sequence
from itertools import count
from pathlib import Path

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record
from kvctl_node.protocol.storage_paths import ReadPath
from kvctl_node.ring.partitioner import KeyHash, hash_of
from kvctl_node.storage.sqlite_database import Database
from kvctl_node.storage.sstable.block import encode_sort_key
from kvctl_node.storage.sstable.manifest import load_manifest, update_manifest
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import ABSENT
from kvctl_node.storage.sstable.row_cache import RowCache


class TableSet:
    """All SSTables in the manifest, open for reading on the event loop thread."""

    def __init__(self, directory: Path, database: Database) -> None:
        """Open the SSTables in the manifest. Unusable ones are quarantined, not omitted.

        Raises `CorruptRecordError`, `sqlite3.Error` or `OSError`.
        """
        self.directory = directory
        self.newest_first = load_manifest(directory, database)
        self.new_ids = count(
            1 + max((table.description.table_id for table in self.newest_first), default=0)
        )
        """Source of IDs for new SSTables."""
        self.row_cache = RowCache()
        """Recent lookup results. Code that changes the SSTables' contents must invalidate them."""
        self.row_cache_hits = 0
        self.bloom_negatives = 0
        self.bloom_hits = 0
        self.bloom_false_positives = 0
        self.corrupt_records = 0
        """Number of reads that failed because of corruption."""
        self._database = database
        for table in self.newest_first:
            table.open()

    @property
    def flushed_position(self) -> tuple[int, int]:
        """The last (segment, sequence) of the commit log that has been flushed, or (0, 0)."""
        if not self.newest_first:
            return 0, 0
        newest = self.newest_first[0].description
        return newest.last_segment, newest.last_sequence

    @property
    def file_bytes(self) -> int:
        """The total size of the SSTable files."""
        return sum(table.description.file_bytes for table in self.newest_first)

    def find(self, partition: int, key: bytes) -> Record | None:
        """Return the key's newest record in any SSTable, or None. Raises `CorruptRecordError`."""
        if not self.newest_first:
            return None
        cached = self.row_cache.get(key)
        if cached is ABSENT:
            return self._search(encode_sort_key(partition, key), key)
        self.row_cache_hits += 1
        return cached

    def find_with_path(self, partition: int, key: bytes) -> tuple[Record | None, ReadPath]:
        """Call `find`, and also return the path that it took.

        The path is derived from the changes in the counters, so that `find` does no work for it.
        """
        cache_hits_before = self.row_cache_hits
        hits_before = self.bloom_hits
        false_positives_before = self.bloom_false_positives
        record = self.find(partition, key)
        if self.row_cache_hits > cache_hits_before:
            return record, ReadPath(source="row_cache")
        key_hash = hash_of(key)
        passed = {table.path.name: table.bloom.may_contain(key_hash) for table in self.newest_first}
        candidates = [name for name in passed if passed[name]]
        # `find` tries the candidates in order, and stops at the first one that has the key.
        missed = self.bloom_false_positives - false_positives_before
        is_hit = self.bloom_hits > hits_before
        return record, ReadPath(
            source="sstable" if is_hit else "none",
            sstable=candidates[missed] if is_hit else "",
            ruled_out=tuple(name for name in passed if not passed[name]),
            false_positives=tuple(candidates[:missed]),
        )

    def peek(self, partition: int, key: bytes) -> tuple[Record | None, str | None]:
        """Like `find`, but bypass the row cache and the statistics, and also name the SSTable."""
        sort_key, key_hash = encode_sort_key(partition, key), hash_of(key)
        try:
            for table in self.newest_first:
                record = table.find(sort_key) if table.bloom.may_contain(key_hash) else ABSENT
                if record is not ABSENT:
                    return record, f"SSTable {table.description.table_id}"
        except CorruptRecordError:
            self.corrupt_records += 1
            raise
        return None, None

    def _search(self, sort_key: bytes, key: bytes) -> Record | None:
        key_hash = hash_of(key)
        candidates = [table for table in self.newest_first if table.bloom.may_contain(key_hash)]
        self.bloom_negatives += len(self.newest_first) - len(candidates)
        if not candidates:
            return None  # Not cached, because the Bloom filters are just as fast as the cache.
        try:
            for table in candidates:
                record = table.find(sort_key)
                if record is not ABSENT:
                    self.bloom_hits += 1
                    self.row_cache.put(key, record)
                    return record
                self.bloom_false_positives += 1
        except CorruptRecordError:
            self.corrupt_records += 1
            raise
        self.row_cache.put(key, None)
        return None

    def may_hold(self, hashes: Sequence[KeyHash]) -> set[int]:
        """Return the indexes of the hashes that the Bloom filters cannot rule out. HOT PATH."""
        candidates: set[int] = set()
        for table in self.newest_first:
            candidates.update(table.bloom.matching_indexes(hashes))
        self.bloom_negatives += len(self.newest_first) * (len(hashes) - len(candidates))
        return candidates

    def install(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        """Replace the `replaced` SSTables with `added`, both in the manifest and in memory.

        Raises `OSError` or `sqlite3.Error`, after which the call can be retried.
        """
        added.corruption = ""  # A previous attempt may have failed for a transient reason.
        added.open()
        try:
            if added.corruption:
                raise OSError(f"new SSTable {added.path.name} is corrupt: {added.corruption}")
            with self._database.transaction(added.description.bloom_bytes):
                update_manifest(self._database, added, replaced)
        except OSError, sqlite3.Error:
            added.close()
            raise
        self.replace(added, replaced)

    def replace(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        """Swap in an open SSTable for the `replaced` ones, without updating the manifest."""
        for table in replaced:
            table.close()
        kept = [table for table in self.newest_first if table not in replaced]
        self.newest_first = sorted(
            [added, *kept], key=lambda table: table.description.first_segment, reverse=True
        )

    def quarantined_tables(self) -> list[SSTable]:
        """Return the quarantined SSTables, oldest first."""
        return [table for table in reversed(self.newest_first) if table.corruption]

    def remove_unfinished(self) -> None:
        """Delete the partial output of flushes and compactions. Call this only at startup."""
        for path in self.directory.glob("[0-9]*.tmp"):
            path.unlink()

    def unlisted_files(self) -> list[Path]:
        """Return the files that are not in the manifest."""
        listed = {table.path for table in self.newest_first}
        return sorted(set(self.directory.iterdir()) - listed)

    def close(self) -> None:
        """Close all SSTables."""
        for table in self.newest_first:
            table.close()
