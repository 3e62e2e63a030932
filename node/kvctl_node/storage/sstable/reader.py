"""SSTable (sorted string table): an immutable, sorted file of records; here, one SQLite file each.

    blocks(first, checksum, header, records)    `first` is the first place in the block
    key_index(...)                              the same places by key alone (`key_index`)

Records are stored a block at a time (`block`): about fifteen of them share a row. Tables are
written once by `sstable_writer` and only read here. They are opened `immutable=1`: no locks, no
journal, no check for changes. No memory map and a small page cache, so that a node's memory does
not grow with its data; the operating system's page cache does that work.

A table never answers from damage. A get believes a block only if its header's checksum holds and
the key lies between its first place and the first place of the block after it; then the key is in
this block or not in the table. The record has a checksum of its own. The lowest and highest key are
known from the manifest, so no end is open. Whatever cannot be proven raises `CorruptRecordError`:
it is a copy in need of repair, not proof of absence.
"""

from __future__ import annotations

import errno
import os
import sqlite3
from bisect import bisect_left
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position, Record
from kvctl_node.storage.sstable.block import (
    Block,
    decode_block,
    header_checksum,
    place_of,
    position_of,
)
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.key_index import places_with
from kvctl_node.storage.sstable.record_codec import ABSENT, Absent, decode_payload

PAGE_CACHE_KIB = 256
COLUMNS = "first, checksum, header, records"
_AT = "SELECT checksum, header, records FROM blocks WHERE first <= ? ORDER BY first DESC LIMIT 1"

RECORD_DAMAGED = "record checksum mismatch"

UNREADABLE = (sqlite3.Error, TypeError, UnicodeDecodeError, msgspec.DecodeError)
"""What reading damaged pages raises, beside wrong rows: SQLite's own verdict; a column of another
type than was written; an error message of SQLite's that quotes bytes which are no text."""


class TableDescription(msgspec.Struct, frozen=True, kw_only=True):
    """What the manifest knows of a table, and against which the table is checked."""

    table_id: int
    first_segment: int
    """The first segment of the commit log whose net effect the table holds, and..."""
    last_segment: int
    """...the last one: newer tables have higher ones."""
    last_sequence: int
    """The last log batch covered."""
    row_count: int
    file_bytes: int
    file_checksum: int = 0
    """Not looked at any more: every block has its own. Earlier versions wrote one."""
    low: Position | None
    high: Position | None
    """First and last key; None in a table without rows (everything merged into it was dropped)."""
    bloom_bytes: int
    bloom_checksum: int

    @property
    def file_name(self) -> str:
        """Name of the table's file in the directory `sstables`."""
        return table_file_name(self.table_id)


def table_file_name(table_id: int) -> str:
    """Tables are numbered in the order in which they are made."""
    return f"{table_id:08d}.sqlite"


