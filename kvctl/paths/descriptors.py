"""Finding the descriptors through which a process has a file open.

psutil's `open_files` calls `stat` on every open file, and raises `AccessDenied` if one call is
denied. That happens to the user's own processes too, such as under `sudo -u` with the output
redirected to a private directory. Reading the links in `/proc` needs no access to their targets.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import psutil


def open_descriptors(pid: int, path: Path) -> list[int]:
    """Return the descriptors of a process that refer to `path`.

    Raises `psutil.NoSuchProcess`, or `psutil.AccessDenied` for a process of another user.
    """
    target = path.resolve()
    found = []
    try:
        for link in Path(f"/proc/{pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # The descriptor has just been closed.
                if link.readlink() == target:
                    found.append(int(link.name))
    except OSError:  # There may be no `/proc`. Otherwise, psutil raises the matching error.
        return [file.fd for file in psutil.Process(pid).open_files() if Path(file.path) == target]
    return found
