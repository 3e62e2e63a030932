"""An advisory lock that limits a data directory to one process.

Two nodes on one directory would overwrite each other's commit log. The lock is flock(2) on the file
`lock`. The kernel releases it however the process exits, so there is never a stale lock to clean
up. The PID in the file tells kvctl whether the holder is in its own PID namespace.
"""

import fcntl
import os
import time
from contextlib import suppress
from pathlib import Path

from kvctl_node.errors import DataDirectoryError

LOCK_FILE = "lock"
_RETRY_DELAYS_S = (0.001, 0.01, 0.05, 0.2)


def lock_directory(directory: Path) -> int:
    """Lock an existing directory and return a descriptor that holds the lock until it is closed.

    Raises `DataDirectoryError`, which includes the holder's PID if the directory is in use.
    """
    path = directory / LOCK_FILE
    try:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    except OSError as error:
        raise DataDirectoryError(
            f"cannot lock data directory {directory}: {error.strerror}"
        ) from error
    try:
        _lock_patiently(descriptor)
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
    try:
        os.ftruncate(descriptor, 0)
        os.pwrite(descriptor, f"{os.getpid()}\n".encode("ascii"), 0)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _lock_patiently(descriptor: int) -> None:
    """Lock a file, retrying briefly because `kvctl status` tests the lock by taking it."""
    for delay_s in _RETRY_DELAYS_S:
        with suppress(BlockingIOError):
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return
        time.sleep(delay_s)
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
