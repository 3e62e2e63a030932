"""One process per data directory: an advisory lock that dies with its holder.

Two nodes on one directory would overwrite each other's log. The lock is flock(2) on the file
`lock`: the kernel releases it when the process ends, however it ends, so there is no stale lock
to clean up. The pid inside is for people only.
"""

from __future__ import annotations

import fcntl
import os
from pathlib import Path

from kvctl_node.errors import DataDirectoryError

LOCK_FILE = "lock"


def lock_directory(directory: Path) -> int:
    """Lock an existing directory until the descriptor returned is closed.

    Raises `DataDirectoryError`, naming the holder's pid if there is one.
    """
    path = directory / LOCK_FILE
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise DataDirectoryError(
            f"cannot lock data directory {directory}: {error.strerror}"
        ) from error
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError as error:
        holder = os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
        os.close(descriptor)
        raise DataDirectoryError(
            f"data directory {directory} is in use by process {holder}",
            hint="stop that process first; two nodes cannot share a data directory",
        ) from error
    except OSError as error:
        os.close(descriptor)
        raise DataDirectoryError(
            f"cannot lock data directory {directory}: {error.strerror}",
            hint="use a local disk; some network file systems do not support locks",
        ) from error
    os.ftruncate(descriptor, 0)
    os.pwrite(descriptor, f"{os.getpid()}\n".encode("ascii"), 0)
    return descriptor
