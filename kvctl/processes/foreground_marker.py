"""The file through which `down` and `stop --all` end `kvctl up --fg`.

A cluster without processes may be restarting or may have crashed, so the foreground command waits
for an explicit request instead. `up` creates the file and `down` deletes it, both under the
cluster's lock. Each foreground command holds a shared lock on the file, so that a file left by a
killed command has no effect.
"""

import os
import time
from contextlib import suppress

from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory
from kvctl.paths.lock import is_held
from kvctl.processes.discovery import reap
from kvctl.processes.presence import share_lock

_POLL_INTERVAL_S = 0.2


def create_marker(directory: ClusterDirectory) -> None:
    """Create the marker file if it does not exist yet. Raises `HomeError`."""
    try:
        directory.foreground_path.touch(0o600)
    except OSError as error:
        raise HomeError(f"cannot create {error.filename}: {error.strerror}") from error


def is_attached(directory: ClusterDirectory) -> bool:
    """Return True if a foreground command is waiting. `stop --all` then acts as `down`."""
    return is_held(directory.foreground_path)


def remove_marker(directory: ClusterDirectory) -> None:
    """End the cluster's foreground commands."""
    directory.foreground_path.unlink(missing_ok=True)


def wait_for_removal(directory: ClusterDirectory) -> None:
    """Wait until the file is deleted, on its own or with the cluster."""
    path = directory.foreground_path
    with suppress(FileNotFoundError), path.open("rb") as marker:
        share_lock(marker.fileno())
        while os.path.samestat(os.fstat(marker.fileno()), path.stat()):
            reap()  # The nodes are children of this process.
            time.sleep(_POLL_INTERVAL_S)
