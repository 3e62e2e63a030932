"""A once-per-second check that stops a node whose directory was deleted, moved or replaced.

Anything that such a node stores would be lost when its process exits, and files that it opens by
name (SSTables, logs, SQLite's write-ahead log) would land in the replacement directory. A turn that
writes already fails once the files are deleted (`kvctl_node.storage.disk.commit_marker`). This
check covers nodes that are not writing, and directories that were moved.
"""

import math
from collections.abc import Callable

from kvctl_node.ports import Instant

INTERVAL_S = 1.0


class DirectoryWatch:
    """A timer that calls `check` every `INTERVAL_S`. `check` raises `DirectoryGoneError`."""

    def __init__(self, check: Callable[[], None]) -> None:
        self._check = check
        self._due_s = -math.inf

    def on_tick(self, now: Instant) -> None:
        """Run the check if it is due."""
        if now.monotonic_s >= self._due_s:
            self._check()
            self._due_s = now.monotonic_s + INTERVAL_S

    def next_s(self) -> float:
        """Return the monotonic time of the next check."""
        return self._due_s
