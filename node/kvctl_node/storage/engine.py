"""The storage engine: a durable, sorted map from (partition, key) to `Record`, on SQLite.

This module contains the read and write paths. See `kvctl_node.storage` for an overview.

The caller must use the engine from one thread, call `commit` at the end of every turn, exit the
process if `commit` raises, and call `maintain` afterward. A turn's writes become durable
atomically.
"""

import math
import os
import sqlite3
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path

from kvctl_node.config import StorageConfig
from kvctl_node.config.node_layout import DATABASE_FILE, TABLES_DIRECTORY
from kvctl_node.errors import CorruptRecordError, DataDirectoryError, StorageError
from kvctl_node.membership.identity import has_rebooted, may_have_unsynced_commits
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Position, Record, ScanPage
from kvctl_node.protocol.status import StorageStats
from kvctl_node.protocol.storage_paths import ReadPath, WritePath
from kvctl_node.ring.partitioner import PlacedKeys
from kvctl_node.storage.commit_log import CommitLog
from kvctl_node.storage.crash_points import CrashPoint, OnStep
from kvctl_node.storage.disk.access import check_access, translate_os_error
from kvctl_node.storage.disk.commit_marker import MARKER_INODE_KEY, CommitMarker
from kvctl_node.storage.disk.directory_lock import lock_directory
from kvctl_node.storage.disk.durable_file import make_directory, sync_directory
from kvctl_node.storage.disk.free_space import free_disk_bytes
from kvctl_node.storage.disk.leftover_wal import set_aside_leftover_wal
from kvctl_node.storage.hint_queues import SqliteHintQueues
from kvctl_node.storage.lost_found import LostFound
from kvctl_node.storage.maintenance import Maintenance
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.metadata import ConflictedKeys, Metadata
from kvctl_node.storage.scan import ScanSource, scan_page, scan_store
from kvctl_node.storage.set_aside import Recovery
from kvctl_node.storage.space_reclaimer import SpaceReclaimer
from kvctl_node.storage.sqlite_database import Database, translate_error, translate_open_error
from kvctl_node.storage.sstable.record_codec import ABSENT
from kvctl_node.storage.sstable.table_set import TableSet

SEGMENT_BYTES_FACTOR = 4
"""A log segment is closed at this multiple of the memtable limit even if its memtable is small, so
that repeatedly overwriting one key cannot make the log grow without bound.
"""
PACED_FILL_MAX = 0.5
"""A flush is paced only until the next memtable is this full."""
PARTITIONS_KEY = "storage.partitions"
"""Metadata key for the number of token ranges that the directory was created with."""


