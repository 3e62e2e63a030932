"""The migration runner, which upgrades a stopped node's directory to the current data format."""

import os
import sqlite3
from collections.abc import Callable, Sequence
from contextlib import closing
from pathlib import Path
from struct import Struct

import msgspec

from kvctl_node.config import StorageConfig
from kvctl_node.config.node_layout import DATABASE_FILE, TABLES_DIRECTORY
from kvctl_node.errors import CorruptRecordError, DataDirectoryError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Record
from kvctl_node.storage.commit_log import LogEntry, decode_batch, read_log
from kvctl_node.storage.crash_points import CrashPoint
from kvctl_node.storage.disk.commit_marker import MARKER_INODE_KEY
from kvctl_node.storage.disk.directory_lock import lock_directory
from kvctl_node.storage.disk.wal_tail import PAGE_BYTES, read_frames
from kvctl_node.storage.hint_queues import SqliteHintQueues
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.metadata import Metadata
from kvctl_node.storage.migrations import FORMAT_VERSION, READABLE_FORMATS, v4
from kvctl_node.storage.migrations.v5_hints import (
    HintChanges,
    LegacyHint,
    attach_hint,
    read_legacy_hints,
)
from kvctl_node.storage.set_aside import Recovery
from kvctl_node.storage.sqlite_database import (
    HINTS_TABLE,
    WAL_SUFFIX,
    Database,
    adapt_table_sql,
    translate_open_error,
)
from kvctl_node.storage.sstable.manifest import update_manifest
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.table_set import TableSet
from kvctl_node.storage.sstable.writer import flush

BLOOM_BITS_PER_KEY = StorageConfig().bloom_bits_per_key
MEMTABLE_BYTES = StorageConfig().memtable_bytes
_VERSION_OFFSET = 60
"""Offset of `user_version` in the first page of an SQLite database."""
_VERSION = Struct(">I")

_OldBatch = tuple[list[LogEntry], list[tuple[str, bytes, LegacyHint | None]]]
"""A commit log batch in formats 4 and 5: records and hints. A hint is None if it was removed."""
_BATCH_DECODER: msgspec.msgpack.Decoder[_OldBatch] = msgspec.msgpack.Decoder(_OldBatch)
ProgressCallback = Callable[[int], object]


def read_format_version(home: Path) -> int:
    """Return the data format of a stopped node's directory, or 0 if it holds no data.

    Reads the file directly, because opening the database would replay and delete the write-ahead
    log, which the node must inspect first. Raises `OSError`.
    """
    path = home / DATABASE_FILE
    try:
        with path.open("rb") as file:
            page = file.read(_VERSION_OFFSET + _VERSION.size)
    except FileNotFoundError:
        return 0
    version = _VERSION.unpack_from(page, _VERSION_OFFSET)[0] if len(page) > _VERSION_OFFSET else 0
    return version or _read_format_from_wal(path.with_name(DATABASE_FILE + WAL_SUFFIX))


def _read_format_from_wal(path: Path) -> int:
    """Return the format set by the first transaction of a database that was never checkpointed."""
    for frame in read_frames(path):
        if frame.page_number == 1 and len(frame.page) == PAGE_BYTES:
            return int(_VERSION.unpack_from(frame.page, _VERSION_OFFSET)[0])
    return 0


def needs_migration(version: int) -> bool:
    """Return whether `version` is an earlier data format that must be rewritten."""
    return v4.SOURCE_FORMAT <= version < min(READABLE_FORMATS)


def decode_old_batch(batch: bytes) -> _OldBatch:
    """Decode a commit log batch of format 4 or 5. Raises `CorruptRecordError`."""
    return decode_batch(batch, _BATCH_DECODER)


def data_bytes(home: Path) -> int:
    """Return the total size of the directory's database and SSTable files. Raises `OSError`."""
    files = [*home.glob(f"{DATABASE_FILE}*"), *home.glob(f"{TABLES_DIRECTORY}/*.sqlite")]
    return sum(path.stat().st_size for path in files)


def run_migration(
    home: Path,
    *,
    owner: str,
    reap_grace_ms: int,
    on_progress: ProgressCallback,
    lost_found: LostFound | None = None,
) -> None:
    """Migrate a stopped node's directory to the current format, unless it is already current.

    `owner` is `<cluster id> <node name>`. `on_progress` is called repeatedly with the number of
    bytes read since the previous call.

    Raises `CorruptRecordError` if data that the node needs in order to start is corrupt, or another
    `StorageError`. The directory then keeps its old format and data.
    """
    descriptor = lock_directory(home)
    try:
        if needs_migration(read_format_version(home)):
            last_write_ms = _last_write_ms(home)
            Recovery(home, lost_found or LostFound(home)).before_open()
            formats = range(v4.SOURCE_FORMAT, FORMAT_VERSION + 1)
            with closing(Database(home / DATABASE_FILE, "fsync", formats)) as database:
                # An interrupted migration may have committed only to the write-ahead log.
                if needs_migration(database.format):
                    _Migration(home, database, on_progress).run(
                        owner, last_write_ms - reap_grace_ms
                    )
    except (sqlite3.Error, UnicodeDecodeError) as error:
        raise translate_open_error(error, home) from error
    except OSError as error:
        raise DataDirectoryError(f"cannot access {home}: {error.strerror}") from error
    finally:
        os.close(descriptor)


