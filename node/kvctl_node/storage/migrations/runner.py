"""The migration runner, which upgrades a stopped node's directory to the current data format."""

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
"""Stale-disk reason that makes the node repair its data from the other replicas."""
BLOOM_BITS_PER_KEY = StorageConfig().bloom_bits_per_key
MEMTABLE_BYTES = StorageConfig().memtable_bytes
_VERSION_AT = 60
"""Offset of `user_version` in the first page of an SQLite database."""
_VERSION = Struct(">I")

_OldBatch = tuple[list[LogEntry], list[tuple[str, bytes, OldHint | None]]]
"""A commit log batch in formats 4 and 5: records and hints. A hint is None if it was removed."""
_BATCH_DECODER = msgspec.msgpack.Decoder(_OldBatch)
Advance = Callable[[int], object]


def format_of(home: Path) -> int:
    """Return the data format of a stopped node's directory, or 0 if it holds no data.

    Reads the file directly, because opening the database would replay and delete the write-ahead
    log, which the node must inspect first. Raises `OSError`.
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
    """Return the format set by the first transaction of a database that was never checkpointed."""
    for frame in frames(path):
        if frame.page_number == 1 and len(frame.page) == PAGE_BYTES:
            return int(_VERSION.unpack_from(frame.page, _VERSION_AT)[0])
    return 0


def is_older(version: int) -> bool:
    """Return whether `version` is an earlier data format that can be migrated."""
    return v4.FROM <= version < FORMAT_VERSION


def data_bytes(home: Path) -> int:
    """Return the total size of the directory's database and SSTable files. Raises `OSError`."""
    files = [*home.glob(f"{DATABASE_FILE}*"), *home.glob(f"{TABLES_DIRECTORY}/*.sqlite")]
    return sum(path.stat().st_size for path in files)


def bring_up_to_date(home: Path, *, owner: str, reap_grace_ms: int, advance: Advance) -> None:
    """Migrate a stopped node's directory to the current format, unless it is already current.

    `owner` is `<cluster id> <node name>`. `on_progress` is called repeatedly with the number of
    bytes read since the previous call.

    Raises `CorruptRecordError` if data that the node needs in order to start is corrupt, or another
    `StorageError`. The directory then keeps its old format and data.
    """
    descriptor = lock_directory(home)
    try:
        if is_older(format_of(home)):
            last_write_ms = _last_write_ms(home)
            formats = range(v4.FROM, FORMAT_VERSION + 1)
            with closing(Database(home / DATABASE_FILE, "fsync", formats)) as database:
                # An interrupted migration may have committed only to the write-ahead log.
                if database.format < FORMAT_VERSION:
                    _Conversion(home, database, advance).run(owner, last_write_ms - reap_grace_ms)
    except (sqlite3.Error, UnicodeDecodeError) as error:
        raise opening_error(error, home) from error
    except OSError as error:
        raise DataDirectoryError(f"cannot access {home}: {error.strerror}") from error
    finally:
        os.close(descriptor)


def _last_write_ms(home: Path) -> int:
    """Return the time of the node's last write, which bounds the tombstones it can have reaped.

    An empty write-ahead log is ignored, because merely reading the database creates one.
    """
    paths = (home / DATABASE_FILE, home / (DATABASE_FILE + WAL_SUFFIX))
    files = [path.stat() for path in paths if path.exists()]
    return max(file.st_mtime_ns for file in files if file.st_size) // 1_000_000


class _Conversion:
    """The migration of one data directory."""

    def __init__(self, home: Path, database: Database, advance: Advance) -> None:
        self._home = home
        self._database = database
        self._advance = advance
        self._is_first = database.format == v4.FROM
        self._tables = TableSet(home / TABLES_DIRECTORY, database)
        self._metadata = Metadata(database)
        segment, sequence = self._tables.released
        self._sequence = sequence
        """Sequence number of the last commit log batch that was read."""
        self._memtable = Memtable(segment + 1)

    def run(self, owner: str, forgotten_ms: int) -> None:
        """Run the entire migration in one transaction."""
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
            recorded_ns, actual_ns = v4.began_ns(self._home, metadata.get(NOTED_INODE))
            metadata.set(NOTED_INODE, b"" if recorded_ns == actual_ns else IS_COPY.encode())
        if self._database.lost_its_tail:
            # The node checks its write-ahead log at startup, but the migration replaces that log.
            metadata.set(NOTED_INODE, IS_BEHIND.encode())

    def _take(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        added.open()
        list_table(self._database, added, replaced)
        self._tables.replace(added, replaced)

    def _renew(self, copy: v4.Copy) -> v4.Copy:
        return v4.renewed(copy) if self._is_first else copy

    def _replay_log(self) -> Changes:
        """Apply the commit log's records, empty the log, and return its changes to hints."""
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
        """Flush the memtable to an SSTable and execute the pending statements."""
        full, tables = self._memtable, self._tables
        full.last_sequence = self._sequence
        table_id = next(tables.new_ids)
        self._take(flush(tables.directory, full, table_id, BLOOM_BITS_PER_KEY, self._on_step), ())
        tables.answers.clear()
        self._memtable = Memtable(full.segment + 1)
        self._database.write_notes()
        self._database.notes.clear()

    def _held(self, hint: OldHint) -> Record | None:
        """Return the node's record for a hinted key, or None if it is missing or corrupt."""
        if hint.key in self._memtable.entries:
            return self._memtable.entries[hint.key]
        try:
            return self._tables.find(hint.partition, hint.key)
        except CorruptRecordError:
            # The hint's object replaces the corrupt record and may be older, so force a repair.
            self._metadata.set(NOTED_INODE, LOST_RECORDS.encode())
            return None

    def _on_step(self, point: CrashPoint) -> None:
        self._advance(0)
