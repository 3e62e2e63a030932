"""The finalizers of a run's objects, which must not send their commands to a real server.

The garbage collector is off during a search, and collects a run's garbage once the test has
returned. An object can still outlive its run, in a global or in the traceback of a failure. Each
client that a run has used therefore refuses, from then on, to connect on behalf of a finalizer.
"""

from __future__ import annotations

import gc
import inspect
import itertools
import sys
import threading
import traceback
import weakref
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import cache, partial
from operator import methodcaller
from types import GeneratorType
from typing import Any

from kvctl.sim.explore.locations import is_attributable, is_user_code
from kvctl.sim.explore.run import Run, current_actor

__tracebackhide__ = True

_OLDER_GENERATION_PERIODS = (10, 300)
"""The runs between two collections of the middle generation, and of the oldest."""
_FINALIZE = weakref.finalize.__call__.__code__


@contextmanager
def manual_collections() -> Iterator[Callable[[], None]]:
    """Keep finalizers from running at arbitrary times. Yield a function to call before each run.

    The previous run is unreachable by then, so it is freed cheaply, in the youngest generation.
    """
    numbers, was_enabled = itertools.count(1), gc.isenabled()

    def collect() -> None:
        gc.disable()
        number = next(numbers)
        _collect_interruptibly(sum(number % period == 0 for period in _OLDER_GENERATION_PERIODS))

    try:
        yield collect
    finally:
        if was_enabled:
            gc.enable()


def _collect_interruptibly(generation: int) -> None:
    """Collect garbage, and raise a Ctrl-C that struck a finalizer, which Python would discard."""
    interrupts, report = [], sys.unraisablehook

    def intercept(unraisable: sys.UnraisableHookArgs) -> None:
        if isinstance(unraisable.exc_value, KeyboardInterrupt):
            interrupts.append(unraisable.exc_value)
        else:
            report(unraisable)

    try:
        sys.unraisablehook = intercept
        gc.collect(generation)
    finally:
        sys.unraisablehook = report
    if interrupts:
        raise interrupts[0]


def finalize_garbage(run: Run) -> None:
    """Finalize what a run has left behind. Call this in the test's thread, after the test."""
    length = len(run.events)
    for actor in run.actors[1:]:
        actor.task.forget()
        _clear_frames(actor.task.error)
    if _has_young_finalizer():  # A collection would otherwise age the run for nothing.
        gc.collect(0)
    if run.failure is None:  # Caches make the garbage differ between a run and its replay.
        del run.events[length:]


def _has_young_finalizer() -> bool:
    """Return whether the application has a finalizer in the youngest generation."""
    young = gc.get_objects(0)
    frames = (item.gi_frame for item in young if type(item) is GeneratorType)
    return any(map(_has_finalizer, set(map(type, young)))) or any(
        frame and is_user_code(frame) for frame in frames
    )


def _has_finalizer(cls: type) -> bool:
    if not hasattr(cls, "__del__"):
        return cls is weakref.finalize
    return is_attributable(getattr(cls.__del__, "__module__", None) or "builtins")


def _clear_frames(error: BaseException | None) -> None:
    """Release the local variables of an exception's tracebacks. Generators may still be in use."""
    cleared = set()
    while error is not None and id(error) not in cleared:
        for frame, _ in traceback.walk_tb(error.__traceback__):
            if not frame.f_code.co_flags & inspect.CO_GENERATOR:
                with suppress(RuntimeError):  # The frame is still executing.
                    frame.clear()
        cleared.add(id(error))
        error = error.__context__


class FinalizerGuard:
    """An object's own version of a method, which raises an error if a finalizer calls it."""

    def __init__(self, owner: object, name: str, error_type: type[Exception]) -> None:
        self._owner, self._name, self._error_type = weakref.ref(owner), name, error_type

    @classmethod
    def install(cls, owner: object, name: str, error_type: type[Exception]) -> None:
        """Guard a method of a pool or a connection for the rest of its life."""
        if name not in vars(owner):
            _track_collections()
            setattr(owner, name, cls(owner, name, error_type))

    def __call__(self, *arguments: Any, **options: Any) -> Any:
        owner = self._owner()
        if current_actor.get() is None and _is_in_finalizer():
            raise self._error_type(
                "a finalizer cannot reach a real server through a client that `kvctl.simulate` "
                "has used; release the object inside the test"
            )
        return getattr(type(owner), self._name)(owner, *arguments, **options)


class _Collection(threading.local):
    """Whether this thread is collecting garbage. Reading `start` or `stop` records that phase."""

    is_running = False
    start = property(methodcaller("__setattr__", "is_running", True))
    stop = property(methodcaller("__setattr__", "is_running", False))


_collection = _Collection()


@cache
def _track_collections() -> None:
    """Notice the finalizers that have no telling name, such as a generator's `finally` block.

    The callback must run no Python code. The interpreter would handle a pending Ctrl-C there, and
    the collector discards the exceptions of its callbacks. It passes the phase and a dictionary,
    which `getattr` takes as a name and a default.
    """
    gc.callbacks.append(partial(getattr, _collection))


def _is_in_finalizer() -> bool:
    main = threading.main_thread()
    if threading.current_thread() is main and not main.is_alive():
        return True  # The caller is an `atexit` handler.
    codes = (frame.f_code for frame, _ in traceback.walk_stack(sys._getframe()))
    return _collection.is_running or any(c.co_name == "__del__" or c is _FINALIZE for c in codes)
