"""Helpers that make files survive a power failure: sync the file, rename, sync the directory.

A rename is atomic, but neither the content nor the rename is durable until both the file and its
directory have been synced. On macOS, fsync(2) does not reach stable storage, but F_FULLFSYNC does.
"""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

_FULL_SYNC: int | None = getattr(fcntl, "F_FULLFSYNC", None)


def sync_file(path: Path) -> None:
    """Flush a file's content to stable storage. Raises `OSError`.

    Never call this on a database file that SQLite has open in this process, because closing a
    descriptor releases the process's POSIX locks on the file. The `-wal` file is safe, because
    SQLite does not lock it.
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
