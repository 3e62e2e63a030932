"""Named steps at which a crash leaves the disk in a distinct state.

The engine calls its `on_step` hook as it passes each step. In a running node, the hook does nothing
unless a disk fault has been injected (`kvctl_node.runtime.faults.host_faults`). The crash tests
install a hook that kills the process at a given step, then reopen the directory and check that
every committed record is present. Steps are members of `CrashPoint` so that the tests cover each
new one automatically.
"""

from collections.abc import Callable
from enum import StrEnum


class CrashPoint(StrEnum):
    """A step of the storage engine. Members are listed in the order that a write reaches them."""

    COMMIT_STARTED = "commit.started"
    SYNC_STARTED = "commit.sync_started"
    COMMITTED = "commit.done"
    COMMIT_NOTED = "commit.noted"
    FLUSH_BATCH_WRITTEN = "flush.batch_written"
    FLUSH_WRITTEN = "flush.written"
    FLUSH_RENAMED = "flush.renamed"
    FLUSH_INSTALLED = "flush.installed"
    LOG_SLICE_DELETED = "log.slice_deleted"
    COMPACTION_BATCH_WRITTEN = "compaction.batch_written"
    COMPACTION_WRITTEN = "compaction.written"
    COMPACTION_RENAMED = "compaction.renamed"
    COMPACTION_INSTALLED = "compaction.installed"
    TABLE_UNLINKED = "compaction.unlinked"
    CHECKPOINTED = "checkpoint.done"


OnStep = Callable[[CrashPoint], None]
"""Hook called at each step, on the thread that performs the step (event loop or background)."""
