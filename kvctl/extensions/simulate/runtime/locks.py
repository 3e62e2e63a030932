"""Locks that wait in simulated time. Conditions, events, semaphores and queues are built on them.

Each one wraps a real lock, so it also works in other threads, and after the run that created it,
as it must if a module is first imported during a run.
"""

import _thread
import math
import queue
import sys
import threading
from collections.abc import Callable
from types import FrameType
from typing import Any

from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Actor, current_actor
from kvctl.extensions.simulate.timeline.locations import is_user_code, locate_caller
from kvctl.extensions.simulated_cluster.tasks import Signal, TaskThread

__tracebackhide__ = True

REAL_THREAD_WAIT_S = 1.0
"""How long a thread outside the simulator may take to end what looks like a deadlock."""
_POLL_INTERVAL_S = 0.002
_waiting: dict[Signal, Lock] = {}
"""The lock that each blocked thread waits for, in the order of arrival."""


class _LockType(type):
    def __instancecheck__(cls, instance: object) -> bool:
        return super().__instancecheck__(instance) or type(instance) is _thread.LockType


class Lock(metaclass=_LockType):
    """The replacement for `threading.Lock`. Waiters acquire it in the order of their arrival."""

    _create_real: Any = staticmethod(_thread.allocate_lock)

    def __new__(cls, real: Any = None) -> Any:
        return super().__new__(cls) if real or current_actor.get() else cls._create_real()

    def __init__(self, real: Any = None) -> None:
        self._real = real or self._create_real()
        self._waiters: list[Signal] = []
        self._has_real_holder = False
        self._function = 0
        """The number of the function that last acquired the lock."""

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_real"), name)

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        actor = current_actor.get()
        if actor is None or not blocking or self._has_real_holder or self._is_reentry():
            is_acquired: bool = self._real.acquire(blocking, timeout)
        else:
            is_acquired = not self._waiters and self._real.acquire(False)
            if not is_acquired:
                _reject_sharing(actor, self._function, sys._getframe(1))
                is_acquired = self._wait(actor, math.inf if timeout < 0 else timeout)
        if is_acquired:
            self._has_real_holder = actor is None
            self._function = actor.process.number if actor else 0
        return is_acquired

    __enter__ = acquire

    def release(self) -> None:
        self._has_real_holder = False
        self._real.release()
        self._wake_next()

    def __exit__(self, *exception: object) -> None:
        self.release()

    def _is_reentry(self) -> bool:
        return False

    def _wait(self, actor: Actor, timeout_s: float) -> bool:
        clock = actor.run.clock
        turn, ends_s = Signal(clock), clock.time_s + timeout_s
        if 0 < timeout_s < math.inf:
            ends_s = max(ends_s, clock.time_s + 1e-6)  # A float's last digit must not stop time.
            actor.count_wait(timeout_s)
        self._waiters.append(turn)
        _waiting[turn] = self
        try:
            while not (self._waiters[0] is turn and self._real.acquire(False)):
                if clock.time_s >= ends_s:
                    return False
                turn.wait(ends_s - clock.time_s)
            return True
        finally:
            del _waiting[turn]
            self._waiters.remove(turn)
            self._wake_next()

    def _wake_next(self) -> None:
        if self._waiters and current_actor.get():  # Other threads must not touch the clock.
            self._waiters[0].notify()


class RLock(Lock):
    """The replacement for `threading.RLock`, with the methods that a `Condition` needs."""

    _create_real = _thread.RLock

    def _is_reentry(self) -> bool:
        return bool(self._real._is_owned())

    def _release_save(self) -> object:
        self._has_real_holder = False
        state = self._real._release_save()
        self._wake_next()
        return state

    def _acquire_restore(self, state: object) -> None:
        self.acquire()
        self._real.release()
        self._real._acquire_restore(state)


class _Items:
    """An adapter that makes a queue look like a lock, which is free while the queue has items.

    A `Lock` that wraps this adapter lets `SharedQueue.get` wait for an item in simulated time.
    """

    def __init__(self, items: queue.SimpleQueue[Any]) -> None:
        self.acquire = lambda *_: not items.empty()
        self.release = lambda: None


class SharedQueue:
    """The replacement for a `SimpleQueue` from before the search, which other threads may use."""

    def __init__(self, real: queue.SimpleQueue[Any]) -> None:
        self._real = real
        self._has_item = Lock(_Items(real))

    def __getattr__(self, name: str) -> Any:
        return getattr(object.__getattribute__(self, "_real"), name)

    def put(self, item: object, block: bool = True, timeout: float | None = None) -> None:
        self._real.put(item)
        self._has_item.release()

    put_nowait = put

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        is_valid_timeout = timeout is None or timeout >= 0  # The real queue rejects any other.
        if block and current_actor.get() and is_valid_timeout:
            self._has_item.acquire(timeout=-1 if timeout is None else timeout)
            return self._real.get_nowait()
        return self._real.get(block, timeout)


def acquire_semaphore(
    acquire: Callable[..., bool],
    actor: Actor,
    semaphore: threading.Semaphore,
    blocking: bool = True,
    timeout: float | None = None,
) -> bool:
    """Implement `Semaphore.acquire`, which functions cannot share any more than a lock."""
    state = vars(semaphore)
    if blocking and not state["_value"]:
        _reject_sharing(actor, state.get("_kvctl_function", 0), sys._getframe(2))
    if is_acquired := acquire(semaphore, blocking, timeout):
        state["_kvctl_function"] = actor.process.number
    return is_acquired


def _reject_sharing(actor: Actor, holder: int, caller: FrameType) -> None:
    """Fail the run if the user's code relies on a lock that separate processes would not share."""
    if caller.f_code is threading.Condition.__enter__.__code__:
        caller = caller.f_back or caller
    function = actor.process.number
    if function and holder not in (0, function) and is_user_code(caller):
        message = (
            f"{actor.task.name} waited for another function's lock at {locate_caller()}, "
            "but separate processes would not share that lock"
        )
        hint = (
            "create a lock in each function, or replace a global one with "
            "`contextlib.nullcontext()` in the test; to test threads, start them in one function"
        )
        actor.abort(SimulationError(message, hint=hint))


def await_real_threads() -> bool:
    """Return whether a thread outside the simulator soon releases a lock that a task waits for."""
    may_change = _waiting and real_threads()
    for _ in range(round(REAL_THREAD_WAIT_S / _POLL_INTERVAL_S) if may_change else 1):
        for lock in _waiting.values():
            if lock._real.acquire(False):
                lock._real.release()
                lock._waiters[0].notify()
                return True
        threading.Event().wait(_POLL_INTERVAL_S)
    return False


def real_threads() -> list[threading.Thread]:
    """Return the threads that are outside the simulator, except for the calling one."""
    return list(filter(_is_real, threading.enumerate()))


def _is_real(thread: threading.Thread) -> bool:
    is_simulated = isinstance(thread, TaskThread) or "_kvctl_thread" in vars(thread)
    is_unmanaged = isinstance(thread, threading._DummyThread)
    return not (is_simulated or is_unmanaged or thread is threading.current_thread())
