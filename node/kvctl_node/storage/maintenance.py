"""Housekeeping: what moves data from the commit log into SSTables and keeps both small.

    memtable full ──▶ frozen ──▶ flush ──▶ a table more ──▶ log segment released, deleted in slices
                                              │
          ┌── compaction ◀── time to merge? ◀─┤
          └──▶ one table in the place of many ┘──▶ their files unlinked

A flush and a compaction are alike: in the background a new table is made of older sources, a
memtable or several tables; then one small transaction puts it in their place (`install`), and only
then do the sources go. Background threads only ever make and remove SSTable files; all that
touches the database is done here, on the loop's thread, by `run_slice` between turns, a bounded
transaction at a time. What is to be done is always read off the state of the store, so work that
failed is found due again.

Order is what makes every crash harmless: a table is complete and durable before the manifest names
it; its segment leaves the log, and its memtable leaves memory, only after that; a merged-away file
is unlinked only once the manifest without it is on the medium.

**When tables are merged.** `compaction.choose_run` says which are due. They are merged

* as soon as no memtable has filled for `QUIET_S`,
* or, if writes do not pause, when the run has `PATIENCE` times as many tables as it needs, because
  every table makes every read slower.

A merge costs more processor time than the flushes that made its tables. So a burst of writes is not
slowed down by merging what it has just written. A long run costs no more per record than a short
one. Larger stores delay compaction in the same way: Balmau et al., "SILK: Preventing Latency Spikes
in Log-Structured Merge Key-Value Stores", USENIX ATC 2019.

**Damage.** A damaged table is in quarantine; only the tables that are newer are still merged. It is
*salvaged* at once: written anew, which tells what of it cannot be read any more, and that there is
room for it. If something is lost, the new table is deleted again, and the owner learns in which
partitions that is (`holes`). When it no longer counts there as one that knows, it gives them up
(`forget_quarantined`). Then the table is salvaged once more, and this time replaced.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Sequence
from functools import partial
from itertools import takewhile
from pathlib import Path

from kvctl_node.config import StorageConfig
from kvctl_node.errors import StorageFullError
from kvctl_node.storage.background_jobs import BackgroundThreads
from kvctl_node.storage.commit_log import CommitLog
from kvctl_node.storage.compaction import Merged, choose_run, compact
from kvctl_node.storage.crash_points import CrashPoint, OnStep
from kvctl_node.storage.database import Database
from kvctl_node.storage.disk.durable_file import sync_file
from kvctl_node.storage.memtable import Memtable
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.table_set import TableSet
from kvctl_node.storage.sstable.writer import flush

CHECKPOINT_BYTES = 8 * 1024 * 1024
"""A checkpoint of this much takes 4 ms of processor time; rarer and larger ones stall longer."""
QUIET_S = 2.0
"""A node has time to merge when no memtable has filled for this time."""
PATIENCE = 3
"""A run this many times as long as it has to be is merged at once."""


class Housekeeping:
    """Everything between a full memtable and a well-shaped set of tables."""

    def __init__(
        self,
        config: StorageConfig,
        database: Database,
        log: CommitLog,
        tables: TableSet,
        *,
        free_bytes: Callable[[], int],
        on_step: OnStep,
    ) -> None:
        self.threads = BackgroundThreads()
        """Make and remove the files of the tables."""
        self.frozen: list[Memtable] = []
        """Memtables waiting for their SSTable, oldest first. Readable, never changed."""
        self.flushes = self.compactions = 0
        self._config = config
        self._database = database
        self._log = log
        self._tables = tables
        self._free_bytes = free_bytes
        self._on_step = on_step
        self._quiet_at_s = float("-inf")
        self._unlisted: list[Path] = []
        """Files of tables that no manifest names any more."""

    def is_idle(self) -> bool:
        """True when there is nothing left to do, now or in the background."""
        waits = self.frozen or self._unlisted or self._log.has_garbage
        return not waits and not self.compaction_due and self.threads.is_idle()

    def run_slice(self, *, hurry: bool = False) -> bool:
        """Do one bounded piece of work; True if there may be more right now.

        `hurry`: what waits for a quiet time is begun as well.
        """
        self._begin_flush()
        self._begin_sync()
        self._begin_merge(hurry=hurry)
        if self.threads.deliver_next():
            return True
        if self._log.has_garbage:
            return self.threads.attempt("commit log cleanup", self._delete_from_log)
        return False

    def _delete_from_log(self) -> None:
        self._log.delete_slice()
        self._on_step(CrashPoint.LOG_SLICE_DELETED)

    def _in_background(self, point: CrashPoint) -> None:
        """Background work has come this far."""
        self.threads.check()
        self._on_step(point)

    # ------------------------------------------------------------ write-ahead log

    def _begin_sync(self) -> None:
        """Sync the write-ahead log if it is long, so that the loop's checkpoint need not wait.

        Also if there are files that the manifest does not name any more: once that is durable, they
        go. In the background, because unlinking a large file takes milliseconds.
        """
        if self._unlisted or self._database.unchecked_bytes >= CHECKPOINT_BYTES:
            self.threads.begin("sync", partial(self._sync, [*self._unlisted]), self._on_synced)

    def _sync(self, unlisted: Sequence[Path]) -> int:
        sync_file(self._database.wal_path)
        for file in unlisted:
            file.unlink(missing_ok=True)
            self._in_background(CrashPoint.TABLE_UNLINKED)
        return len(unlisted)

    def _on_synced(self, removed: int) -> None:
        self._database.checkpoint()
        del self._unlisted[:removed]
        self._on_step(CrashPoint.CHECKPOINTED)

    # ------------------------------------------------------------ flush

    def freeze(self, memtable: Memtable) -> None:
        """Take over a full memtable; its last batch is committed."""
        self.frozen.append(memtable)
        self._quiet_at_s = time.monotonic() + QUIET_S

    def _begin_flush(self) -> None:
        """Flush the oldest frozen memtable; one at a time, so in order."""
        if self.frozen:
            self.threads.begin("flush", partial(self._flush, self.frozen[0]), self._on_flushed)

    def _flush(self, memtable: Memtable) -> SSTable:
        tables, bits = self._tables, self._config.bloom_bits_per_key
        return flush(tables.directory, memtable, next(tables.new_ids), bits, self._in_background)

    def _on_flushed(self, table: SSTable) -> None:
        self._tables.install(table, ())
        memtable = self.frozen.pop(0)
        self._tables.answers.begin_with(memtable.entries)
        self._log.release(memtable.last_sequence)
        self.flushes += 1
        self._on_step(CrashPoint.FLUSH_INSTALLED)

    # ------------------------------------------------------------ compaction

    @property
    def compaction_due(self) -> bool:
        """Whether tables are being merged, or are going to be without another write."""
        return self._is_merging or bool(self._due_salvage() or self._due_run(1))

    @property
    def _is_merging(self) -> bool:
        return self.threads.is_under_way("compaction") or self.threads.is_under_way("salvage")

    def _due_run(self, patience: int) -> Sequence[SSTable]:
        """The tables to merge next; none if there is nothing to do."""
        return choose_run(
            list(takewhile(lambda table: not table.damage, self._tables.newest_first)),
            base_bytes=self._config.memtable_bytes,
            fanout=self._config.compaction_fanout,
            patience=patience,
        )

    def _begin_merge(self, *, hurry: bool) -> None:
        """One at a time. A salvage goes first; while it fails, sound tables have their turn."""
        damaged = self._due_salvage()
        if damaged is not None and not self._is_merging:
            tables = self._tables.newest_first
            beneath = tables[tables.index(damaged) + 1 :] if damaged.given_up else []
            salvage = partial(self._merge, [damaged], beneath)
            self.threads.begin("salvage", salvage, self._on_salvaged)
        is_quiet = hurry or time.monotonic() >= self._quiet_at_s
        run = self._due_run(1 if is_quiet else PATIENCE)
        if run and not self._is_merging:
            self.threads.begin("compaction", partial(self._merge, run, []), self._on_merged)

    def _merge(self, run: Sequence[SSTable], beneath: Sequence[SSTable]) -> Merged:
        """Background: merge tables, if there is room for the new one beside them."""
        needed_bytes = sum(table.description.file_bytes for table in run)
        if self._free_bytes() - self._config.disk_reserve_bytes < needed_bytes:
            raise StorageFullError(
                f"not enough disk space: the new SSTable needs {needed_bytes} bytes"
            )
        tables, bits = self._tables, self._config.bloom_bits_per_key
        table_id = next(tables.new_ids)
        return compact(tables.directory, run, beneath, table_id, bits, self._in_background)

    def _on_merged(self, merged: Merged) -> None:
        """Take a merged table, unless something is missing in it."""
        if merged.lost_partitions:
            self._unlisted.append(merged.table.path)
        else:
            self._take(merged)

    def _take(self, merged: Merged) -> None:
        self._tables.install(merged.table, merged.run)
        self._unlisted += [table.path for table in merged.run]
        self.compactions += 1
        if merged.lost_partitions:
            self._tables.answers.clear()
        self._on_step(CrashPoint.COMPACTION_INSTALLED)

    # ------------------------------------------------------------ damage

    def _due_salvage(self) -> SSTable | None:
        """A damaged table whose holes are not known yet, or are given up."""
        for table in self._tables.damaged():
            if not table.holes or self._is_given_up(table):
                return table
        return None

    def _is_given_up(self, damaged: SSTable) -> bool:
        """The oldest goes first: holes can hide only those keys beneath them that can be read."""
        return damaged.holes <= damaged.given_up and damaged is self._tables.damaged()[0]

    def _on_salvaged(self, merged: Merged) -> None:
        [damaged] = merged.run
        damaged.holes = merged.lost_partitions
        if not damaged.holes or self._is_given_up(damaged):
            self._take(merged)
        else:
            self._unlisted.append(merged.table.path)

    def holes(self) -> frozenset[int] | None:
        """Partitions in which something cannot be read; None while that is being found out."""
        holes = [table.holes for table in self._tables.damaged()]
        return frozenset[int]().union(*holes) if all(holes) else None

    def forget_quarantined(self, partitions: Collection[int]) -> None:
        """Let go of what is damaged, after the turn's commit, if only these partitions lose by it.

        That holds for no table whose damage is found later: it may have writes from after now.
        """
        given_up = frozenset(partitions)
        known = [table for table in self._tables.damaged() if table.holes]
        if all(table.holes <= given_up for table in known):
            for table in known:
                table.given_up = given_up
