"""File operations that survive a power failure, for the nodes and for kvctl's own files.

Syncing a file makes its content durable, but not its name. Creating, renaming or deleting a file or
a directory is durable only once the directory that lists it has been synced too. On macOS, fsync(2)
does not reach stable storage, but F_FULLFSYNC does.

Every function raises `OSError`.
"""

import errno
import os
import sys
from pathlib import Path
from typing import BinaryIO

_CANNOT_SYNC_DIRECTORY = (errno.EACCES, errno.EINVAL, errno.ENOTSUP)


def create_private(path: Path) -> BinaryIO:
    """Open a new file with mode 0600 for writing. Raise `FileExistsError` if it exists."""
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")


def write_file(path: Path, content: bytes, *, overwrite: bool = True) -> None:
    """Write a file with mode 0600 atomically.

    Without `overwrite`, raise `FileExistsError` if the file exists, so that exactly one of two
    concurrent writers succeeds.
    """
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    try:
        temporary.unlink(missing_ok=True)
        with create_private(temporary) as file:
            file.write(content)
            file.flush()
            _sync_descriptor(file.fileno())
        if overwrite:
            temporary.replace(path)
        else:
            path.hardlink_to(temporary)
    finally:
        temporary.unlink(missing_ok=True)
    sync_directory(path.parent)


def remove_file(path: Path) -> None:
    """Delete a file if it exists."""
    try:
        path.unlink()
    except FileNotFoundError:
        return
    sync_directory(path.parent)


def make_directory(path: Path) -> None:
    """Create a directory with mode 0700 unless it exists. Missing parents get the default mode."""
    missing = [directory for directory in (path, *path.parents) if not directory.exists()]
    path.mkdir(0o700, parents=True, exist_ok=True)
    for directory in missing:
        sync_directory(directory.parent)


def rename(source: Path, target: Path) -> None:
    """Rename a directory, or a file whose content has been synced."""
    source.replace(target)
    sync_directory(target.parent)
    if source.parent != target.parent:
        sync_directory(source.parent)


def sync_file(path: Path) -> None:
    """Flush a file's content to stable storage.

    Never call this on a database file that SQLite has open in this process, because closing a
    descriptor releases the process's POSIX locks on the file. The `-wal` file is safe, because
    SQLite does not lock it.
    """
    descriptor = os.open(path, os.O_RDONLY)
    try:
        _sync_descriptor(descriptor)
    finally:
        os.close(descriptor)


def sync_directory(path: Path) -> None:
    """Make renames, creations and removals in a directory durable.

    This does nothing where it is impossible: in a directory that the user cannot list, and on some
    network file systems.
    """
    try:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            _sync_descriptor(descriptor)
        finally:
            os.close(descriptor)
    except OSError as error:
        if error.errno not in _CANNOT_SYNC_DIRECTORY:
            raise


def sync_data(descriptor: int) -> None:
    """Flush an open file's content and size, but not necessarily its timestamps. HOT PATH."""
    if sys.platform == "darwin":
        _sync_descriptor(descriptor)
    else:
        os.fdatasync(descriptor)


def _sync_descriptor(descriptor: int) -> None:
    if sys.platform == "darwin":
        import fcntl

        try:
            fcntl.fcntl(descriptor, fcntl.F_FULLFSYNC)
        except OSError as error:  # Network file systems support only fsync(2).
            if error.errno not in (errno.EINVAL, errno.ENOTSUP, errno.ENOTTY):
                raise
        else:
            return
    os.fsync(descriptor)
