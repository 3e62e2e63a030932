"""Writing an SSTable to a temporary file that is renamed once it is complete.

The records are bulk-loaded into `NNNNNNNN.sqlite.tmp`, without a journal or any syncs. The writer
then syncs the file, renames it to `NNNNNNNN.sqlite` and syncs the directory. At that point the
SSTable is complete, but the manifest does not list it yet.

A crash leaves an unlisted file, which the node deletes at its next start. Each INSERT writes
several blocks, so that SQLite processes all of them without holding the GIL. `executemany` would
reacquire the GIL for every block, and stall while the event loop is busy.

The writer runs in a background thread and calls `on_step` after each bounded step.
"""

import sqlite3
from collections.abc import Iterable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple
from zlib import crc32

from kvctl_node.ring.partitioner import hash_of
from kvctl_node.storage.crash_points import CrashPoint, OnStep
from kvctl_node.storage.disk.durable_file import sync_directory, sync_file
from kvctl_node.storage.memtable import EntryBatch, Memtable
from kvctl_node.storage.sstable.block import (
    decode_sort_key,
    encode_block,
    entries_per_block,
    extract_key,
    header_checksum,
)
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.key_index import KeyIndexWriter
from kvctl_node.storage.sstable.reader import COLUMNS, SSTable, TableDescription, table_file_name

CREATE_SSTABLE_SQL = """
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
_VARIABLES_MAX = 996
"""Variables per INSERT, at four for each block. SQLite before 3.32 allows only 999."""


class SegmentSpan(NamedTuple):
    """The commit log segments whose net effect an SSTable holds."""

    first_segment: int
    last_segment: int
    last_sequence: int


class _BlockWriter:
    """Writer that groups records into blocks and inserts them into a new SSTable file."""

    def __init__(self, database: sqlite3.Connection, table_id: int) -> None:
        self.row_count = 0
        self.low = self.high = b""
        """First and last sort key appended so far."""
        self._database = database
        self._table_id = table_id
        self._sort_keys: list[bytes] = []
        self._payloads: list[bytes] = []

    def append(self, batch: EntryBatch) -> None:
        """Append records, whose sort keys must be strictly ascending. Raises `sqlite3.Error`."""
        sort_keys, payloads = batch
        if not sort_keys:
            return
        assert self.high < sort_keys[0]
        self.low, self.high = self.low or sort_keys[0], sort_keys[-1]
        self.row_count += len(sort_keys)
        self._sort_keys += sort_keys
        self._payloads += payloads
        self.write()

    def write(self, *, last: bool = False) -> None:
        """Write each full block whose successor is known. With `last`, write all that remain."""
        sort_keys, payloads = self._sort_keys, self._payloads
        if not sort_keys:
            return
        count = entries_per_block(sort_keys, payloads)
        ends = list(range(count, len(sort_keys), count))
        if last:
            ends.append(len(sort_keys))
        values: list[bytes | int] = []
        start = 0
        for end in ends:
            next_sort_key = sort_keys[end] if end < len(sort_keys) else b""
            header, records = encode_block(next_sort_key, sort_keys[start:end], payloads[start:end])
            values += (sort_keys[start], header_checksum(self._table_id, header), header, records)
            start = end
        for offset in range(0, len(values), _VARIABLES_MAX):
            chunk = values[offset : offset + _VARIABLES_MAX]
            rows = ",".join(("(?,?,?,?)",) * (len(chunk) // 4))
            self._database.execute(f"INSERT INTO blocks ({COLUMNS}) VALUES {rows}", chunk)
        del sort_keys[:start], payloads[:start]


def build_table(
    directory: Path,
    table_id: int,
    span: SegmentSpan,
    batches: Iterable[EntryBatch],
    bloom: BloomFilter,
    *,
    job_name: str,
    on_step: OnStep,
) -> SSTable:
    """Write the sorted `batches` to a new SSTable that covers the log segments in `span`.

    The result is unopened and not in the manifest. `job_name` is "flush" or "compaction", and
    prefixes the names of the crash points passed to `on_step`.

    Raises `sqlite3.Error` or `OSError`, and then leaves no file behind. After a failed fsync the
    file's content is unknown, so a retry starts over with a new file instead of syncing again.
    """
    path = directory / table_file_name(table_id)
    temporary = path.with_suffix(".tmp")
    with ExitStack() as cleanup:
        cleanup.callback(temporary.unlink, missing_ok=True)
        cleanup.callback(path.unlink, missing_ok=True)
        temporary.unlink(missing_ok=True)
        with closing(sqlite3.connect(temporary, isolation_level=None)) as database:
            database.executescript(CREATE_SSTABLE_SQL)
            writer = _BlockWriter(database, table_id)
            index = KeyIndexWriter(database, table_id)
            for batch in batches:
                bloom.add(map(hash_of, map(extract_key, batch[0])))
                writer.append(batch)
                index.append(batch[0])
                on_step(CrashPoint(f"{job_name}.batch_written"))
            writer.write(last=True)
            index.write_run()
            database.execute("COMMIT")
        on_step(CrashPoint(f"{job_name}.written"))
        sync_file(temporary)
        temporary.rename(path)
        sync_directory(directory)
        on_step(CrashPoint(f"{job_name}.renamed"))
        filter_bytes = bloom.to_bytes()
        description = TableDescription(
            table_id=table_id,
            **span._asdict(),
            row_count=writer.row_count,
            file_bytes=path.stat().st_size,
            low=decode_sort_key(writer.low) if writer.low else None,
            high=decode_sort_key(writer.high) if writer.high else None,
            bloom_bytes=len(filter_bytes),
            bloom_checksum=crc32(filter_bytes),
        )
        cleanup.pop_all()
    return SSTable(directory, description, bloom)


def flush(
    directory: Path, memtable: Memtable, table_id: int, bloom_bits_per_key: int, on_step: OnStep
) -> SSTable:
    """Write a frozen memtable to a new SSTable. See `build_table` for the errors."""
    span = SegmentSpan(memtable.segment, memtable.segment, memtable.last_sequence)
    bloom = BloomFilter.for_keys(len(memtable.entries), bloom_bits_per_key)
    batches = memtable.batches(keep_markers=memtable.segment > 1)
    return build_table(directory, table_id, span, batches, bloom, job_name="flush", on_step=on_step)
