"""Every place at which a crash leaves the disk in a state of its own.

The engine calls its `on_step` hook with these names as it passes them. In a running node the hook
does nothing unless a fault of the disk was injected (`kvctl_node.runtime.faults.host_faults`).
The crash tests install one that kills the process at the named step, then reopen the directory and
demand every committed record. A step is called through `CrashPoint`, so that a new one cannot be
added without being tested.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import StrEnum


class CrashPoint(StrEnum):
    """A named step of the engine, in the order a write passes them."""

    COMMIT_STARTED = "commit.started"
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
"""Called on the loop's thread or the background thread, wherever the step happens."""
