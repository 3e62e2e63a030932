"""Reading what is left of a store whose files are corrupt, incomplete or out of place.

Nothing is modified, and everything that is returned has passed its own checksum. SQLite gives up on
a write-ahead log at its first bad frame, and on a file whose first page is bad. Such files are
therefore read from a scratch copy, with all frames applied and the first page replaced.

The commit log and the manifest order the versions of a key. An SSTable that no readable manifest
entry lists has no known age, so its records are merged causally with the others. Its removal
markers are ignored, so the result can include a key whose tombstone was collected.
"""

import heapq
import sqlite3
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from functools import partial, reduce
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from shutil import copyfile
from typing import Any, Self

from kvctl_node.causality.dvvset import compute_digest, decode_object, encode_object, merge_objects
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record, StoredEntry
from kvctl_node.storage.commit_log import LogEntry, decode_entries, verify_batch
from kvctl_node.storage.disk.first_page import copy_with_new_first_page
from kvctl_node.storage.disk.wal_tail import PAGE_BYTES, apply_frames
from kvctl_node.storage.metadata import metadata_checksum
from kvctl_node.storage.migrations import READABLE_FORMATS, v4
from kvctl_node.storage.migrations.runner import (
    decode_old_batch,
    needs_migration,
    read_format_version,
)
from kvctl_node.storage.sqlite_database import SCHEMA, WAL_SUFFIX, adapt_table_sql
from kvctl_node.storage.sstable.block import decode_sort_key, encode_sort_key
from kvctl_node.storage.sstable.manifest import decode_entry
from kvctl_node.storage.sstable.reader import (
    COLUMNS,
    CORRUPTION_ERRORS,
    FILE_PATTERN,
    connect_immutable,
)
from kvctl_node.storage.sstable.record_codec import decode_payload
from kvctl_node.storage.sstable.scanner import read_block
from kvctl_node.storage.sstable.writer import CREATE_SSTABLE_SQL

BAD_ROWS_MAX = 20_000
"""A table is abandoned after this many unreadable rows in succession."""
_ERRORS = (*CORRUPTION_ERRORS, CorruptRecordError, ValueError, OverflowError)
_LOG_COLUMNS = "sequence, segment, checksum, batch"
_SELECT_METADATA = "SELECT name, value, checksum FROM metadata"
_DATABASE_QUERIES = (f"SELECT {_LOG_COLUMNS} FROM log", _SELECT_METADATA, "SELECT * FROM manifest")
_UNKNOWN_AGE = 0

_Version = tuple[bytes, int, Record | None]
"""A sort key, the age of the source (higher is newer), and the record or a removal marker."""


