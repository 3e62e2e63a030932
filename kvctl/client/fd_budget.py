"""The check that this process has the file descriptors for one more connection.

libzmq aborts the process if it runs out of descriptors while it starts a context, which it does for
a client's first socket. A client connects on demand, usually to only some of the nodes, so nothing
is reserved. Instead, each socket is preceded by a check, and one thread at a time opens them.
"""

import os
import resource  # noqa: F401 - see `room_for`
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from threading import RLock

from kvctl_node.runtime.fd_limits import ensure_spare_fds

_MAILBOX = 1 if sys.platform == "linux" else 2
"""libzmq signals each socket and thread through an eventfd, or elsewhere through a socket pair."""
CONTEXT_FDS = 3 * _MAILBOX + 2
"""The mailboxes of a context and its two threads, and the pollers of the threads."""
CONNECTION_FDS = 3 * _MAILBOX + 1
"""The mailboxes of a socket and of both ends of its monitor, and the connection itself."""
_MARGIN = 8
"""Spare descriptors for what other threads open meanwhile, such as modules and connections."""

_lock = RLock()


@contextmanager
def room_for(count: int) -> Iterator[None]:
    """Make room for `count` descriptors, and keep other clients from opening any in the block.

    The soft limit is increased if necessary. That needs the `resource` module, which is imported in
    advance because no descriptor may be left to import it now.

    Raises `OpenFilesError` if the hard limit is too low.
    """
    with _lock:
        ensure_spare_fds(count + _MARGIN, "this process")
        yield


def _replace_lock() -> None:
    """Replace the lock in a forked child, where the thread that held it does not exist."""
    global _lock
    _lock = RLock()


os.register_at_fork(after_in_child=_replace_lock)