class SSTable:
    """One table, to be opened by the thread that reads from it."""

    def __init__(self, directory: Path, description: TableDescription, bloom: BloomFilter) -> None:
        self.description = description
        self.bloom = bloom
        self.path = directory / description.file_name
        self.damage = ""
        """Why this table is in quarantine, "" if it is not. Reads that need it are then answered
        only as far as they can be proven."""
        self.holes = frozenset[int]()
        """The partitions in which something of it cannot be read, once a salvage has found out."""
        self.given_up = frozenset[int]()
        """The partitions in which the node does without what cannot be read of it."""
        self.low = b"" if description.low is None else place_of(*description.low)
        self.high = b"" if description.high is None else place_of(*description.high)
        self._connection: sqlite3.Connection | None = None
        self._latest: Block | None = None
        """The block that was read last. Who asks for many keys asks in order: the next is there."""
        self._prefix = b""
        """The prefix that was sought last, and..."""
        self._of_prefix: set[int] | None = None
        """...the partitions that have it; None if the index does not tell."""

    def condemn(self, reason: str) -> None:
        """It is damaged: quarantine."""
        self.damage = self.damage or reason

    def connect(self) -> sqlite3.Connection | None:
        """A connection to the file; None if it is no database any more: then it is condemned.

        Raises `OSError` if no file at all can be opened any more: that is no damage.
        """
        try:
            with self.path.open("rb") as file:
                size = os.fstat(file.fileno()).st_size
            uri = f"{self.path.absolute().as_uri()}?mode=ro&immutable=1"
            connection = sqlite3.connect(
                uri, uri=True, isolation_level=None, check_same_thread=False
            )
            connection.execute(f"PRAGMA cache_size = -{PAGE_CACHE_KIB}")
            connection.execute("PRAGMA mmap_size = 0")
        except (OSError, *UNREADABLE) as error:
            if isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE):
                raise
            self.condemn(f"cannot open the file ({error})")
            return None
        if size != self.description.file_bytes:
            self.condemn(f"file size is {size} bytes, expected {self.description.file_bytes}")
        return connection

    def open(self) -> None:
        """Raises `OSError` as `connect` does."""
        self._connection = self.connect()

    def close(self) -> None:
        """Release the file."""
        self._latest = None
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def find(self, place: bytes) -> Record | Absent | None:
        """The record, None if the key was dropped, `ABSENT` if provably not in this table.

        Raises `CorruptRecordError`.
        """
        if not self.low <= place <= self.high:
            return ABSENT
        block = self._block_at(place)
        places = block.header.places
        at = bisect_left(places, place)
        if at == len(places) or places[at] != place:
            return ABSENT
        payloads = block.payloads(at, at + 1)
        if payloads is None:
            self._corrupt(RECORD_DAMAGED)
        return decode_payload(payloads[0])

    def scan(self, start: bytes, stop: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Places from `start` up to `stop`, in order, and their payloads.

        Gapless, or `CorruptRecordError`.
        """
        place = max(start, self.low)
        while place < stop and place <= self.high:
            block = self._block_at(place)
            places = block.header.places
            at, end = bisect_left(places, place), bisect_left(places, stop)
            payloads = block.payloads(at, end)
            if payloads is None:
                self._corrupt(RECORD_DAMAGED)
            yield from zip(places[at:end], payloads, strict=True)
            if end < len(places) or not block.header.following:
                return
            place = block.header.following

    def may_have(self, partition: int, prefix: bytes) -> bool:
        """False: no key of the partition begins with `prefix`. Raises `CorruptRecordError`."""
        if prefix != self._prefix:
            self._of_prefix, self._prefix = self._partitions_with(prefix), prefix
        return self._of_prefix is None or partition in self._of_prefix

    def _partitions_with(self, prefix: bytes) -> set[int] | None:
        connection, table = self._connection, self.description
        if connection is None or self.damage:
            return None
        try:
            places = places_with(connection, table.table_id, table.row_count, prefix)
        except (CorruptRecordError, *UNREADABLE) as error:
            self._corrupt(f"cannot read the key index ({error})", error)
        return None if places is None else {position_of(one).partition for one in places}

    def _block_at(self, place: bytes) -> Block:
        """The block that holds everything between its first place, and so `place`, and the next."""
        latest = self._latest
        if latest is not None and latest.header.places[0] <= place < latest.header.following:
            return latest
        if self._connection is None:
            self._corrupt(self.damage or "the file is closed")
        try:
            row = self._connection.execute(_AT, (place,)).fetchone()
            if row is None:
                self._corrupt("the first rows are missing")
            checksum, header, records = row
            if header_checksum(self.description.table_id, header) != checksum:
                self._corrupt("block checksum mismatch")
            block = decode_block(header, records)
        except UNREADABLE as error:
            self._corrupt(str(error), error)
        if block.header.places[0] > place:
            self._corrupt("rows are out of order")
        if block.header.following and block.header.following <= place:
            self._corrupt("rows are missing")
        self._latest = block
        return block

    def _corrupt(self, reason: str, cause: Exception | None = None) -> NoReturn:
        self.condemn(reason)
        raise CorruptRecordError(
            f"SSTable {self.description.file_name} is corrupt: {reason}",
            hint="repair or rebuild this node from the other replicas, which can still serve the "
            "data",
        ) from cause
