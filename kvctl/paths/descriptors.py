"""Finding the descriptors through which a process has a file open.

psutil's `open_files` calls `stat` on every open file, and raises `AccessDenied` if one call is
denied. That happens to the user's own processes too, such as under `sudo -u` with the output
redirected to a private directory. Reading the links in `/proc` needs no access to their targets.
"""

from contextlib import suppress
from pathlib import Path

import psutil


def open_descriptors(pid: int, path: Path) -> list[int]:
    """Return the descriptors of a process that refer to `path`.

    Raises `psutil.NoSuchProcess`, or `psutil.AccessDenied` for a process of another user.
    """
    target = path.resolve()
    return [descriptor for descriptor, file in open_paths(pid).items() if file == target]


def open_paths(pid: int) -> dict[int, Path]:
    """Return what a process has open, by descriptor. Raises the errors of `open_descriptors`."""
    found = {}
    try:
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # The descriptor has just been closed.
                found[int(link.name)] = link.readlink()
    except OSError:  # There may be no `/proc`. Otherwise, psutil raises the matching error.
        return {file.fd: Path(file.path) for file in psutil.Process(pid).open_files()}
    return found
