"""Holding and ending the lease on slow motion (see `kvctl_node.runtime.slow_motion_lease`).

The holder renews the lease through the descriptor of the file that it created. A renewal therefore
cannot bring back a lease that another process has ended, or extend the lease of another holder.
"""

import os
import threading
import time
from contextlib import suppress

from kvctl.cluster.monitoring.admin_client import AdminClient
from kvctl.errors import HomeError
from kvctl.paths import ClusterDirectory
from kvctl.text.slow_motion import TIMEOUT_CLAUSE
from kvctl_node.config.node_layout import SLOW_MOTION_FILE
from kvctl_node.protocol.admin_messages import SLOW_MOTION, NoArguments
from kvctl_node.runtime.slow_motion_lease import LEASE_S, is_leased

RENEWAL_INTERVAL_S = 1.0
NOTIFY_TIMEOUT_S = 0.5


class SlowMotionLease:
    """A lease that a thread renews until it is released, is ended by another process, or lapses."""

    def __init__(self, directory: ClusterDirectory) -> None:
        """Turn slow motion on, replacing any other lease. Raises `HomeError`."""
        self._directory = directory
        self._released = threading.Event()
        path = directory.path / SLOW_MOTION_FILE
        try:
            path.unlink(missing_ok=True)
            self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
        except OSError as error:
            raise HomeError(f"cannot create {path}: {error.strerror}") from error
        self._thread = threading.Thread(target=self._hold, name="slow motion", daemon=True)
        self._thread.start()

    @property
    def is_held(self) -> bool:
        """Whether the lease was valid at the last renewal, and has not been released since."""
        return self._thread.is_alive()

    def release(self) -> None:
        """Turn slow motion off, unless the lease has already ended."""
        self._released.set()
        self._thread.join()

    def _hold(self) -> None:
        try:
            with suppress(OSError):  # A lease that cannot be renewed or deleted lapses.
                while not self._released.wait(RENEWAL_INTERVAL_S) and self._is_valid():
                    os.utime(self._descriptor)
                path = self._directory.path / SLOW_MOTION_FILE
                if os.path.samestat(os.fstat(self._descriptor), path.stat()):
                    path.unlink()
        finally:
            os.close(self._descriptor)

    def _is_valid(self) -> bool:
        """Return False if the file was deleted, or the lease lapsed while this process slept."""
        status = os.fstat(self._descriptor)
        return status.st_nlink > 0 and abs(time.time() - status.st_mtime) < LEASE_S


def end_slow_motion(directory: ClusterDirectory) -> None:
    """End the lease, whichever process holds it. Raises `HomeError`."""
    path = directory.path / SLOW_MOTION_FILE
    try:
        path.unlink(missing_ok=True)
    except OSError as error:
        raise HomeError(f"cannot delete {path}: {error.strerror}") from error


def notify_nodes(directory: ClusterDirectory) -> None:
    """Make the nodes read the lease now. One that does not respond reads it within a second."""
    with AdminClient(directory, directory.load(), timeout_s=NOTIFY_TIMEOUT_S) as nodes:
        nodes.query(dict.fromkeys(nodes.names, NoArguments()), SLOW_MOTION, may_refuse=True)


def is_slow_motion(directory: ClusterDirectory) -> bool:
    """Return whether any process holds the lease."""
    return is_leased(directory.path)


def timeout_clause(directory: ClusterDirectory) -> str:
    """Return what to add to the message of a wait for a recovery that has timed out, or ""."""
    return TIMEOUT_CLAUSE if is_slow_motion(directory) else ""
