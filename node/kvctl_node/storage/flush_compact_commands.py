"""The admin commands behind `kvctl flush` and `kvctl compact`.

An admin command must not block, so the caller repeats it until the work is done. The first response
names the last commit log segment that the work covers, and each repetition passes it back. The
commands therefore keep no state, survive a restart, and end even while new writes arrive.
"""

from kvctl_node.errors import CORRUPTION_HINT, UnavailableError
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import COMPACT, FLUSH, StorageProgress, StorageRequest
from kvctl_node.storage.engine import SqliteStorageEngine


class StorageCommands:
    """Handlers that flush the memtable and compact the SSTables on demand."""

    def __init__(self, engine: SqliteStorageEngine) -> None:
        self._engine = engine

    def register(self, admin: AdminCommands) -> None:
        """Register the `flush` and `compact` commands."""
        admin.register(FLUSH, self.on_flush)
        admin.register(COMPACT, self.on_compact)

    def on_flush(self, request: StorageRequest, now: Instant) -> StorageProgress:
        """Flush every write that the node had when the command first arrived."""
        engine, through = self._engine, request.through_segment
        if through is None or through > engine.last_written_segment:
            through = engine.last_written_segment
        engine.request_flush(through)
        is_done = engine.tables.flushed_position[0] >= through
        return self._progress("flush", through, is_done=is_done)

    def on_compact(self, request: StorageRequest, now: Instant) -> StorageProgress:
        """Merge into one SSTable all those that the node had when the command first arrived."""
        engine, through = self._engine, request.through_segment
        if through is None:
            through = engine.tables.flushed_position[0]
            engine.maintenance.jobs.errors.pop("compaction", None)  # It predates this request.
        if engine.tables.quarantined_tables():
            raise UnavailableError(
                "cannot compact while an SSTable is corrupt",
                hint=CORRUPTION_HINT,
            )
        is_done = not engine.maintenance.request_compaction(through)
        return self._progress("compaction", through, is_done=is_done)

    def _progress(self, job: str, through: int, *, is_done: bool) -> StorageProgress:
        error = self._engine.maintenance.jobs.errors.get(job)
        if error and not is_done:
            raise UnavailableError(error, hint="check the node's disk, then try again")
        return StorageProgress(through, is_done, self._engine.stats())
