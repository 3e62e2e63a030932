"""Making files survive a power loss: sync the content, rename, sync the directory.

A rename is atomic, but neither the renamed content nor the rename itself is on the disk until
file and directory were synced. On macOS fsync(2) does not reach the medium; F_FULLFSYNC does.
"""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

_FULL_SYNC: int | None = getattr(fcntl, "F_FULLFSYNC", None)


def sync_file(path: Path) -> None:
    """Push a file's content to the medium. Raises `OSError`.

    Never for a database file that SQLite has open in this process: closing a descriptor drops the
    process's POSIX locks on it. (SQLite takes no locks on the `-wal` file, so that one is fine.)
    """
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        if _FULL_SYNC is None:
            os.fsync(descriptor)
        else:
            fcntl.fcntl(descriptor, _FULL_SYNC)
    finally:
        os.close(descriptor)


def sync_directory(path: Path) -> None:
    """Make renames, creations and removals in a directory durable. Raises `OSError`."""
    descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
