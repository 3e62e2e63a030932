"""The file descriptors that all clients of this process need, taken together.

libzmq aborts the process if it runs out of descriptors while it starts a context. A client connects
on demand, so it reserves its descriptors when it is created, and a later client must fit beside
both the open files and the unused reservations. The application can still take reserved
descriptors, so each socket is also preceded by a check.
"""

from __future__ import annotations

import os
import resource  # noqa: F401 - raising the limit needs it, when no descriptor is left for an import
import sys
from collections.abc import Callable
from threading import RLock
from weakref import WeakSet

from kvctl_node.runtime.fd_limits import ensure_spare_fds

_MAILBOX = 1 if sys.platform == "linux" else 2
"""libzmq signals each socket and thread through an eventfd, or elsewhere through a socket pair."""
_CONTEXT = 3 * _MAILBOX + 2
"""The mailboxes of a context and its two threads, and the pollers of the threads."""
_CONNECTION = 3 * _MAILBOX + 1
"""The mailboxes of a socket and of both ends of its monitor, and the connection itself."""
_MARGIN = 8
"""For files that are open only briefly, such as keys and modules."""

_lock = RLock()
_reservations: WeakSet[FdReservation] = WeakSet()


class FdReservation:
    """One client's claim to descriptors, until it is released or garbage-collected."""

    def __init__(self, nodes: int, extra_per_node: int = 0) -> None:
        """Reserve a context and a connection to each node. Raises `OpenFilesError`."""
        self._nodes, self._extra_per_node = nodes, extra_per_node
        self.reset()
        with _lock:
            others = list(_reservations)
            subject = (
                f"a process with {len(others) + 1} clients"
                if others
                else f"a client for {nodes} nodes"
            )
            ensure_spare_fds(sum(each._unused() for each in (*others, self)) + _MARGIN, subject)
            _reservations.add(self)

    def reset(self) -> None:
        """Record that the client has a new context, which opens nothing until its first socket."""
        self.connections = 0
        self._context_fds = _CONTEXT

    def open(self, create_socket: Callable[[], None]) -> None:
        """Make room for one connection, and call `create_socket`. Raises `OpenFilesError`."""
        with _lock:
            needed = self._context_fds + _CONNECTION + self._extra_per_node
            ensure_spare_fds(needed + _MARGIN // 2, "this process")
            create_socket()
            self._context_fds = 0
            self.connections += 1

    def release(self) -> None:
        """Give up the reservation. Idempotent."""
        with _lock:
            _reservations.discard(self)

    def _unused(self) -> int:
        unconnected = max(0, self._nodes - self.connections)
        return self._context_fds + _CONNECTION * unconnected + self._extra_per_node * self._nodes


def _replace_lock() -> None:
    """Replace the lock in a forked child, where the thread that held it does not exist."""
    global _lock
    _lock = RLock()


os.register_at_fork(after_in_child=_replace_lock)
