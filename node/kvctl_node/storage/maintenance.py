"""Scheduling of flushes, compactions, checkpoints and commit log cleanup.

    memtable full ──▶ frozen ──▶ flush ──▶ new SSTable ──▶ log segment released, deleted in slices
                                              │
          ┌── compaction ◀── time to merge? ◀─┤
          └──▶ one SSTable replaces several ──┘──▶ old files unlinked

Flushes and compactions follow the same pattern. A background thread builds a new SSTable from a
memtable or from several SSTables, one small transaction installs it, and only then are the sources
discarded. Background threads only create and delete SSTable files. All database access happens on
the event loop thread, in `run_slice` between turns, one bounded transaction at a time. Due work is
always derived from the state of the store, so failed work is retried automatically.

The order of these steps makes every crash harmless. An SSTable is complete and durable before the
manifest lists it, and only then are its log segment and memtable released. The input files of a
compaction are unlinked only after the manifest that omits them is on stable storage.

**When compaction runs.** `compaction.choose_run` selects a run of SSTables, which is merged:

* as soon as no memtable has filled for `QUIET_S`, or
* under sustained writes, when the run has `COMPACTION_BACKLOG_FACTOR` times the minimum number of
  SSTables, because each additional SSTable slows down every read.

`space_reclaimer` also requests a compaction of all SSTables after many records were dropped.

A compaction uses more CPU time than the flushes that created its inputs, so deferring it keeps a
burst of writes fast. A long run costs no more per record than a short one. Larger stores defer
compaction in the same way: Balmau et al., "SILK: Preventing Latency Spikes in Log-Structured Merge
Key-Value Stores", USENIX ATC 2019.

**Pacing.** While the node has clients, flushes and compactions pause between their steps
(`step_pacer`), unless they are falling behind. Syncs and rewrites never do.

**Corruption.** A corrupt SSTable is quarantined, and only newer SSTables are still compacted. It is
*rewritten* immediately, which reveals the unreadable parts and proves that there is
space for the result. If data was lost, the result is discarded and `corrupt_partitions` reports the
affected token ranges. Once the node has stopped counting as authoritative for those ranges, it
abandons the lost data (`discard_quarantined`). The SSTable is then rewritten again. This time
it is replaced, and goes to `lost+found` (`set_aside`).
"""

import logging
import math
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import ExitStack, suppress
from functools import partial
from itertools import takewhile
from pathlib import Path

from kvctl_node.config import StorageConfig
from kvctl_node.errors import StorageFullError
from kvctl_node.storage.background_jobs import BackgroundJobs
from kvctl_node.storage.commit_log import CommitLog
from kvctl_node.storage.compaction import CompactionResult, choose_run, compact, copy_records
from kvctl_node.storage.crash_points import CrashPoint, OnStep
from kvctl_node.storage.disk.durable_file import make_directory, sync_file
from kvctl_node.storage.lost_found import link_into
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.sqlite_database import Database
from kvctl_node.storage.sstable.intact_blocks import locate_intact_blocks
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.table_set import TableSet
from kvctl_node.storage.sstable.writer import flush
from kvctl_node.storage.step_pacer import StepPacer

CHECKPOINT_BYTES = 2 * 1024 * 1024
"""The WAL size that triggers a checkpoint, which is the longest stall under sustained writes.

The stall grows with this size and determines the p99 latency of puts. Smaller checkpoints need more
syncs in total.
"""
QUIET_S = 2.0
"""Compaction starts once no memtable has filled for this long."""
COMPACTION_BACKLOG_FACTOR = 3
"""A run with this multiple of the minimum number of SSTables is compacted even under write load."""
_BATCH_STEPS = (CrashPoint.FLUSH_BATCH_WRITTEN, CrashPoint.COMPACTION_BATCH_WRITTEN)

logger = logging.getLogger("kvctl_node.storage")


