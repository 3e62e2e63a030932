"""The threads from before the test to which a run has handed work.

A run delegates work with a `put` on a queue, a notification of a condition (and so of an event, a
semaphore or a future), or a callback on an event loop. The recipient can pass the work on through a
queue, an event loop or a new thread. A thread remains a recipient until the search ends, because
its later work cannot be told from the run's.

A thread that polls a list or reads a pipe is not noticed. Nor is a call of a `SimpleQueue`'s bound
`put` method that was stored before the search, because it runs no Python code.
"""

import _queue
import _thread
import asyncio
import ctypes
import gc
import queue
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from functools import partial
from inspect import getattr_static
from threading import Thread, current_thread
from types import FrameType
from typing import Any, NamedTuple

from kvctl.extensions.simulate.runs.run import Actor, current_actor
from kvctl.extensions.simulate.runtime.locks import Lock, SharedQueue, real_threads
from kvctl.extensions.simulate.runtime.patches import Function, observe
from kvctl.extensions.simulate.timeline.locations import locate_caller

__tracebackhide__ = True

context_sender: ContextVar[str] = ContextVar("context_sender", default="")
"""The name of an actor, in its context and in copies of it. This reveals work sent to uvloop."""
_ATTRIBUTE_DEPTH_MAX = 3
_POLL_INTERVAL_S = 0.002
_WAIT = threading.Condition.wait.__code__


class _Wait(NamedTuple):
    """A thread's wait for an item."""

    items: Any
    position: tuple[FrameType, int] | None = None
    """Where a `get` from before the search is blocked. It will not return through the hook."""


class Delegations:
    """The delegations of one search. A *sender* is a description, such as "pay at shop.py:7"."""

    def __init__(self) -> None:
        self._recipients: dict[Thread, str] = {}
        self._queues: dict[int, tuple[object, str]] = {}
        """By ID, each real queue that has received a run's work, and its first sender."""
        self._waits: dict[Thread, _Wait] = {}
        """The threads that have asked a queue for an item, and have not been seen to get one."""
        self._loops: dict[Thread, Any] = {}

    def sender(self) -> str:
        """Return the sender of the work that the calling thread was handed, or "" if none."""
        return self._recipients.get(current_thread()) or context_sender.get()

    @contextmanager
    def tracking(self) -> Iterator[None]:
        """Install the hooks."""
        hooks: list[tuple[type, str, Function]] = [
            (asyncio.BaseEventLoop, "call_soon", self._call_soon),
            (asyncio.BaseEventLoop, "call_soon_threadsafe", self._call_soon),
            (Thread, "start", self._start),
        ]
        for kind in queue.Queue, _queue.SimpleQueue:
            hooks += [(kind, name, self._put) for name in ("put", "put_nowait")]
            hooks += [(kind, name, self._get) for name in ("get", "get_nowait")]
        with ExitStack() as stack:
            stack.enter_context(observe(threading.Condition, "notify", self._on_notify))
            for owner, name, hook in hooks:
                stack.enter_context(_hooked(owner, name, hook))
            yield

    def await_idle(self, timeout_s: Callable[[], float]) -> list[Thread]:
        """Wait in real time for the recipients to finish their work. Return those that have not."""
        started_s, idle_polls = time.monotonic(), 0
        for loop in list(self._loops.values()):
            loop._write_to_self()  # Only `call_soon_threadsafe` has woken it.
        # Poll twice, because a thread looks idle for an instant after it has taken an item.
        while self._recipients and idle_polls < 2:
            time.sleep(_POLL_INTERVAL_S)
            busy = list(filter(self._is_busy, list(self._recipients)))
            if busy and time.monotonic() - started_s > timeout_s():
                return busy
            idle_polls = 0 if busy else idle_polls + 1
        return []

    def _is_busy(self, thread: Thread) -> bool:
        if (frame := _innermost_frame(thread)) is None:
            return False
        if (loop := self._loops.get(thread)) and loop.is_running():
            timers = (timer for timer in list(loop._scheduled) if not timer.cancelled())
            has_timer = any(context_sender in timer._context for timer in timers)
            return bool(loop._ready) or has_timer or frame.f_code.co_name != "select"
        if (wait := self._waits.get(thread)) and wait.position in (None, (frame, frame.f_lasti)):
            return not wait.items.empty()
        return _awaited_condition(frame) is None

    def _describe_caller(self) -> str:
        """Return the sender of any work that the calling thread hands on, or "" if it has none."""
        if actor := current_actor.get():
            return " at ".join(filter(None, (actor.task.name, locate_caller())))
        return self._recipients.get(current_thread(), "")

    def _on_notify(self, actor: Actor, condition: Any, /, *_: object, **__: object) -> None:
        if _thread.LockType in map(type, list(condition._waiters)):  # A real thread is waiting.
            for thread in real_threads():
                if _awaited_condition(_innermost_frame(thread)) is condition:
                    self._recipients.setdefault(thread, self._describe_caller())

    def _put(self, put: Function, items: Any, /, *arguments: Any, **options: Any) -> Any:
        is_simulated = type(getattr(items, "mutex", None)) is Lock
        has_consumer = any(wait.items is items for wait in list(self._waits.values()))
        is_known = is_simulated or (has_consumer and id(items) in self._queues)
        if not is_known and (sender := self._describe_caller()):
            self._queues.setdefault(id(items), (items, sender))
            for thread in filter(partial(self._is_consumer, items), real_threads()):
                self._recipients.setdefault(thread, sender)
        return put(items, *arguments, **options)

    def _is_consumer(self, items: object, thread: Thread) -> bool:
        frame = _innermost_frame(thread)
        if thread not in self._waits and frame and _seems_to_await(frame, items):
            self._waits.setdefault(thread, _Wait(items, (frame, frame.f_lasti)))
        wait = self._waits.get(thread)
        return wait is not None and wait.items is items

    def _get(self, get: Function, items: Any, /, *arguments: Any, **options: Any) -> Any:
        if current_actor.get():
            return get(items, *arguments, **options)
        thread = current_thread()
        self._waits[thread] = _Wait(items)
        item = get(items, *arguments, **options)
        self._waits.pop(thread, None)
        if known := self._queues.get(id(items)):
            self._recipients.setdefault(thread, known[1])
        return item

    def _call_soon(self, call_soon: Function, loop: Any, /, *arguments: Any, **options: Any) -> Any:
        is_other_thread = loop._thread_id != threading.get_ident()
        if is_other_thread and loop not in self._loops.values():
            for thread in real_threads():
                if thread.ident == loop._thread_id and (sender := self._describe_caller()):
                    self._recipients.setdefault(thread, sender)
                    self._loops[thread] = loop
        return call_soon(loop, *arguments, **options)

    def _start(self, start: Function, thread: Thread, /) -> None:
        if sender := self._recipients.get(current_thread()):
            self._recipients[thread] = sender
        start(thread)


