"""What one node sets aside in `lost_found` when its files are corrupt or missing.

| Finding | What is set aside |
|---|---|
| `data.sqlite` is missing or empty | its write-ahead log and the SSTables |
| The write-ahead log is corrupt | a copy of it and of `data.sqlite`, before SQLite discards it |
| The commit log ends too early | nothing, so the entry only reports the loss |
| An SSTable is not in the manifest | the file |
| A corrupt SSTable is replaced | the file, and the older versions that its holes hide |
| The core drops records (`preserve`) | the records |

A peer that is reachable may lack the data too. An entry for lost data therefore counts as the last
copy until a rebuild from replicas that lost nothing has finished (`settle_loss`).
"""

import errno
import shutil
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from kvctl_node.config.node_layout import DATABASE_FILE
from kvctl_node.errors import StorageError
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import StoredEntry
from kvctl_node.storage.disk.wal_tail import has_corrupt_commits
from kvctl_node.storage.lost_found import LostFound, copy_durably, move_into, write_note
from kvctl_node.storage.sqlite_database import WAL_SUFFIX
from kvctl_node.storage.sstable.reader import FILE_PATTERN, SSTable
from kvctl_node.storage.sstable.table_set import TableSet

_NO_DATABASE = f"{DATABASE_FILE} was missing or empty"


class Recovery:
    """The link between one storage engine and the cluster's `lost+found`."""

    def __init__(self, directory: Path, lost_found: LostFound) -> None:
        self.pending: list[Callable[[], object]] = []
        """The changes to `lost+found` that must precede this turn's commit."""
        self._node = directory.name
        self._database_path = directory / DATABASE_FILE
        self._lost_found = lost_found
        self._had_database = True
        self._entry: Path | None = None
        """The entry for what this startup has found."""

    # ------------------------------------------------------------ startup

    def before_open(self) -> None:
        """Save a write-ahead log that SQLite would discard, wholly or in part. Raises `OSError`."""
        database = self._database_path
        wal = database.with_name(DATABASE_FILE + WAL_SUFFIX)
        self._had_database = _has_content(database)
        if not self._had_database and _has_content(wal):
            move_into(self._startup_entry(_NO_DATABASE), wal)
        elif has_corrupt_commits(wal):
            entry = self._startup_entry(f"{wal.name} was corrupt, so later writes were lost")
            try:
                for path in (database, wal):
                    copy_durably(path, entry / path.name)
            except OSError:
                shutil.rmtree(entry)
                raise

    def after_open(self, tables: TableSet, stale_reason: RebuildReason | None) -> None:
        """Record any lost commits, and set aside the unlisted SSTables. Raises `OSError`."""
        has_lost_commits = stale_reason is RebuildReason.LOG_TRUNCATED
        if self._entry is not None and self._had_database and stale_reason is None:
            shutil.rmtree(self._entry)  # A crash tore a commit that was never acknowledged.
            self._entry = None
        tables.remove_unfinished()
        unlisted = tables.unlisted_files()
        if not self._had_database and (has_lost_commits or unlisted):
            self._startup_entry(_NO_DATABASE)
        elif has_lost_commits:
            self._startup_entry("the end of the commit log was missing")
        elif unlisted and stale_reason:
            self._startup_entry(f"{DATABASE_FILE} is an old copy, which lacks some SSTables")
        elif unlisted:
            self._set_aside_leftovers(unlisted)
        if self._entry is not None:
            for path in unlisted:
                move_into(self._entry, path)

    def _set_aside_leftovers(self, paths: Sequence[Path]) -> None:
        """Handle unlisted files on a current disk, which a crash leaves or a user has put back.

        They may belong to an earlier entry of this node, so they share that entry's outcome.
        """
        notes = [note for _, note in self._lost_found.entries() if note.node == self._node]
        is_last = any(note.may_be_last_copy for note in notes)
        awaits_rebuild = is_last and not any(note.is_loss for note in notes)
        reason = "some files were not in the manifest"
        try:
            entry = self._lost_found.add(
                self._node, reason, may_be_last_copy=is_last, awaits_rebuild=awaits_rebuild
            )
            for path in paths:
                move_into(entry, path)
        except OSError as error:
            if is_last or error.errno not in (errno.ENOSPC, errno.EDQUOT):
                raise
            for path in paths:  # The manifest is complete, and the node needs the space to start.
                if path.match(FILE_PATTERN):
                    path.unlink(missing_ok=True)

    def _startup_entry(self, reason: str) -> Path:
        self._entry = self._entry or self._lost_found.add_loss(self._node, reason)
        return self._entry

    # ------------------------------------------------------------ turns

    def preserve(
        self, entries: Sequence[StoredEntry], reason: str, *, may_be_last_copy: bool
    ) -> None:
        """Implement `StorageEngine.preserve`."""
        save = partial(self._lost_found.save_records, may_be_last_copy=may_be_last_copy)
        self.pending.append(partial(save, tuple(entries), self._node, reason))

    def settle_loss(self, *, is_recovered: bool, range_lost_ms: int = 0) -> None:
        """Implement `StorageEngine.settle_loss`."""
        self.pending.append(partial(self._settle, is_recovered, range_lost_ms))

    def _settle(self, is_recovered: bool, range_lost_ms: int) -> None:
        entries = self._lost_found.entries()
        # A peer that failed to recover its own loss serves its ranges again, but proves nothing.
        if any(note.is_loss and note.node != self._node for _, note in entries):
            is_recovered = False
        waiting = {
            path: note for path, note in entries if note.node == self._node and note.awaits_rebuild
        }
        is_last = not is_recovered or any(note.at_ms <= range_lost_ms for note in waiting.values())
        for path, note in waiting.items():
            write_note(path, replace(note, awaits_rebuild=False, may_be_last_copy=is_last))

    def on_abandoned(self, table: SSTable) -> None:
        """Create the entry that receives a corrupt SSTable when it is replaced."""
        # The entry goes first, so that a `_settle` that is pending in this turn finds it.
        self.pending.insert(0, partial(self._add_table_entry, table))

    def _add_table_entry(self, table: SSTable) -> None:
        if table.lost_found_entry is not None:
            return
        table.lost_found_entry = self._lost_found.add_loss(
            self._node,
            f"{table.unreadable_records} of the {table.description.row_count} records in SSTable "
            f"{table.path.name} were unreadable",
        )

    def commit(self) -> None:
        """Apply the pending changes durably. Raises `StorageError`."""
        try:
            for change in self.pending:
                change()
        except OSError as error:
            raise StorageError(
                f"cannot write to {self._lost_found.path}: {error.strerror}",
                hint="check its permissions and free space, then restart the node; no records "
                "were dropped",
            ) from error
        self.pending.clear()


def _has_content(path: Path) -> bool:
    try:
        return path.stat().st_size > 0
    except FileNotFoundError:
        return False
