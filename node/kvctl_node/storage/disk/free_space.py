"""Free disk space measurement."""

import os
from pathlib import Path


def free_disk_bytes(directory: Path) -> int:
    """Return the space available to unprivileged users on `directory`'s disk. Raises `OSError`."""
    disk = os.statvfs(directory)
    return disk.f_bavail * disk.f_frsize
