"""Writing an SSTable: blocks in order into a new file, which gets its name only when whole.

    NNNNNNNN.sqlite.tmp   bulk load, no journal, nothing synced yet
    sync, rename, sync the directory
    NNNNNNNN.sqlite       complete; not yet in the manifest

A crash leaves a file that no manifest names, and the next start removes it. Blocks go in several to
a statement: SQLite then works through all of them without the interpreter lock, where
`executemany` would take and release it for every one, and stall under a busy loop.

Runs on a background thread, and calls `on_step` after each bounded step.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from kvctl_node.ring.partitioner import hash_of
from kvctl_node.storage.crash_points import CrashPoint, OnStep
from kvctl_node.storage.disk.durable_file import sync_directory, sync_file
from kvctl_node.storage.memtable import Batch, Memtable
from kvctl_node.storage.sstable.block import (
    encode_block,
    entries_per_block,
    header_checksum,
    key_of,
    position_of,
)
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.key_index import KeyIndexWriter
from kvctl_node.storage.sstable.reader import COLUMNS, SSTable, TableDescription, table_file_name

NEW_FILE = """
PRAGMA page_size = 4096;
PRAGMA journal_mode = OFF;
PRAGMA synchronous = OFF;
PRAGMA locking_mode = EXCLUSIVE;
PRAGMA cache_size = -1024;
PRAGMA temp_store = MEMORY;
BEGIN;
CREATE TABLE blocks (
    first    BLOB PRIMARY KEY NOT NULL,
    checksum INTEGER NOT NULL,
    header   BLOB NOT NULL,
    records  BLOB NOT NULL
);
"""


class Span(NamedTuple):
    """The net effect of which segments of the commit log a table holds."""

    first_segment: int
    last_segment: int
    last_sequence: int


class _BlockWriter:
    """Puts records into blocks, and these into a new file."""

    def __init__(self, database: sqlite3.Connection, table_id: int) -> None:
        self.row_count = 0
        self.low = self.high = b""
        """First and last place."""
        self._database = database
        self._table_id = table_id
        self._places: list[bytes] = []
        self._payloads: list[bytes] = []

    def append(self, batch: Batch) -> None:
        """Add records after all earlier ones, in strictly ascending order. `sqlite3.Error`."""
        places, payloads = batch
        if not places:
            return
        assert self.high < places[0]
        self.low, self.high = self.low or places[0], places[-1]
        self.row_count += len(places)
        self._places += places
        self._payloads += payloads
        self.write()

    def write(self, *, last: bool = False) -> None:
        """Write every full block whose following place is known, or, at the end, everything."""
        places, payloads = self._places, self._payloads
        if not places:
            return
        count = entries_per_block(places, payloads)
        ends = list(range(count, len(places), count))
        if last:
            ends.append(len(places))
        values: list[bytes | int] = []
        start = 0
        for end in ends:
            following = places[end] if end < len(places) else b""
            header, records = encode_block(following, places[start:end], payloads[start:end])
            values += (places[start], header_checksum(self._table_id, header), header, records)
            start = end
        if values:
            rows = ",".join(("(?,?,?,?)",) * len(ends))
            self._database.execute(f"INSERT INTO blocks ({COLUMNS}) VALUES {rows}", values)
            del places[:start], payloads[:start]


def build_table(
    directory: Path,
    table_id: int,
    span: Span,
    batches: Iterable[Batch],
    bloom: BloomFilter,
    *,
    work: str,
    on_step: OnStep,
) -> SSTable:
    """Make a table of `batches` (in order), which are what these segments of the log hold.

    It is not open, and no manifest names it. Raises `sqlite3.Error` or `OSError`; then it leaves no
    file. `work`, "flush" or "compaction", is the first part of the crash points that are passed.
    Never synced twice after a failure: once fsync fails, what the file holds is unknown, so a retry
    starts over with a new file.
    """
    path = directory / table_file_name(table_id)
    temporary = path.with_suffix(".tmp")
    with ExitStack() as unfinished:
        unfinished.callback(temporary.unlink, missing_ok=True)
        unfinished.callback(path.unlink, missing_ok=True)
        temporary.unlink(missing_ok=True)
        with closing(sqlite3.connect(temporary, isolation_level=None)) as database:
            database.executescript(NEW_FILE)
            writer = _BlockWriter(database, table_id)
            index = KeyIndexWriter(database, table_id)
            for batch in batches:
                bloom.add(map(hash_of, map(key_of, batch[0])))
                writer.append(batch)
                index.append(batch[0])
                on_step(CrashPoint(f"{work}.batch_written"))
            writer.write(last=True)
            index.write_run()
            database.execute("COMMIT")
        on_step(CrashPoint(f"{work}.written"))
        sync_file(temporary)
        temporary.rename(path)
        sync_directory(directory)
        on_step(CrashPoint(f"{work}.renamed"))
        filter_bytes = bloom.to_bytes()
        description = TableDescription(
            table_id=table_id,
            **span._asdict(),
            row_count=writer.row_count,
            file_bytes=path.stat().st_size,
            low=position_of(writer.low) if writer.low else None,
            high=position_of(writer.high) if writer.high else None,
            bloom_bytes=len(filter_bytes),
            bloom_checksum=crc32(filter_bytes),
        )
        unfinished.pop_all()
    return SSTable(directory, description, bloom)


def flush(
    directory: Path, memtable: Memtable, table_id: int, bloom_bits_per_key: int, on_step: OnStep
) -> SSTable:
    """Make a table of a frozen memtable; as `build_table`."""
    span = Span(memtable.segment, memtable.segment, memtable.last_sequence)
    bloom = BloomFilter.for_keys(len(memtable.entries), bloom_bits_per_key)
    batches = memtable.batches()
    return build_table(directory, table_id, span, batches, bloom, work="flush", on_step=on_step)