@contextmanager
def _hooked(owner: type, name: str, hook: Function) -> Iterator[None]:
    """Make every thread call `hook(original, self, ...)` in place of a method, even one in C."""
    [attributes] = gc.get_referents(vars(owner))  # `setattr` refuses to change a C type.
    original = attributes[name]

    def call(instance: object, /, *arguments: Any, **options: Any) -> Any:
        return hook(original, instance, *arguments, **options)

    def install(method: object) -> None:
        attributes[name] = method
        ctypes.pythonapi.PyType_Modified(ctypes.py_object(owner))

    install(call)
    try:
        yield
    finally:
        install(original)


def _innermost_frame(thread: Thread) -> FrameType | None:
    return sys._current_frames().get(thread.ident or 0) if thread.is_alive() else None


def _awaited_condition(frame: FrameType | None) -> object:
    """Return the condition for which a thread waits, unless it has been notified, or else None."""
    if frame is None or frame.f_code is not _WAIT:
        return None
    condition, waiter = frame.f_locals["self"], frame.f_locals.get("waiter")
    return condition if waiter in list(condition._waiters) else None


def _seems_to_await(frame: FrameType, items: object) -> bool:
    """Return whether a thread's innermost frame seems to be blocked in `items.get`.

    `SimpleQueue.get` has no frame of its own, so look for the queue among what its caller names.
    """
    if isinstance(items, queue.Queue):
        return _awaited_condition(frame) is items.not_empty
    if "get" not in (names := frame.f_code.co_names):
        return False
    values = [*frame.f_locals.values(), *map(frame.f_globals.get, names)]
    for _ in range(_ATTRIBUTE_DEPTH_MAX):
        for value in values:
            if value is items or (type(value) is SharedQueue and value._real is items):
                return True
        found = (getattr_static(value, name, None) for value in values for name in names)
        values = [value for value in found if value is not None]
    return False
