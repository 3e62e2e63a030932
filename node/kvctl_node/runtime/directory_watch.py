"""Ends a node whose directory was removed, moved or replaced. It checks once a second.

What such a node stores would be lost with its process. And what it writes by name (tables, logs,
the end of SQLite's log) would land in the directory that is there now. A turn that stores something
is not answered from the moment the files are deleted (`kvctl_node.storage.disk.commit_marker`);
this is for a node that stores nothing, and for directories that were moved.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from kvctl_node.ports import Instant

INTERVAL_S = 1.0


class DirectoryWatch:
    """Calls `check`, which raises `DirectoryGoneError`, every `INTERVAL_S` seconds."""

    def __init__(self, check: Callable[[], None]) -> None:
        self._check = check
        self._due_s = -math.inf

    def on_tick(self, now: Instant) -> None:
        """Look, if it is time."""
        if now.monotonic_s >= self._due_s:
            self._check()
            self._due_s = now.monotonic_s + INTERVAL_S

    def next_s(self) -> float:
        """When to look next, on the monotonic clock."""
        return self._due_s
