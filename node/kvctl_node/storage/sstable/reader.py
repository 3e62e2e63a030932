"""Reading an SSTable (sorted string table): an immutable SQLite file of sorted records.

    blocks(first, checksum, header, records)    `first` is the block's first sort key
    key_index(...)                              the same sort keys, ordered by key (`key_index`)

Records are stored in blocks of about fifteen per row (`block`). `writer` creates an SSTable once,
and this module only reads it. Files are opened with `immutable=1`, which disables locking,
journaling and change detection. There is no memory map and the page cache is small, so that a
node's memory use does not grow with its data. The operating system's page cache does the caching.

An SSTable never returns corrupt data. A get trusts a block only if the header's checksum matches
and the key lies between the block's first sort key and that of the next block. The key is then
either in this block or not in the SSTable. Each record has its own checksum, and the manifest
supplies the lowest and highest key, so both ends are verified too. Any read that cannot be verified
raises `CorruptRecordError`, which means that the record needs repair, not that it is absent.
"""

import errno
import os
import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial
from operator import itemgetter
from pathlib import Path
from typing import NoReturn

import msgspec

from kvctl_node.config.permissions import is_missing
from kvctl_node.errors import CORRUPTION_HINT, CorruptRecordError
from kvctl_node.ports import Position, Record
from kvctl_node.storage.disk.sqlite_uri import sqlite_uri
from kvctl_node.storage.sstable.block import (
    Block,
    BlockHeader,
    decode_block,
    decode_sort_key,
    encode_sort_key,
    header_checksum,
)
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.key_index import find_by_prefix
from kvctl_node.storage.sstable.record_codec import (
    ABSENT,
    Absent,
    ScanBatch,
    decode_payload,
    decode_payloads,
)

PAGE_CACHE_KIB = 256
COLUMNS = "first, checksum, header, records"
LARGE_BLOCK_BYTES = 32 * 1024
"""The records of a larger block are read on demand, and are not cached.

A scan needs the next key of every SSTable, but the records of only a few.
"""
BLOCKS_AHEAD_MAX = 11
"""The most blocks that a scan reads in addition to the one that it needs."""
_SELECT = (
    f"SELECT rowid, checksum, header, CASE WHEN length(records) > {LARGE_BLOCK_BYTES} THEN x'' "
    "ELSE records END FROM blocks"
)
_SELECT_BLOCK = f"{_SELECT} WHERE first <= ? ORDER BY first DESC LIMIT 1"
_SELECT_ROW = f"{_SELECT} WHERE rowid = ?"
_SELECT_FOLLOWING = f"{_SELECT} WHERE rowid > ? ORDER BY rowid LIMIT ?"
_SELECT_RECORDS = "SELECT records FROM blocks WHERE rowid = ?"
_SELECT_NEXT = "SELECT min(first) FROM blocks WHERE first > ?"

RECORD_CORRUPT = "record checksum mismatch"

CORRUPTION_ERRORS = (sqlite3.Error, TypeError, UnicodeDecodeError, msgspec.DecodeError)
"""Errors that reading a corrupt page can raise: SQLite's own errors, a column of an unexpected
type, an SQLite error message that quotes invalid UTF-8, and an undecodable header.
"""
_NOT_CORRUPTION = (errno.EACCES, errno.EPERM, errno.EMFILE, errno.ENFILE, errno.ENOMEM)


class TableDescription(msgspec.Struct, frozen=True, kw_only=True):
    """The manifest entry of an SSTable, against which the file is validated."""

    table_id: int
    first_segment: int
    """First commit log segment whose net effect the SSTable holds."""
    last_segment: int
    """Last commit log segment that the SSTable covers. Newer SSTables have higher numbers."""
    last_sequence: int
    """Sequence number of the last log batch that the SSTable covers."""
    row_count: int
    file_bytes: int
    file_checksum: int = 0
    """Unused, because every block has its own checksum. It is set in old manifests."""
    low: Position | None
    high: Position | None
    """Last key (`low` is the first). Both are None if compaction left the SSTable empty."""
    bloom_bytes: int
    bloom_checksum: int

    @property
    def file_name(self) -> str:
        """Name of the SSTable's file in the `sstables` directory."""
        return table_file_name(self.table_id)


