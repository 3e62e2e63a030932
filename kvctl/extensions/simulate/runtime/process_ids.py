"""Native thread IDs that are the same on replay, and optionally a process ID for each function.

Separate process IDs are optional, because they name no real process, and because code that compares
IDs concludes that it has been forked. The first function keeps the real ID. The others get IDs
above any that a system assigns.
"""

import _thread
import posix
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from functools import cache
from typing import Any
from unittest import mock

import psutil

from kvctl.extensions.simulate.runs.run import Actor, current_actor
from kvctl.extensions.simulate.runtime.builtin_hooks import BuiltinHook
from kvctl.extensions.simulate.runtime.patches import Function, wrap
from kvctl.extensions.simulate.timeline.locations import is_application, is_user_code

__tracebackhide__ = True

ID_BASE = 5_000_000
_REAL_ID_CALLERS = frozenset({"coverage", "psutil", "redis", "valkey"})
"""Like the standard library, these packages manage resources of the real process."""
_native_id = vars(threading.Thread)["native_id"]


def find_function(caller: Actor, pid: int) -> Actor | None:
    """Return the main thread of the function that `pid` names, or None for a real process."""
    actors = caller.run.actors
    if pid == posix.getpid():
        # The real ID names the first function if that function has read it. Otherwise, the caller
        # got the ID from the test, and means its own process.
        if caller.process.number and actors[1].process.has_read_pid:
            return actors[1]
        return actors[caller.process.number]
    number = pid - ID_BASE
    if not 0 <= number < len(actors):
        return None
    return actors[actors[number].process.number]


def _getpid(real: Function) -> Any:
    actor = current_actor.get()
    if actor is None:
        return real()
    caller = sys._getframe(2)
    module = caller.f_globals.get("__name__", "")
    if module.partition(".")[0] in _REAL_ID_CALLERS or not is_application(module):
        return real()
    process = actor.process
    if actor.run.has_separate_pids:
        if process.number > 1:
            return ID_BASE + process.number
        if process.number == 1 and is_user_code(caller):
            process.has_read_pid = True
    elif process.number > 0 and is_user_code(caller):
        process.has_read_shared_pid = True
    return real()


def _get_native_id(real: Function) -> Any:
    actor = current_actor.get()
    return real() if actor is None else ID_BASE + actor.number


def _get_thread_native_id(thread: threading.Thread) -> Any:
    caller = current_actor.get()
    if caller is not None:
        for actor in caller.run.actors:
            if actor.task.runs_on(thread):
                return ID_BASE + actor.number
    return _native_id.fget(thread)


def _inspect_process(init: Function, actor: Actor, process: object, pid: int | None = None) -> None:
    """Let psutil describe the real process, whichever function it is asked about."""
    init(process, None if pid and find_function(actor, pid) else pid)


@cache
def _hooks() -> list[BuiltinHook]:
    return [
        BuiltinHook(posix, "getpid", _getpid),
        BuiltinHook(_thread, "get_native_id", _get_native_id),
    ]


@contextmanager
def simulated_process_ids() -> Iterator[None]:
    """Install the replacements."""
    with ExitStack() as stack:
        for hook in _hooks():
            stack.enter_context(hook.installed())
        native_id = property(_get_thread_native_id)
        stack.enter_context(mock.patch.object(threading.Thread, "native_id", native_id))
        stack.enter_context(wrap(psutil.Process, "__init__", _inspect_process))
        yield
