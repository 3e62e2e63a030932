"""From whatever format a stopped node's directory has to the present one."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from struct import Struct

import msgspec

from kvctl_node.config import StorageConfig
from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import CorruptRecordError, DataDirectoryError
from kvctl_node.membership.identity import IS_COPY
from kvctl_node.ports import Record
from kvctl_node.storage.commit_log import LogEntry, decode_batch, read_log
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.database import (
    HINTS_TABLE,
    PAGE_BYTES,
    WAL_SUFFIX,
    Database,
    opening_error,
    table_sql,
)
from kvctl_node.storage.disk.commit_marker import IS_BEHIND, NOTED_INODE
from kvctl_node.storage.disk.directory_lock import lock_directory
from kvctl_node.storage.disk.wal_tail import frames
from kvctl_node.storage.hint_queues import SqliteHintQueues
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.metadata import Metadata
from kvctl_node.storage.migrations import FORMAT_VERSION, v4
from kvctl_node.storage.migrations.v5_hints import Changes, OldHint, all_hints, with_hint
from kvctl_node.storage.sstable.manifest import list_table
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.table_set import TABLES_DIRECTORY, TableSet
from kvctl_node.storage.sstable.writer import flush

LOST_RECORDS = "some of its records were damaged"
"""Why it is to compare what it holds with its peers."""
BLOOM_BITS_PER_KEY = StorageConfig().bloom_bits_per_key
MEMTABLE_BYTES = StorageConfig().memtable_bytes
_VERSION_AT = 60
"""Where the first page of an SQLite database has its `user_version`."""
_VERSION = Struct(">I")

_OldBatch = tuple[list[LogEntry], list[tuple[str, bytes, OldHint | None]]]
"""What one turn wrote: records, and hints (None: removed)."""
_BATCH_DECODER = msgspec.msgpack.Decoder(_OldBatch)
Advance = Callable[[int], object]


def format_of(home: Path) -> int:
    """The data format of a stopped node's directory; 0 if it holds no data.

    The database is not opened for this: that would replay and remove its write-ahead log, which the
    node wants to look at first. Raises `OSError`.
    """
    path = home / DATABASE_FILE
    try:
        with path.open("rb") as file:
            page = file.read(_VERSION_AT + _VERSION.size)
    except FileNotFoundError:
        return 0
    version = _VERSION.unpack_from(page, _VERSION_AT)[0] if len(page) > _VERSION_AT else 0
    return version or _format_in_log(path.with_name(DATABASE_FILE + WAL_SUFFIX))


def _format_in_log(path: Path) -> int:
    """What the first transaction says; for a database that was never written back to its file."""
    for frame in frames(path):
        if frame.page_number == 1 and len(frame.page) == PAGE_BYTES:
            return int(_VERSION.unpack_from(frame.page, _VERSION_AT)[0])
    return 0


def is_older(version: int) -> bool:
    """Whether data of this format can be brought to the present one."""
    return v4.FROM <= version < FORMAT_VERSION


def data_bytes(home: Path) -> int:
    """What the files with data in a directory take. Raises `OSError`."""
    files = [*home.glob(f"{DATABASE_FILE}*"), *home.glob(f"{TABLES_DIRECTORY}/*.sqlite")]
    return sum(path.stat().st_size for path in files)


def bring_up_to_date(home: Path, *, owner: str, reap_grace_ms: int, advance: Advance) -> None:
    """Bring a stopped node's directory to the present format; nothing to do if it has that already.

    `owner` is `<cluster id> <node name>`; `advance` is told of each so many bytes that were read.
    Raises `CorruptRecordError` if something is damaged without which the node cannot start, or
    another `StorageError`. Then nothing has changed.
    """
    descriptor = lock_directory(home)
    try:
        if is_older(format_of(home)):
            wrote_ms = _last_write_ms(home)
            formats = range(v4.FROM, FORMAT_VERSION + 1)
            with closing(Database(home / DATABASE_FILE, "fsync", formats)) as database:
                # If it was killed after its transaction, only the write-ahead log had that.
                if database.format < FORMAT_VERSION:
                    _Conversion(home, database, advance).run(owner, wrote_ms - reap_grace_ms)
    except (sqlite3.Error, UnicodeDecodeError) as error:
        raise opening_error(error, home) from error
    except OSError as error:
        raise DataDirectoryError(f"cannot access {home}: {error.strerror}") from error
    finally:
        os.close(descriptor)


def _last_write_ms(home: Path) -> int:
    """When the node last wrote: what it may have forgotten by then, it has not forgotten since.

    An empty write-ahead log is left by whoever only reads the database.
    """
    paths = (home / DATABASE_FILE, home / (DATABASE_FILE + WAL_SUFFIX))
    files = [path.stat() for path in paths if path.exists()]
    return max(file.st_mtime_ns for file in files if file.st_size) // 1_000_000


class _Conversion:
    """Of the data in one directory."""

    def __init__(self, home: Path, database: Database, advance: Advance) -> None:
        self._home = home
        self._database = database
        self._advance = advance
        self._is_first = database.format == v4.FROM
        self._tables = TableSet(home / TABLES_DIRECTORY, database)
        self._metadata = Metadata(database)
        segment, sequence = self._tables.released
        self._sequence = sequence
        """The last batch of the log that was read."""
        self._memtable = Memtable(segment + 1)

    def run(self, owner: str, forgotten_ms: int) -> None:
        """All of it in one transaction."""
        with self._database.transaction():
            self._note(owner, forgotten_ms)
            if self._is_first:
                for old in reversed(self._tables.newest_first):
                    table_id = next(self._tables.new_ids)
                    self._take(v4.renewed_table(old, table_id, self._advance), [old])
            changes = self._replay_log()
            self._make_notes_of_hints(changes)
            self._flush()
            self._database.execute(f"PRAGMA user_version = {FORMAT_VERSION}")
            self._advance(0)
        self._advance(0)
        self._tables.remove_unlisted()
        self._tables.close()

    def _note(self, owner: str, forgotten_ms: int) -> None:
        metadata = self._metadata
        if self._is_first:
            metadata.set("owner", owner.encode())
            metadata.set("reaped_through", str(max(0, forgotten_ms)).encode())
            noted_ns, found_ns = v4.began_ns(self._home, metadata.get(NOTED_INODE))
            metadata.set(NOTED_INODE, b"" if noted_ns == found_ns else IS_COPY.encode())
        if self._database.lost_its_tail:
            # A node asks this of its log when it starts, and by then the log will be another one.
            metadata.set(NOTED_INODE, IS_BEHIND.encode())

    def _take(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        added.open()
        list_table(self._database, added, replaced)
        self._tables.replace(added, replaced)

    def _renew(self, copy: v4.Copy) -> v4.Copy:
        return v4.renewed(copy) if self._is_first else copy

    def _replay_log(self) -> Changes:
        """Put its records, and empty it; returns what it says of hints."""
        changes: Changes = {}
        for sequence, _, batch in read_log(self._database, self._sequence):
            self._sequence = sequence
            entries, hints = decode_batch(batch, _BATCH_DECODER)
            for partition, key, record in entries:
                self._put(partition, key, None if record is None else self._renew(record))
            changes.update({(target, key): hint for target, key, hint in hints})
            self._advance(len(batch))
        self._database.execute("DELETE FROM log")
        return changes

    def _make_notes_of_hints(self, changes: Changes) -> None:
        database = self._database
        database.execute("ALTER TABLE hints RENAME TO old_hints")
        database.execute(table_sql(HINTS_TABLE))
        queues = SqliteHintQueues(database)
        for hint in all_hints(database, changes):
            record = with_hint(self._held(hint), self._renew(hint), queues)
            self._put(hint.partition, hint.key, record)
        database.execute("DROP TABLE old_hints")

    def _put(self, partition: int, key: bytes, record: Record | None) -> None:
        if self._memtable.memory_bytes >= MEMTABLE_BYTES:
            self._flush()
        self._memtable.put(partition, key, record)

    def _flush(self) -> None:
        """What is in memory becomes a table, and rows of the database."""
        full, tables = self._memtable, self._tables
        full.last_sequence = self._sequence
        table_id = next(tables.new_ids)
        self._take(flush(tables.directory, full, table_id, BLOOM_BITS_PER_KEY, self._on_step), ())
        tables.answers.clear()
        self._memtable = Memtable(full.segment + 1)
        self._database.write_notes()
        self._database.notes.clear()

    def _held(self, hint: OldHint) -> Record | None:
        """What the node holds of a hinted key."""
        if hint.key in self._memtable.entries:
            return self._memtable.entries[hint.key]
        try:
            return self._tables.find(hint.partition, hint.key)
        except CorruptRecordError:
            # What the hint has takes its place, and may be older.
            self._metadata.set(NOTED_INODE, LOST_RECORDS.encode())
            return None

    def _on_step(self, point: CrashPoint) -> None:
        self._advance(0)