def _last_write_ms(home: Path) -> int:
    """Return the time of the node's last write. The node cannot have reaped any later tombstone.

    An empty write-ahead log is ignored, because merely reading the database creates one.
    """
    paths = (home / DATABASE_FILE, home / (DATABASE_FILE + WAL_SUFFIX))
    files = [path.stat() for path in paths if path.exists()]
    return max(file.st_mtime_ns for file in files if file.st_size) // 1_000_000


class _Migration:
    """The migration of one data directory."""

    def __init__(self, home: Path, database: Database, on_progress: ProgressCallback) -> None:
        self._home = home
        self._database = database
        self._on_progress = on_progress
        self._is_v4 = database.format == v4.SOURCE_FORMAT
        self._tables = TableSet(home / TABLES_DIRECTORY, database)
        self._metadata = Metadata(database)
        segment, sequence = self._tables.flushed_position
        self._sequence = sequence
        """Sequence number of the last commit log batch that was read."""
        self._memtable = Memtable(segment + 1)

    def run(self, owner: str, reaped_through_ms: int) -> None:
        """Run the entire migration in one transaction."""
        rewritten = self._tables.newest_first[::-1] if self._is_v4 else []
        with self._database.transaction():
            self._migrate_metadata(owner, reaped_through_ms)
            for old in rewritten:
                table_id = next(self._tables.new_ids)
                self._install(v4.migrate_table(old, table_id, self._on_progress), [old])
            changes = self._replay_log()
            self._migrate_hints(changes)
            self._flush()
            self._database.execute(f"PRAGMA user_version = {FORMAT_VERSION}")
            self._on_progress(0)
        self._on_progress(0)
        for old in rewritten:
            if not old.corruption:  # Otherwise, the node moves it to `lost+found`.
                old.path.unlink()
        self._tables.close()

    def _migrate_metadata(self, owner: str, reaped_through_ms: int) -> None:
        metadata = self._metadata
        if self._is_v4:
            metadata.set("owner", owner.encode())
            metadata.set("reaped_through", str(max(0, reaped_through_ms)).encode())
            recorded_ns, actual_ns = v4.marker_times_ns(self._home, metadata.get(MARKER_INODE_KEY))
            metadata.set(
                MARKER_INODE_KEY,
                b"" if recorded_ns == actual_ns else RebuildReason.OLD_COPY.encode(),
            )
        if self._database.has_lost_wal_tail:
            # The node checks its write-ahead log at startup, but the migration replaces that log.
            metadata.set(MARKER_INODE_KEY, RebuildReason.LOG_TRUNCATED.encode())

    def _install(self, added: SSTable, replaced: Sequence[SSTable]) -> None:
        added.open()
        update_manifest(self._database, added, replaced)
        self._tables.replace(added, replaced)

    def _migrate_record[RecordOrHint: (Record, LegacyHint)](
        self, record: RecordOrHint
    ) -> RecordOrHint:
        return v4.migrate_record(record) if self._is_v4 else record

    def _replay_log(self) -> HintChanges:
        """Apply the commit log's records, empty the log, and return its changes to hints."""
        changes: HintChanges = {}
        for sequence, _, batch in read_log(self._database, self._sequence):
            self._sequence = sequence
            entries, hints = decode_old_batch(batch)
            for partition, key, record in entries:
                self._put(partition, key, None if record is None else self._migrate_record(record))
            changes.update({(target, key): hint for target, key, hint in hints})
            self._on_progress(len(batch))
        self._database.execute("DELETE FROM log")
        return changes

    def _migrate_hints(self, changes: HintChanges) -> None:
        database = self._database
        database.execute("ALTER TABLE hints RENAME TO old_hints")
        database.execute(adapt_table_sql(HINTS_TABLE))
        queues = SqliteHintQueues(database)
        for hint in read_legacy_hints(database, changes):
            record = attach_hint(self._find_record(hint), self._migrate_record(hint), queues)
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
        self._install(
            flush(tables.directory, full, table_id, BLOOM_BITS_PER_KEY, self._on_step), ()
        )
        tables.row_cache.clear()
        self._memtable = Memtable(full.segment + 1)
        self._database.run_pending_statements()
        self._database.pending_statements.clear()

    def _find_record(self, hint: LegacyHint) -> Record | None:
        """Return the node's record for a hinted key, or None if it is missing or corrupt."""
        if hint.key in self._memtable.entries:
            return self._memtable.entries[hint.key]
        try:
            return self._tables.find(hint.partition, hint.key)
        except CorruptRecordError:
            # The hint's object replaces the corrupt record and may be older, so force a repair.
            self._metadata.set(MARKER_INODE_KEY, RebuildReason.SOME_CORRUPT.encode())
            return None

    def _on_step(self, point: CrashPoint) -> None:
        self._on_progress(0)