class Maintenance:
    """Scheduler for the work that turns full memtables into a compact set of SSTables."""

    def __init__(
        self,
        config: StorageConfig,
        database: Database,
        log: CommitLog,
        tables: TableSet,
        *,
        free_bytes: Callable[[], int],
        on_step: OnStep,
        on_abandoned: Callable[[SSTable], None],
    ) -> None:
        self.jobs = BackgroundJobs()
        """Background jobs, which create and delete SSTable files."""
        self.frozen: list[Memtable] = []
        """Read-only memtables that are waiting to be flushed, oldest first."""
        self.flushes = self.compactions = self.discarded_records = self.set_aside_records = 0
        self._config = config
        self._database = database
        self._log = log
        self._tables = tables
        self._free_bytes = free_bytes
        self._on_step = on_step
        self._on_abandoned = on_abandoned
        self._flush_pacer, self._compaction_pacer = StepPacer(), StepPacer()
        self._quiet_at_s = -math.inf
        self._backlog_ended_s: float | None = None
        self._compact_through = 0
        """The last segment of a requested compaction that has not started, or 0."""
        self._obsolete_files: list[Path] = []
        """SSTable files that are not in the manifest and are waiting to be deleted."""

    def is_idle(self) -> bool:
        """Return whether no maintenance is due or running."""
        has_backlog = self.frozen or self._obsolete_files or self._log.has_released_batches
        return not has_backlog and not self.compaction_due and self.jobs.is_idle()

    def run_slice(self, *, eager: bool = False) -> bool:
        """Do one bounded piece of work. Return True if more work may be ready.

        With `eager`, start compactions without waiting for a pause in writes.
        """
        self._start_flush()
        self._start_sync()
        self._start_merge(eager=eager)
        if self.jobs.deliver_next():
            return True
        if self._log.has_released_batches:
            return self.jobs.run_inline("commit log cleanup", self._delete_from_log)
        return False

    def pace(self, until_s: float, *, flush_can_wait: bool) -> None:
        """Make the jobs that can wait pause between their steps, until a monotonic time.

        A compaction cannot wait if SSTables are piling up, or if a rewrite is waiting for it.
        """
        self._flush_pacer.until_s = until_s if flush_can_wait else -math.inf
        is_urgent = self._due_rewrite() or self._due_run(COMPACTION_BACKLOG_FACTOR)
        self._compaction_pacer.until_s = -math.inf if is_urgent else until_s

    def stop(self) -> None:
        """Abort all jobs, and delete the unused files that the next start would set aside."""
        unused = {*self._obsolete_files}
        for result in self.jobs.stop():
            if isinstance(result, CompactionResult):
                unused.add(result.table.path)
            elif isinstance(result, SSTable):
                unused.add(result.path)
        # A callback may have failed after it installed its result.
        unused -= {table.path for table in self._tables.newest_first}
        if unused:
            with suppress(OSError):  # The next start deals with them.
                sync_file(self._database.wal_path)
                for file in unused:
                    file.unlink(missing_ok=True)

    def _delete_from_log(self) -> None:
        self._log.delete_slice()
        self._on_step(CrashPoint.LOG_SLICE_DELETED)

    def _on_background_step(self, point: CrashPoint) -> None:
        """Abort the background job if the engine is stopping, and otherwise report the step."""
        self.jobs.raise_if_stopping()
        self._on_step(point)

    def _paced_steps(self, pacer: StepPacer) -> OnStep:
        """Return the step hook for a job that begins now, which may pause after each batch."""

        def on_step(point: CrashPoint) -> None:
            self._on_background_step(point)
            if point in _BATCH_STEPS:
                pacer.after_step()

        pacer.begin()
        return on_step

    # ------------------------------------------------------------ write-ahead log

    def _start_sync(self) -> None:
        """Sync a large write-ahead log in the background, so that the checkpoint does not stall.

        A sync also runs if there are obsolete SSTable files, which are deleted once the manifest
        that omits them is durable. Unlinking a large file takes milliseconds, so the job does that
        too.
        """
        if self._obsolete_files or self._database.uncheckpointed_bytes >= CHECKPOINT_BYTES:
            self.jobs.submit("sync", partial(self._sync, [*self._obsolete_files]), self._on_synced)

    def _sync(self, obsolete_files: Sequence[Path]) -> int:
        sync_file(self._database.wal_path)
        for file in obsolete_files:
            file.unlink(missing_ok=True)
            self._on_background_step(CrashPoint.TABLE_UNLINKED)
        return len(obsolete_files)

    def _on_synced(self, removed: int) -> None:
        self._database.checkpoint()
        del self._obsolete_files[:removed]
        self._on_step(CrashPoint.CHECKPOINTED)

    def shrink_database(self) -> bool:
        """Release the space of deleted log batches. Return False if the caller should try again."""
        if self._log.has_released_batches:
            return False
        return self.jobs.run_inline("vacuum", self._database.shrink)

    # ------------------------------------------------------------ flush

    def freeze(self, memtable: Memtable) -> None:
        """Queue a full memtable for flushing. Its last batch must already be committed."""
        self.frozen.append(memtable)
        self._quiet_at_s = time.monotonic() + QUIET_S

    def _start_flush(self) -> None:
        """Start flushing the oldest frozen memtable. Flushes run one at a time, in order."""
        if self.frozen:
            self.jobs.submit("flush", partial(self._flush, self.frozen[0]), self._on_flushed)

    def _flush(self, memtable: Memtable) -> SSTable:
        tables, bits = self._tables, self._config.bloom_bits_per_key
        on_step = self._paced_steps(self._flush_pacer)
        return flush(tables.directory, memtable, next(tables.new_ids), bits, on_step)

    @property
    def backlog_ended_ms_ago(self) -> int | None:
        """The time since a flush last completed while writes were rejected, or None."""
        ended_s = self._backlog_ended_s
        return None if ended_s is None else int((time.monotonic() - ended_s) * 1000)

    def _on_flushed(self, table: SSTable) -> None:
        self._tables.install(table, ())
        if len(self.frozen) >= self._config.frozen_memtables_max:
            self._backlog_ended_s = time.monotonic()
        memtable = self.frozen.pop(0)
        self._tables.row_cache.replace_with(memtable.entries)
        self._log.release(memtable.last_sequence)
        self.flushes += 1
        logger.info("flushed a memtable to %s (%d bytes)", table.path.name, _total_bytes([table]))
        self._on_step(CrashPoint.FLUSH_INSTALLED)

    # ------------------------------------------------------------ compaction

    @property
    def compaction_due(self) -> bool:
        """Whether a compaction or rewrite is running, or will start without further writes."""
        return self.is_merging or bool(self._due_rewrite() or self._due_run(1))

    @property
    def is_merging(self) -> bool:
        """Whether a compaction or rewrite is running."""
        return self.jobs.is_running("compaction") or self.jobs.is_running("rewrite")

    def _due_run(self, backlog_factor: int) -> Sequence[SSTable]:
        """Return the next run of SSTables to compact, or an empty sequence."""
        return choose_run(
            list(takewhile(lambda table: not table.corruption, self._tables.newest_first)),
            base_bytes=self._config.memtable_bytes,
            fanout=self._config.compaction_fanout,
            backlog_factor=backlog_factor,
        )

    def request_compaction(self, through_segment: int) -> bool:
        """Request that all SSTables up to this commit log segment be merged into one.

        Return False if they have already been merged. The request applies to the next slice only,
        so the caller repeats it until it returns False.
        """
        self._compact_through = max(self._compact_through, through_segment)
        return not self.is_merged(through_segment)

    def is_merged(self, through_segment: int) -> bool:
        """Return whether at most one SSTable holds the commit log segments up to this one."""
        return len(self._tables_through(through_segment)) <= 1

    def _tables_through(self, segment: int) -> Sequence[SSTable]:
        tables = self._tables.newest_first
        return [table for table in tables if table.description.first_segment <= segment]

    def _requested_run(self) -> Sequence[SSTable]:
        run = self._tables_through(self._compact_through)
        return run if len(run) > 1 and not any(table.corruption for table in run) else []

    def _start_merge(self, *, eager: bool) -> None:
        """Start a rewrite or a compaction, unless either is already running.

        A rewrite has priority, but intact SSTables are compacted between failed attempts.
        """
        corrupt = self._due_rewrite()
        if corrupt is not None and not self.is_merging:
            tables = self._tables.newest_first
            older_tables = (
                tables[tables.index(corrupt) + 1 :] if corrupt.abandoned_partitions else []
            )
            rewrite = partial(self._rewrite, corrupt, older_tables)
            self.jobs.submit("rewrite", rewrite, self._on_rewritten)
        is_quiet = eager or time.monotonic() >= self._quiet_at_s
        run = self._requested_run() or self._due_run(1 if is_quiet else COMPACTION_BACKLOG_FACTOR)
        self._compact_through = 0
        if run and not self.is_merging:
            self.jobs.submit("compaction", partial(self._compact, run), self._on_merged)

    def _compact(self, run: Sequence[SSTable]) -> CompactionResult:
        return self._merge(run, [], self._paced_steps(self._compaction_pacer))

    def _rewrite(self, corrupt: SSTable, older_tables: Sequence[SSTable]) -> CompactionResult:
        """Locate the intact blocks, which rarely needs disk space, and rewrite the SSTable."""
        if not corrupt.intact_blocks:
            locate_intact_blocks(corrupt, self._require_space)
        result = self._merge([corrupt], older_tables, self._on_background_step)
        if result.lost_partitions and corrupt.lost_found_entry is not None:
            with ExitStack() as cleanup:
                cleanup.callback(result.table.path.unlink)
                count = self._set_aside(corrupt.lost_found_entry, result, older_tables)
                result = result._replace(set_aside_records=count)
                cleanup.pop_all()
        return result

    def _set_aside(
        self, entry: Path, result: CompactionResult, older_tables: Sequence[SSTable]
    ) -> int:
        """Save a corrupt SSTable to `entry`, with the older records that its replacement hides.

        Return the number of those records.
        """
        make_directory(entry)  # The user may have emptied `lost+found`.
        link_into(entry, result.run[0].path)
        if not result.hidden:
            return 0
        table_id = result.table.description.table_id
        return copy_records(entry, older_tables, result.hidden, table_id, self._on_background_step)

    def _require_space(self, needed_bytes: int) -> None:
        if self._free_bytes() - self._config.disk_reserve_bytes < needed_bytes:
            raise StorageFullError(
                f"not enough disk space: the new SSTable needs {needed_bytes} bytes"
            )

    def _merge(
        self, run: Sequence[SSTable], older_tables: Sequence[SSTable], on_step: OnStep
    ) -> CompactionResult:
        """Merge SSTables if the disk has space for the output. Runs in a background thread."""
        self._require_space(_total_bytes(run))
        tables, bits = self._tables, self._config.bloom_bits_per_key
        table_id = next(tables.new_ids)
        return compact(tables.directory, run, older_tables, table_id, bits, on_step)

    def _on_merged(self, merged: CompactionResult) -> None:
        """Install the output of a compaction, or discard it if an input was partly unreadable."""
        if merged.lost_partitions:
            self._obsolete_files.append(merged.table.path)
        else:
            self._install(merged)
            logger.info(
                "compacted %d SSTables (%d bytes) into %s (%d bytes)",
                len(merged.run),
                _total_bytes(merged.run),
                merged.table.path.name,
                _total_bytes([merged.table]),
            )

    def _install(self, merged: CompactionResult) -> None:
        self._tables.install(merged.table, merged.run)
        self._obsolete_files += [table.path for table in merged.run]
        self.compactions += 1
        self.discarded_records += merged.lost_records
        self.set_aside_records += merged.set_aside_records
        if merged.lost_partitions:
            self._tables.row_cache.clear()
        self._on_step(CrashPoint.COMPACTION_INSTALLED)

    # ------------------------------------------------------------ corruption

    def _due_rewrite(self) -> SSTable | None:
        """Return the next corrupt SSTable to rewrite, if any.

        An SSTable is due if its holes are still unknown, or if the node has abandoned the data in
        them.
        """
        for table in self._tables.quarantined_tables():
            if not table.corrupt_partitions or self._is_abandoned(table):
                return table
        return None

    def _is_abandoned(self, table: SSTable) -> bool:
        """Return whether `table` is the oldest corrupt SSTable whose lost data has been abandoned.

        The oldest is rewritten first, because a hole can hide the keys of an older SSTable only if
        those keys are readable.
        """
        return (
            table.corrupt_partitions <= table.abandoned_partitions
            and table is self._tables.quarantined_tables()[0]
        )

    def _on_rewritten(self, merged: CompactionResult) -> None:
        [corrupt] = merged.run
        corrupt.reopen()  # It may have a patched copy now, or a transient error may have passed.
        corrupt.corrupt_partitions = merged.lost_partitions
        corrupt.unreadable_records = merged.lost_records
        if not corrupt.corrupt_partitions or self._is_abandoned(corrupt):
            self._install(merged)
        else:
            self._obsolete_files.append(merged.table.path)

    def corrupt_partitions(self) -> frozenset[int] | None:
        """Return the token ranges with unreadable data, or None while they are being determined."""
        holes = [table.corrupt_partitions for table in self._tables.quarantined_tables()]
        return frozenset[int]().union(*holes) if all(holes) else None

    def discard_quarantined(self, partitions: Collection[int]) -> None:
        """Abandon unreadable data, provided that all of it lies within `partitions`.

        Takes effect after the turn's commit. It does not apply to SSTables that are found to be
        corrupt later, because they may contain writes made after this call.
        """
        abandoned = frozenset(partitions)
        examined = [
            table for table in self._tables.quarantined_tables() if table.corrupt_partitions
        ]
        if all(table.corrupt_partitions <= abandoned for table in examined):
            for table in examined:
                table.abandoned_partitions = abandoned
                self._on_abandoned(table)


def _total_bytes(tables: Sequence[SSTable]) -> int:
    return sum(table.description.file_bytes for table in tables)
