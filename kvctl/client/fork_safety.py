"""Safeguards for using a client after a fork or from a second thread.

A fork copies only the calling thread, so ZeroMQ's I/O threads stay with the parent and the child
cannot use its sockets. Objects that hold such resources register here, and are reset in the child
before any other code runs.
"""

import os
from threading import get_ident
from typing import Protocol
from weakref import WeakSet

from kvctl_node.errors import InvalidRequestError


class Forkable(Protocol):
    """An object with resources that a forked child cannot share."""

    def reset_after_fork(self) -> None:
        """Release the parent's resources in a forked child, without opening new ones."""
        ...


_REGISTERED: WeakSet[Forkable] = WeakSet()


def register_for_fork(forkable: Forkable) -> None:
    """Call `forkable.reset_after_fork` in every child that this process forks."""
    _REGISTERED.add(forkable)


def _after_fork_in_child() -> None:
    for forkable in list(_REGISTERED):
        forkable.reset_after_fork()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_after_fork_in_child)


def concurrent_use_error(thread: int) -> InvalidRequestError:
    """Return the error for waiting on a request loop that `thread` is already running."""
    if thread != get_ident():
        return InvalidRequestError(
            "another thread is using this client",
            hint="create a separate client for each thread with `kvctl.connect()`",
        )
    return InvalidRequestError(
        "a callback cannot wait for another request",
        hint="submit the request in the callback, and wait for it outside the callback",
    )
