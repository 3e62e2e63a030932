"""Sockets belong to one process, and a client to one thread of it.

A fork copies the memory of one thread, and nothing that runs beside it: ZeroMQ's own threads stay
with the parent. So whoever has something that a child cannot share is told of a fork in the child,
before any other code runs there.
"""

from __future__ import annotations

import os
from threading import get_ident
from typing import Protocol
from weakref import WeakSet

from kvctl_node.errors import InvalidRequestError


class Forkable(Protocol):
    """Has something that belongs to one process."""

    def begin_anew(self) -> None:
        """In a forked child: leave to the parent what is the parent's. Opens nothing."""
        ...


_TOLD: WeakSet[Forkable] = WeakSet()


def tell_of_fork(one: Forkable) -> None:
    """Call its `begin_anew` in every child that this process forks from now on."""
    _TOLD.add(one)


def _in_child() -> None:
    for one in list(_TOLD):
        one.begin_anew()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_in_child)


def error_of_second_user(thread: int) -> InvalidRequestError:
    """Why nobody can wait for an answer now. `thread`: the one that does so already."""
    if thread != get_ident():
        return InvalidRequestError(
            "another thread is using this client",
            hint="create a separate client for each thread with `kvctl.connect()`",
        )
    return InvalidRequestError(
        "a callback cannot wait for another request",
        hint="submit the request in the callback, and wait for it outside the callback",
    )