class DamagedStore:
    """A context manager that reads the database and the SSTables under a directory.

    Raises `OSError` if a file cannot be opened.
    """

    def __init__(self, directory: Path) -> None:
        self.metadata: dict[str, bytes] = {}
        self._directory = directory
        self._resources = ExitStack()
        self._format = read_format_version(directory)
        self._segments: dict[str, int] = {}
        """The last commit log segment of each SSTable in the manifest, by file name."""
        self._log: dict[bytes, Record | None] = {}

    def __enter__(self) -> Self:
        with self._resources as resources:
            self._scratch = Path(resources.enter_context(tempfile.TemporaryDirectory()))
            self._read_database()
            self._resources = resources.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        self._resources.close()

    def records(self) -> Iterator[StoredEntry]:
        """Yield the newest readable record of each key, in order."""
        log_age = 1 + max(self._segments.values(), default=_UNKNOWN_AGE)
        log = [(sort_key, log_age, self._log[sort_key]) for sort_key in sorted(self._log)]
        paths = sorted(self._directory.rglob(FILE_PATTERN))
        merged = heapq.merge(log, *map(self._read_table, paths), key=itemgetter(0))
        for sort_key, group in groupby(merged, key=itemgetter(0)):
            *older, (_, _, newest) = sorted(group, key=itemgetter(1))
            undated = [record for _, age, record in older if age == _UNKNOWN_AGE]
            records = [record for record in (*undated, newest) if record is not None]
            if records:
                record = reduce(_merge_records, map(self._migrate, records))
                yield StoredEntry(*decode_sort_key(sort_key), record)

    def _migrate(self, record: Record) -> Record:
        is_old = self._format not in READABLE_FORMATS and v4.is_old_record(record)
        return v4.migrate_record(record) if is_old else record

    def _read_database(self) -> None:
        path, copy = self._directory / DATABASE_FILE, self._scratch / DATABASE_FILE
        copy.touch()
        with suppress(FileNotFoundError):
            copyfile(path, copy)
        apply_frames(path.with_name(DATABASE_FILE + WAL_SUFFIX), copy)
        if copy.stat().st_size <= PAGE_BYTES:
            return  # The first page holds only the schema, so there are no rows to search for.
        database = self._connect(copy, _DATABASE_QUERIES, f"BEGIN; {adapt_table_sql(SCHEMA)}")
        database.text_factory = partial(bytes.decode, errors="replace")
        with suppress(*_ERRORS):
            for name, value, checksum in database.execute(_SELECT_METADATA):
                if isinstance(name, str) and metadata_checksum(name, value) == checksum:
                    self.metadata[name] = value
        tables = list(_read_rows(database, "* FROM manifest", decode_entry))
        self._segments = {table.file_name: table.last_segment for table in tables}
        flushed = max((table.last_sequence for table in tables), default=0)
        for batch in _read_rows(database, f"{_LOG_COLUMNS} FROM log", self._decode, flushed):
            for partition, key, record in batch:
                self._log[encode_sort_key(partition, key)] = record

    def _decode(self, row: Sequence[Any]) -> list[LogEntry]:
        batch = verify_batch(*row)
        if needs_migration(self._format):
            entries, _hints = decode_old_batch(batch)
            return entries
        return decode_entries(batch)

    def _read_table(self, path: Path) -> Iterator[_Version]:
        table = self._connect(path, [f"SELECT {COLUMNS} FROM blocks"], CREATE_SSTABLE_SQL)
        age = self._segments.get(path.name, _UNKNOWN_AGE)
        previous = b""
        number = last_intact = 0
        while number - last_intact < BAD_ROWS_MAX:
            number += 1
            block = read_block(table, int(path.stem), number)
            if block is None or block.header.sort_keys[0] <= previous:
                continue
            last_intact, previous = number, block.header.sort_keys[-1]
            for index, sort_key in enumerate(block.header.sort_keys):
                if payloads := block.payloads(index, index + 1):
                    yield sort_key, age, decode_payload(payloads[0])
            if not block.header.next_sort_key:
                return

    def _connect(self, path: Path, queries: Sequence[str], schema: str) -> sqlite3.Connection:
        """Open a file. If its schema is unusable, open a copy that has a new first page."""
        with suppress(*_ERRORS):
            connection = self._resources.enter_context(closing(connect_immutable(path)))
            for query in queries:
                connection.execute(f"{query} LIMIT 0")
            return connection
        copy = Path(tempfile.mkdtemp(dir=self._scratch), "copy")
        copy_with_new_first_page(path, copy, schema)
        return self._resources.enter_context(closing(connect_immutable(copy)))


def _read_rows[Item](
    database: sqlite3.Connection,
    selection: str,
    decode: Callable[[Sequence[Any]], Item],
    after: int = 0,
) -> Iterator[Item]:
    """Yield the rows that `decode` accepts. Their first column must be the row ID.

    Each row is a separate query, so that a bad page costs only its own rows.
    """
    query = f"SELECT {selection} WHERE rowid > ? ORDER BY rowid LIMIT 1"
    bad_rows = 0
    while bad_rows < BAD_ROWS_MAX:
        try:
            if (row := database.execute(query, (after,)).fetchone()) is None:
                return
            item = decode(row)
        except _ERRORS:
            after += 1
            bad_rows += 1
        else:
            row_id = row[0]
            if row_id > after:  # A corrupt page can return an earlier row.
                yield item
            after = max(row_id, after + 1)
            bad_rows = 0


def _merge_records(left: Record, right: Record) -> Record:
    content = encode_object(
        merge_objects(decode_object(left.content), decode_object(right.content))
    )
    hints = {hint.target: hint for hint in (*left.hints, *right.hints)}
    return Record(content, compute_digest(content), right.recent, hints=tuple(hints.values()))
