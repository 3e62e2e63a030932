"""`select.poll` for simulated sockets, which waits in simulated time."""

import math
import select
from typing import Any, Protocol

from kvctl.extensions.simulate.runs.run import Actor, Run, actor_of
from kvctl.extensions.simulated_cluster.tasks import Signal

__tracebackhide__ = True

EMPTY_POLLS_MAX = 10
"""How many consecutive polls with a zero timeout can find nothing before simulated time passes.

Without this limit, a loop around `get_message()` would never let another function run.
"""
_FILENO_MIN = 1 << 30
"""No real file has such a descriptor, so a system call rejects it."""
_create_real = select.poll


class Pollable(Protocol):
    """A simulated socket."""

    watchers: list[Signal]
    """Notified when data arrives, or the connection is closed."""

    @property
    def is_readable(self) -> bool: ...


def _sockets(run: Run) -> list[Pollable]:
    return run.actors[0].process.own(Pollable, list)


def allocate_fileno(run: Run, sock: Pollable) -> int:
    """Return a new descriptor, by which a `Poller` can find the socket."""
    _sockets(run).append(sock)
    return _FILENO_MIN + len(_sockets(run)) - 1


class Poller:
    """A poll object. Once it has had a simulated socket, it no longer waits for real files."""

    def __init__(self, actor: Actor, *, is_simulated: bool = False) -> None:
        self._run = actor.run
        self._is_simulated = is_simulated
        self._real = _create_real()
        self._masks: dict[int, int] = {}
        self._empty_polls = 0

    def register(self, file: Any, mask: int = select.POLLIN | select.POLLOUT) -> None:
        if (fileno := _fileno(file)) < _FILENO_MIN:
            self._real.register(fileno, mask)
        else:
            self._masks[fileno] = mask
            self._is_simulated = True

    modify = register

    def unregister(self, file: Any) -> None:
        if (fileno := _fileno(file)) < _FILENO_MIN:
            self._real.unregister(fileno)
        else:
            del self._masks[fileno]

    def poll(self, timeout_ms: float | None = None) -> list[tuple[int, int]]:
        if not self._is_simulated:
            return self._real.poll(timeout_ms)
        actor = actor_of(self._run)
        timeout_s = math.inf if timeout_ms is None or timeout_ms < 0 else timeout_ms / 1000
        if ready := self._ready():
            self._empty_polls = 0
            return ready
        if timeout_s:
            self._empty_polls = 0
        else:
            self._empty_polls += 1
            if self._empty_polls <= EMPTY_POLLS_MAX:
                return []
        timeout_s = max(timeout_s, 0.001)
        if timeout_s < math.inf:
            actor.count_wait(timeout_s)
        readable = Signal(self._run.clock)
        sockets = [self._socket(fileno) for fileno in self._masks]
        for sock in sockets:
            sock.watchers.append(readable)
        try:
            readable.wait(timeout_s)
        finally:
            for sock in sockets:
                sock.watchers.remove(readable)
        return self._ready()

    def _socket(self, fileno: int) -> Pollable:
        return _sockets(self._run)[fileno - _FILENO_MIN]

    def _ready(self) -> list[tuple[int, int]]:
        ready = self._real.poll(0)
        for fileno, mask in self._masks.items():
            events = select.POLLOUT | (select.POLLIN if self._socket(fileno).is_readable else 0)
            if events & mask:
                ready.append((fileno, events & mask))
        return ready


def _fileno(file: Any) -> int:
    if not isinstance(file, int) and not hasattr(file, "fileno"):
        raise TypeError("argument must be an int, or have a fileno() method")
    return int(file if isinstance(file, int) else file.fileno())
