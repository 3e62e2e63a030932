"""Permission checks for a node's files, because a file that cannot be opened is not corrupt."""

import os
from collections.abc import Iterator, Sequence
from pathlib import Path

from kvctl_node.config.node_layout import DATABASE_FILE, KEPT_BY_WIPE, TABLES_DIRECTORY
from kvctl_node.config.permissions import permission_hint
from kvctl_node.errors import DataDirectoryError, StorageError
from kvctl_node.storage.disk.commit_marker import MARKER_FILE, SEAL_FILE
from kvctl_node.storage.disk.directory_lock import LOCK_FILE

_WRITTEN_FILES = (
    DATABASE_FILE,
    f"{DATABASE_FILE}-wal",
    MARKER_FILE,
    SEAL_FILE,
    LOCK_FILE,
    *KEPT_BY_WIPE,
)


def check_access(directory: Path) -> None:
    """Raise `DataDirectoryError` if this user lacks a permission that the node needs."""
    if denied := list(_denied_paths(directory)):
        raise _permission_error(denied)


def _denied_paths(directory: Path) -> Iterator[Path]:
    tables = directory / TABLES_DIRECTORY
    for folder in (directory.parent, directory, tables):
        # The parent is written only to create the directory.
        is_written = folder != directory.parent or not os.path.lexists(directory)
        mode = os.R_OK | os.X_OK
        if is_written:
            mode |= os.W_OK
        if folder.is_dir() and _is_denied(folder, mode):
            yield folder
            return
    written = (directory / name for name in _WRITTEN_FILES)
    yield from (path for path in written if _is_denied(path, os.R_OK | os.W_OK))
    yield from (path for path in sorted(tables.glob("*.sqlite")) if _is_denied(path, os.R_OK))


def _is_denied(path: Path, mode: int) -> bool:
    # A running node may create or delete the file at any time, so its existence is checked twice.
    return os.path.lexists(path) and not os.access(path, mode) and os.path.exists(path)  # noqa: PTH110


def translate_os_error(error: OSError, directory: Path) -> StorageError:
    """Convert an error from a file of the node or the cluster.

    The message names `directory` if the error does not name a file.
    """
    path = Path(os.fsdecode(error.filename)) if error.filename else directory
    if not isinstance(error, PermissionError):
        return StorageError(f"cannot access {path}: {error.strerror}")
    return _permission_error([path])


def _permission_error(paths: Sequence[Path]) -> DataDirectoryError:
    more = f" and {len(paths) - 1} more" if len(paths) > 1 else ""
    return DataDirectoryError(
        f"permission denied: {paths[0]}{more}",
        hint=f"{permission_hint(paths)}, then try again; the data is intact",
    )