FILE_PATTERN = "[0-9]" * 8 + ".sqlite"
"""The glob pattern for the file names of SSTables."""


def table_file_name(table_id: int) -> str:
    """Return the file name for a table ID. IDs are assigned in order of creation."""
    return f"{table_id:08d}.sqlite"


def connect_immutable(path: Path) -> sqlite3.Connection:
    """Open a file for reading, even if it is truncated. Raises one of `CORRUPTION_ERRORS`."""
    uri = sqlite_uri(path, "mode=ro&immutable=1")
    connection = sqlite3.connect(uri, uri=True, isolation_level=None, check_same_thread=False)
    with ExitStack() as cleanup:
        cleanup.callback(connection.close)
        # Without the first pragma, SQLite rejects a file that is shorter than its header says.
        for pragma in ("writable_schema = ON", f"cache_size = -{PAGE_CACHE_KIB}", "mmap_size = 0"):
            connection.execute(f"PRAGMA {pragma}")
        cleanup.pop_all()
    return connection


class SSTable:
    """One SSTable file. It must be opened by the thread that reads from it."""

    def __init__(self, directory: Path, description: TableDescription, bloom: BloomFilter) -> None:
        self.description = description
        self.bloom = bloom
        self.path = directory / description.file_name
        self.corruption = ""
        """Why the SSTable is quarantined, or "" if it is not. A quarantined SSTable still serves
        the reads that it can verify.
        """
        self.corrupt_partitions = frozenset[int]()
        """Token ranges with unreadable data. Empty until a rewrite has identified them."""
        self.unreadable_records = 0
        """Number of records that the rewrite could not read."""
        self.intact_blocks: Sequence[tuple[bytes, int]] = ()
        """The first sort key and row ID of each block that the rewrite could read. Reads use these
        where SQLite's index is corrupt, so that they see every record that the rewrite will keep.
        """
        self.patched_copy: Path | None = None
        """A temporary copy with a new first page, which is read in place of the file."""
        self.abandoned_partitions = frozenset[int]()
        """Token ranges in which the node has abandoned this SSTable's unreadable data."""
        self.lost_found_entry: Path | None = None
        """The directory that receives the file once its unreadable data has been abandoned."""
        self.low = b"" if description.low is None else encode_sort_key(*description.low)
        self.high = b"" if description.high is None else encode_sort_key(*description.high)
        self._connection: sqlite3.Connection | None = None
        self._cached_block: Block | None = None
        """The last block read. Bulk reads are in key order, so the next key is often in it."""
        self._cached_prefix = b""
        """The prefix of the last key index lookup."""
        self._prefix_partitions: set[int] | None = None
        """Token ranges that contain `_cached_prefix`, or None if the index cannot tell."""

    def quarantine(self, reason: str) -> None:
        """Mark the SSTable as corrupt. The first reason is kept."""
        self.corruption = self.corruption or reason

    def describe_corruption(self) -> str:
        """Return a message that names this quarantined SSTable and its problem."""
        problem = "is missing" if is_missing(self.path) else f"is corrupt: {self.corruption}"
        return f"SSTable {self.path.name} {problem}"

    def connect(self) -> sqlite3.Connection | None:
        """Return a new connection. If the file is missing or bad, quarantine it and return None.

        Raises `OSError` if a permission or a resource is lacking, which is not corruption.
        """
        try:
            with self.path.open("rb") as file:
                size = os.fstat(file.fileno()).st_size
            connection = connect_immutable(self.patched_copy or self.path)
        except (OSError, *CORRUPTION_ERRORS) as error:
            if isinstance(error, OSError) and error.errno in _NOT_CORRUPTION:
                raise
            self.quarantine(f"cannot open the file ({error})")
            return None
        if size != self.description.file_bytes:
            self.quarantine(f"file size is {size} bytes, expected {self.description.file_bytes}")
        return connection

    def open(self) -> None:
        """Open the file, unless it is open. Raises `OSError` as `connect` does."""
        self._connection = self._connection or self.connect()

    def reopen(self) -> None:
        """Switch to a new connection, if one can be opened. Raises `OSError` as `connect` does."""
        if (connection := self.connect()) is not None:
            self._disconnect()
            self._connection = connection

    def close(self) -> None:
        self._disconnect()
        with suppress(OSError):  # The next start deletes it.
            self.remove_patched_copy()

    def _disconnect(self) -> None:
        self._cached_block = None
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def remove_patched_copy(self) -> None:
        """Make new connections read the file itself again. Raises `OSError`."""
        if self.patched_copy is not None:
            self.patched_copy.unlink(missing_ok=True)
            self.patched_copy = None

    def find(self, sort_key: bytes) -> Record | Absent | None:
        """Look up a key in this SSTable.

        Return the key's record, or None if the SSTable has a removal marker for it. Return `ABSENT`
        if the SSTable has no entry for the key. Raises `CorruptRecordError`.
        """
        if not self.low <= sort_key <= self.high:
            return ABSENT
        block = self._block_at(sort_key)
        sort_keys = block.header.sort_keys
        index = bisect_left(sort_keys, sort_key)
        if index == len(sort_keys) or sort_keys[index] != sort_key:
            return ABSENT
        return self._read_record(block, index)

    def _read_record(self, block: Block, index: int) -> Record | None:
        """Return a verified record of a block, or None for a removal marker."""
        try:
            if not block.records and self._connection is not None:
                rows = self._connection.execute(_SELECT_RECORDS, (block.row_id,))
                block = Block(block.header, rows.fetchone()[0])
            payload = block.payload(index)
        except CORRUPTION_ERRORS as error:
            self._raise_corrupt(str(error), error)
        if payload is None:
            self._raise_corrupt(RECORD_CORRUPT)
        return decode_payload(payload)

    def scan(self, start: bytes, stop: bytes) -> Iterator[ScanBatch]:
        """Yield the entries in [start, stop) in order, in batches of one or more blocks.

        The first batch is a single block, because many callers need no more. Raises
        `CorruptRecordError` instead of skipping unreadable records.
        """
        sort_key = max(start, self.low)
        blocks_ahead = 0
        while sort_key < stop and sort_key <= self.high:
            block = self._block_at(sort_key)
            header = block.header
            begin, end = (bisect_left(header.sort_keys, bound) for bound in (sort_key, stop))
            sort_keys = header.sort_keys[begin:end]
            if sort_keys and block.records:
                payloads = block.payloads(begin, end)
                if payloads is None:
                    self._raise_corrupt(RECORD_CORRUPT)
                for next_header, next_payloads in self._blocks_after(block, stop, blocks_ahead):
                    sort_keys += next_header.sort_keys
                    payloads += next_payloads
                    header = next_header  # The scan continues after the batch's last block.
                blocks_ahead = BLOCKS_AHEAD_MAX
                yield sort_keys, decode_payloads(payloads)
            elif sort_keys:
                yield sort_keys, [partial(self._read_record, block, i) for i in range(begin, end)]
            if not header.next_sort_key:
                return
            sort_key = header.next_sort_key

    def _blocks_after(
        self, block: Block, stop: bytes, count: int
    ) -> list[tuple[BlockHeader, list[bytes]]]:
        """Return the header and payloads of up to `count` blocks that follow, with one query.

        Each block is verified, must start where the previous one says, and must end before `stop`.
        Any other block ends the list, and is left to `_block_at`. Corruption is therefore reported
        only if the scan gets that far.
        """
        found: list[tuple[BlockHeader, list[bytes]]] = []
        expected = block.header.next_sort_key
        if not count or not expected or expected >= stop or self._connection is None:
            return found
        with (
            suppress(*CORRUPTION_ERRORS),
            closing(self._connection.execute(_SELECT_FOLLOWING, (block.row_id, count))) as rows,
        ):
            for _, checksum, header, records in rows:
                if header_checksum(self.description.table_id, header) != checksum:
                    break
                following = decode_block(header, records)
                sort_keys = following.header.sort_keys
                if sort_keys[0] != expected or sort_keys[-1] >= stop or not records:
                    break
                if (payloads := following.payloads()) is None:
                    break
                found.append((following.header, payloads))
                expected = following.header.next_sort_key
        return found

    def readable_keys(self, start: bytes, stop: bytes, unreadable: set[int]) -> Iterator[bytes]:
        """Yield the sort keys in [start, stop) of the blocks whose header is intact, in order.

        Add the token ranges of the other blocks to `unreadable`.
        """
        sort_key = max(start, self.low)
        while sort_key and sort_key < stop and sort_key <= self.high:
            try:
                header = self._block_at(sort_key).header
            except CorruptRecordError:
                first, sort_key = decode_sort_key(sort_key).partition, self._skip_block(sort_key)
                last = decode_sort_key(min(sort_key, stop, self.high)).partition
                unreadable.update(range(first, last + 1))
                continue
            keys = header.sort_keys
            yield from keys[bisect_left(keys, sort_key) : bisect_left(keys, stop)]
            sort_key = header.next_sort_key

    def _skip_block(self, sort_key: bytes) -> bytes:
        """Return the start of the next block, or of the next token range if that is unknown."""
        index = bisect_right(self.intact_blocks, sort_key, key=itemgetter(0))
        starts = [first for first, _ in self.intact_blocks[index : index + 1]]
        with suppress(*CORRUPTION_ERRORS):
            if self._connection is not None:
                [first] = self._connection.execute(_SELECT_NEXT, (sort_key,)).fetchone()
                if isinstance(first, bytes) and first > sort_key:
                    starts.append(first)
        return min(starts, default=encode_sort_key(decode_sort_key(sort_key).partition + 1, b""))

    def may_contain_prefix(self, partition: int, prefix: bytes) -> bool:
        """Return False if the token range definitely has no key that starts with `prefix`.

        Raises `CorruptRecordError`.
        """
        if prefix != self._cached_prefix:
            self._prefix_partitions, self._cached_prefix = (
                self._find_prefix_partitions(prefix),
                prefix,
            )
        return self._prefix_partitions is None or partition in self._prefix_partitions

    def _find_prefix_partitions(self, prefix: bytes) -> set[int] | None:
        connection, table = self._connection, self.description
        if connection is None or self.corruption:
            return None
        try:
            sort_keys = find_by_prefix(connection, table.table_id, table.row_count, prefix)
        except (CorruptRecordError, *CORRUPTION_ERRORS) as error:
            self._raise_corrupt(f"cannot read the key index ({error})", error)
        return (
            None
            if sort_keys is None
            else {decode_sort_key(sort_key).partition for sort_key in sort_keys}
        )

    def _block_at(self, sort_key: bytes) -> Block:
        """Return the verified block that covers `sort_key`, without its records if it is large."""
        cached = self._cached_block
        if (
            cached is not None
            and cached.header.sort_keys[0] <= sort_key < cached.header.next_sort_key
        ):
            return cached
        try:
            block = self._read_block(sort_key, _SELECT_BLOCK, sort_key)
        except CorruptRecordError:
            index = bisect_right(self.intact_blocks, sort_key, key=itemgetter(0))
            if not index:
                raise
            block = self._read_block(sort_key, _SELECT_ROW, self.intact_blocks[index - 1][1])
        self._cached_block = block
        return block

    def _read_block(self, sort_key: bytes, query: str, argument: bytes | int) -> Block:
        """Return the block that a query selects, after verifying that it covers `sort_key`."""
        if self._connection is None:
            self._raise_corrupt(self.corruption or "the file is closed")
        try:
            row = self._connection.execute(query, (argument,)).fetchone()
            if row is None:
                self._raise_corrupt("the first rows are missing")
            row_id, checksum, header, records = row
            if header_checksum(self.description.table_id, header) != checksum:
                self._raise_corrupt("block checksum mismatch")
            block = decode_block(header, records, row_id)
        except CORRUPTION_ERRORS as error:
            self._raise_corrupt(str(error), error)
        if block.header.sort_keys[0] > sort_key:
            self._raise_corrupt("rows are out of order")
        if block.header.next_sort_key and block.header.next_sort_key <= sort_key:
            self._raise_corrupt("rows are missing")
        return block

    def _raise_corrupt(self, reason: str, cause: Exception | None = None) -> NoReturn:
        self.quarantine(reason)
        raise CorruptRecordError(
            f"SSTable {self.description.file_name} is corrupt: {reason}",
            hint=CORRUPTION_HINT,
        ) from cause