class SqliteStorageEngine:
    """The `StorageEngine` implementation that real nodes use. Create it with `open`.

    The methods are documented in `kvctl_node.ports.StorageEngine`.
    """

    def __init__(
        self,
        directory: Path,
        config: StorageConfig,
        marker: CommitMarker,
        database: Database,
        *,
        recovery: Recovery,
        free_bytes: Callable[[], int],
        on_step: OnStep | None,
    ) -> None:
        """Read the manifest and replay the commit log. Raises `StorageError` or `sqlite3.Error`."""
        self._config = config
        self._resources = ExitStack()
        """Resources to release when the engine closes."""
        self._free_bytes = free_bytes
        self._recovery = recovery
        self.preserve, self.settle_loss = recovery.preserve, recovery.settle_loss
        self.commit_marker = marker
        """The commit marker, which also detects that the data directory was moved or deleted."""
        self.database = database
        self.commit_durations_s = (0.0, 0.0)
        self.on_step = on_step
        """Optional hook that is called at each crash point (`crash_points`)."""
        self._failed = False
        metadata, conflicts = Metadata(database), ConflictedKeys(database)
        self._metadata = metadata
        self.metadata, self.set_metadata = metadata.get, metadata.set
        self.conflicted, self.note_conflict = conflicts.keys, conflicts.update
        self._flush_through = 0
        """The last commit log segment that an operator has asked to flush."""
        self._needs_sync = False
        """Whether this turn's commit must survive a power failure."""
        self._write_s: float | None = None
        """How long it took to write the commit that has begun, or None if none has."""
        self.hints = SqliteHintQueues(database)
        self.tables = TableSet(directory / TABLES_DIRECTORY, database)
        """The SSTables. Public, like `database` and `maintenance`, for inspection."""
        released_segment, released_sequence = self.tables.flushed_position
        self._log = CommitLog(database, released_sequence)
        self._pending = self._log.pending
        self.maintenance = Maintenance(
            config,
            database,
            self._log,
            self.tables,
            free_bytes=free_bytes,
            on_step=self._notify_step,
            on_abandoned=recovery.on_abandoned,
        )
        self.corrupt_partitions = self.maintenance.corrupt_partitions
        self.discard_quarantined = self.maintenance.discard_quarantined
        self._frozen = self.maintenance.frozen
        self._active = Memtable(released_segment + 1)
        self._replay()
        self._reclaimer = SpaceReclaimer(self.tables, self.maintenance, metadata, self._spare_bytes)
        self._has_space = self._check_space()
        """Whether the disk and the commit log had space at the last check."""
        self._check_marker()

    def _check_marker(self) -> None:
        """Compare the commit marker with the replayed log."""
        marker = self.commit_marker
        self.stale_disk_reason = marker.stale_reason(
            self.metadata(MARKER_INODE_KEY),
            self._log.last_sequence,
            has_lost_wal_tail=self.database.has_lost_wal_tail,
        )
        """Why the disk may be stale (`commit_marker`), or None if it is current. The next
        commit marks the disk as current, so the caller must record any consequences, such as a
        rebuild, in that commit.
        """
        self.fits_power_failure = marker.fits_power_failure(
            self.metadata(MARKER_INODE_KEY), self._log.last_sequence
        )
        """Whether a power failure would explain `stale_disk_reason`."""
        self.set_metadata(MARKER_INODE_KEY, marker.inode)

    @classmethod
    def open(
        cls,
        directory: Path,
        config: StorageConfig,
        *,
        partitions: int,
        boot_id: str = "",
        lost_found: LostFound | None = None,
        on_step: OnStep | None = None,
        free_bytes: Callable[[], int] | None = None,
    ) -> SqliteStorageEngine:
        """Open or create the store in `directory`, and recover all committed writes.

        `partitions` cannot change once the directory exists. `on_step` and `free_bytes` (free disk
        space) are hooks for tests and fault injection. `lost_found` defaults to a subdirectory.
        The host's `boot_id` tells the traces of a power failure from lost data.

        Raises `DataDirectoryError` if the directory is in use, inaccessible or in a newer format,
        `CorruptRecordError` if the database is corrupt and must be salvaged, or another
        `StorageError`.
        """
        check_access(directory)
        try:
            make_directory(directory / TABLES_DIRECTORY)
            directory.chmod(0o700)
        except OSError as error:
            raise DataDirectoryError(
                f"cannot create data directory {directory}: {error.strerror}"
            ) from error
        with ExitStack() as resources:
            resources.callback(os.close, lock_directory(directory))
            try:
                marker = CommitMarker.open(directory)
                resources.callback(marker.close)
                lost_found = lost_found or LostFound(directory)
                set_aside_leftover_wal(directory, marker, lost_found)
                recovery = Recovery(directory, lost_found)
                recovery.before_open()
                database = Database(directory / DATABASE_FILE, config.durability)
                resources.callback(database.close)
                engine = cls(
                    directory,
                    config,
                    marker,
                    database,
                    recovery=recovery,
                    free_bytes=free_bytes or (lambda: free_disk_bytes(directory)),
                    on_step=on_step,
                )
                engine._check_partition_count(partitions)
                recovery.after_open(engine.tables, engine._suspect_loss(boot_id))
                sync_directory(directory)
            except (sqlite3.Error, UnicodeDecodeError, TypeError) as error:
                raise translate_open_error(error, directory) from error
            except OSError as error:
                raise translate_os_error(error, directory) from error
            engine._resources = resources.pop_all()
        return engine

    def _suspect_loss(self, boot_id: str) -> RebuildReason | None:
        """Return `stale_disk_reason`, unless a power failure that lost nothing explains it."""
        is_excused = (
            self.stale_disk_reason is RebuildReason.OLD_COPY
            and self.fits_power_failure
            and has_rebooted(self, boot_id)
            and not may_have_unsynced_commits(self)
        )
        return None if is_excused else self.stale_disk_reason

    def _notify_step(self, point: CrashPoint) -> None:
        if self.on_step is not None:
            self.on_step(point)

    def _replay(self) -> None:
        """Rebuild the memtables from the commit log segments that have not been flushed."""
        for sequence, segment, entries in self._log.replay():
            if segment != self._active.segment:
                if segment != self._active.segment + 1 or not self._active.entries:
                    raise CorruptRecordError(f"the commit log has a gap before segment {segment}")
                self._rotate(sequence - 1)
            for partition, key, record in entries:
                self._active.put(partition, key, record)

    def _check_partition_count(self, partitions: int) -> None:
        stored = self.metadata(PARTITIONS_KEY)
        if stored is None:
            self.set_metadata(
                PARTITIONS_KEY, str(partitions).encode()
            )  # Committed by the first turn.
        elif int(stored) != partitions:
            raise DataDirectoryError(
                f"the data was written with {int(stored)} token ranges, but the configuration "
                f"sets `partitions` to {partitions}",
                hint="restore the original setting; it cannot be changed after the cluster is "
                "created",
            )

    # ------------------------------------------------------------ read path

    def get(self, partition: int, key: bytes) -> Record | None:
        record = self._active.entries.get(key, ABSENT)
        if record is not ABSENT:
            return record
        for memtable in reversed(self._frozen):
            record = memtable.entries.get(key, ABSENT)
            if record is not ABSENT:
                return record
        return self.tables.find(partition, key)

    def get_with_path(self, partition: int, key: bytes) -> tuple[Record | None, ReadPath]:
        if any(key in memtable.entries for memtable in (self._active, *self._frozen)):
            return self.get(partition, key), ReadPath(source="memtable")
        return self.tables.find_with_path(partition, key)

    def peek(self, partition: int, key: bytes) -> tuple[Record | None, str | None]:
        for memtable in (self._active, *reversed(self._frozen)):
            if key in memtable.entries:
                return memtable.entries[key], "memtable"
        return self.tables.peek(partition, key)

    def may_hold(self, placed: PlacedKeys) -> Collection[int]:
        keys = placed.keys
        maybe = self._active.may_hold(keys)
        if len(maybe) < len(keys):
            for memtable in self._frozen:
                maybe |= memtable.may_hold(keys)
            maybe |= self.tables.may_hold(placed.hashes)
        return maybe

    def scan(
        self,
        start: Position,
        stop_partition: int,
        *,
        limit: int,
        bytes_max: int,
        prefix: bytes = b"",
        skip_corrupt: bool = False,
    ) -> ScanPage:
        def read(sources: Sequence[ScanSource]) -> ScanPage:
            return scan_page(
                sources, start, stop_partition, prefix=prefix, limit=limit, bytes_max=bytes_max
            )

        memtables = [self._active, *reversed(self._frozen)]
        return scan_store(memtables, self.tables, read, skip_corrupt=skip_corrupt)

    # ------------------------------------------------------------ write path

    def put(self, partition: int, key: bytes, record: Record) -> None:
        self._active.put(partition, key, record)
        self._pending.append((partition, key, record))

    def put_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        self._active.put_new(placed, records)
        self._pending.extend(zip(placed.partitions, placed.keys, records, strict=True))

    def drop(self, partition: int, key: bytes) -> None:
        with suppress(CorruptRecordError):  # A rewrite releases the space of corrupt records.
            if (record := self.get(partition, key)) is not None:
                self._reclaimer.on_drop(key, record)
        self._active.put(partition, key, None)
        self._pending.append((partition, key, None))

    def pending_write_path(self, key: bytes) -> WritePath:
        for _, written, record in reversed(self._pending):
            if written == key:
                return WritePath(
                    sequence=self._log.last_sequence + 1,
                    synced=self._needs_sync or self.database.syncs_commits,
                    hints=tuple(hint.target for hint in record.hints) if record else (),
                )
        return WritePath(sequence=0)

    def sync(self) -> None:
        self._needs_sync = True

    def may_send_before_sync(self) -> bool:
        # An injected delay acts as a sync, so that a slow disk has one effect at any durability.
        return (
            (self.database.syncs_commits or self.on_step is not None)
            and bool(self._pending)
            and not (self._needs_sync or self._metadata.is_changed or self._recovery.pending)
        )

    def begin_commit(self) -> int:
        """Write the turn as one log row, in one transaction with any pending statements."""
        if self._failed:
            raise StorageError(
                "the storage engine cannot accept writes because an earlier commit failed"
            )
        began_s = time.monotonic()
        if self.on_step is not None:  # Checked inline because the hook is almost always unset.
            self.on_step(CrashPoint.COMMIT_STARTED)
        try:
            if self.database.pending_statements:
                self._write_log_with_statements()
            else:
                self._log.write(self._active.segment)
        except (sqlite3.Error, OSError) as error:
            self._failed = True
            raise translate_error(error, "writing to the commit log") from error
        self._write_s = time.monotonic() - began_s
        return self._log.last_sequence

    def _write_log_with_statements(self) -> None:
        with self.database.unsynced_transaction():
            self.database.run_pending_statements()
            self._log.write(self._active.segment)
        self.database.pending_statements.clear()
        self._metadata.is_changed = False
        self.hints.on_committed()

    def commit(self) -> None:
        """Write the turn unless `begin_commit` has done so, sync it, and mark it as committed.

        Raises `StorageError` on failure. The engine then rejects further commits, because memory
        and disk have diverged and only a restart reconciles them.
        """
        if self._recovery.pending:
            self._recovery.commit()
        if self._pending or self.database.pending_statements or self._needs_sync:
            self.begin_commit()
        if self._write_s is None:
            return
        began_s, self._write_s = time.monotonic() - self._write_s, None
        on_step = self.on_step
        if on_step is not None:
            on_step(CrashPoint.SYNC_STARTED)
        if self._needs_sync or self.database.syncs_commits:
            self._sync_log()
        if on_step is not None:
            on_step(CrashPoint.COMMITTED)
        if self._needs_sync:
            self._needs_sync = False
            self.commit_marker.write_synced(self._log.last_sequence)
        else:
            self.commit_marker.write(self._log.last_sequence)
        if on_step is not None:
            on_step(CrashPoint.COMMIT_NOTED)
        self.commit_durations_s = self.commit_durations_s[1], time.monotonic() - began_s
        if self._is_filled_to(self._config.memtable_bytes):
            self._rotate(self._log.last_sequence)

    def _is_filled_to(self, size_bytes: float) -> bool:
        """Return whether the active memtable, or its log segment in proportion, has this size."""
        log_bytes = SEGMENT_BYTES_FACTOR * size_bytes
        return self._active.memory_bytes >= size_bytes or self._log.segment_bytes >= log_bytes

    def _sync_log(self) -> None:
        try:
            self.database.sync_wal()
        except OSError as error:
            self._failed = True
            raise StorageError(
                f"cannot sync the commit log: {error.strerror}",
                hint="check the disk and its free space, then restart the node; no acknowledged "
                "writes were lost",
            ) from error

    def _rotate(self, last_sequence: int) -> None:
        """Freeze the active memtable, and start a new memtable and log segment."""
        full = self._active
        full.last_sequence, full.log_bytes = last_sequence, self._log.segment_bytes
        self._active = Memtable(full.segment + 1)
        self._log.segment_bytes = 0
        self.maintenance.freeze(full)

    def has_space(self) -> bool:
        """Return the result of the latest check for free space."""
        return self._has_space

    def accepts_writes(self) -> bool:
        """Return False to apply backpressure when space is low or flushes have fallen behind."""
        flush_backpressure = len(self._frozen) >= self._config.frozen_memtables_max
        return self._has_space and not flush_backpressure

    # ------------------------------------------------------------ maintenance

    def maintain(self, clients_until_s: float = -math.inf) -> bool:
        """Run a bounded slice of maintenance. Return True if more work is ready.

        A full disk does not raise an error. It is reported in `stats().background_error`, and the
        work is retried. Raises `DirectoryGoneError`.
        """
        self._has_space = self._check_space()
        if self._has_space:
            self.request_flush(self._reclaimer.poll(self.last_written_segment, self._log_bytes))
        else:
            self.commit_marker.check_in_place()  # A missing directory also looks like a full disk.
        # Wait for earlier flushes, so that a requested flush never causes backpressure.
        if self._flush_through >= self._active.segment and not self._frozen:
            self.freeze_memtable()
        paced_until_s = clients_until_s if self._has_space else -math.inf
        self.maintenance.pace(paced_until_s, flush_can_wait=self._flush_can_wait())
        return self.maintenance.run_slice()

    def _flush_can_wait(self) -> bool:
        """Return whether a slower flush would still leave the writes far from being rejected.

        A paced flush loses at most a third of the time that a memtable takes to fill. If flushes
        can keep up, that may freeze a second memtable, but not a third.
        """
        config = self._config
        return (
            len(self._frozen) == 1
            and config.frozen_memtables_max > 2
            and not config.database_bytes_max
            and not self._is_filled_to(PACED_FILL_MAX * config.memtable_bytes)
        )

    @property
    def last_sequence(self) -> int:
        """The sequence number of the last commit."""
        return self._log.last_sequence

    @property
    def last_written_segment(self) -> int:
        """The newest commit log segment that contains a write, or 0 if none does."""
        return self._active.segment if self._active.entries else self._active.segment - 1

    def request_flush(self, through_segment: int) -> None:
        """Flush the memtables up to this commit log segment, starting after the current turn."""
        self._flush_through = max(self._flush_through, through_segment)

    def _check_space(self) -> bool:
        """Return whether both the disk and the commit log have space for more writes."""
        log_bytes_max = self._config.database_bytes_max
        return self._spare_bytes() >= 0 and (not log_bytes_max or self._log_bytes < log_bytes_max)

    def _spare_bytes(self) -> int:
        """Return the free disk space above the reserve, which is negative if the disk is full."""
        try:
            return self._free_bytes() - self._config.disk_reserve_bytes
        except OSError:
            return -1

    @property
    def _log_bytes(self) -> int:
        return self._log.segment_bytes + sum(memtable.log_bytes for memtable in self._frozen)

    def freeze_memtable(self) -> None:
        """Queue all committed writes for flushing to an SSTable. Call only between turns."""
        assert not self._pending
        if self._active.entries:
            self._rotate(self._log.last_sequence)

    def stats(self) -> StorageStats:
        """Return statistics for status reports and metrics.

        `keys_estimate` counts a key once for each memtable or SSTable that holds it. It is an upper
        bound, and is exact if nothing was overwritten or dropped since the last full compaction.
        """
        memtables = [self._active, *self._frozen]
        memtable_keys = sum(len(memtable.entries) for memtable in memtables)
        tables = self.tables
        descriptions = [table.description for table in tables.newest_first]
        table_keys = sum(description.row_count for description in descriptions)
        return StorageStats(
            keys_estimate=memtable_keys + table_keys,
            memtable_keys=memtable_keys,
            memtable_bytes=sum(memtable.memory_bytes for memtable in memtables),
            frozen_memtables=len(self._frozen),
            log_bytes=self._log_bytes,
            sstables=len(descriptions),
            sstable_keys=table_keys,
            sstable_bytes=tables.file_bytes,
            row_cache_hits=tables.row_cache_hits,
            bloom_negatives=tables.bloom_negatives,
            bloom_hits=tables.bloom_hits,
            bloom_false_positives=tables.bloom_false_positives,
            flushes=self.maintenance.flushes,
            backlog_ended_ms_ago=self.maintenance.backlog_ended_ms_ago,
            compactions=self.maintenance.compactions,
            compaction_due=self.maintenance.compaction_due,
            corrupt_sstables=tuple(table.path.name for table in tables.quarantined_tables()),
            corrupt_records=tables.corrupt_records,
            unreadable_records=sum(table.unreadable_records for table in tables.newest_first),
            discarded_records=self.maintenance.discarded_records,
            set_aside_records=self.maintenance.set_aside_records,
            background_error=next(iter(self.maintenance.jobs.errors.values()), ""),
        )

    def check_invariants(self) -> None:
        """Assert, between turns, that each log segment is in exactly one memtable or SSTable."""
        installed = [table.description for table in reversed(self.tables.newest_first)]
        segment = 0
        for description in installed:
            assert description.first_segment == segment + 1
            segment = description.last_segment
        for memtable in [*self._frozen, self._active]:
            assert memtable.segment == segment + 1
            segment = memtable.segment
        released = installed[-1].last_sequence if installed else 0
        assert self._log.released_sequence == released
        sequences = [released, *(m.last_sequence for m in self._frozen), self._log.last_sequence]
        assert sequences == sorted(sequences)

    def close(self) -> None:
        """Abort background jobs and close all files. Uncommitted writes are lost."""
        self.maintenance.stop()
        self.tables.close()
        self._resources.close()
