"""The time at which a command last erased what may have been the last copy of some data.

If a check has found a saved record in the cluster, and its key disappears later, `recover`
concludes that the key was deleted, unless data has been lost since the check. A node reports a loss
by adding an entry. A wipe or a force-removal adds none, because the user asked for it, so it leaves
its time in a file instead.
"""

from __future__ import annotations

import time

from kvctl.cluster.state.locked_state import LockedState
from kvctl_node.storage.disk import durable_file
from kvctl_node.storage.lost_found import LostFound

_FILE = ".erased"


def has_entries(state: LockedState) -> bool:
    """Return True if `lost+found` has an entry, or if that is unknown."""
    try:
        return bool(LostFound(state.directory.path).entries())
    except OSError:
        return True


def record_erasure(state: LockedState) -> None:
    """Record that last copies are about to be erased.

    A failure is only a warning, because erasing a node is also the remedy for a broken disk.
    """
    path = LostFound(state.directory.path).path / _FILE
    try:
        durable_file.write_file(path, f"{time.time_ns() // 1_000_000}\n".encode())
    except OSError as error:
        state.caller.warn(
            f"cannot write {path}: {error.strerror}; `kvctl recover` may mistake the erased keys "
            "for deleted ones unless you pass --include-unverified"
        )


def read_erasure_ms(lost_found: LostFound, now_ms: int) -> int:
    """Return the time of the latest erasure, 0 if there was none, or `now_ms` if it is unknown."""
    try:
        return int((lost_found.path / _FILE).read_bytes())
    except FileNotFoundError:
        return 0
    except (OSError, ValueError):
        return now_ms
