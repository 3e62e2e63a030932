"""The finalizers of a run's objects, which must not send their commands to a real server.

The garbage collector is off during a search, and collects a run's garbage once the test has
returned. An object can still outlive its run, in a global or in the traceback of a failure. Each
client that a run has used therefore refuses, from then on, to connect on behalf of a finalizer.
"""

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

from kvctl.extensions.simulate.runs.run import Run, current_actor
from kvctl.extensions.simulate.timeline.locations import is_attributable, is_user_code

__tracebackhide__ = True

_MIDDLE_GENERATION_PERIOD = 10
_OLDEST_GENERATION_PERIOD = 300
"""The number of runs between two collections of that generation."""
_FINALIZE = weakref.finalize.__call__.__code__


@contextmanager
def manual_collections() -> Iterator[Callable[[], None]]:
    """Keep finalizers from running at arbitrary times. Yield a function to call before each run.

    The previous run is unreachable by then, so it is freed cheaply, in the youngest generation.
    """
    was_enabled = gc.isenabled()
    numbers = itertools.count(1)

    def collect() -> None:
        gc.disable()
        number = next(numbers)
        if number % _OLDEST_GENERATION_PERIOD == 0:
            _collect_interruptibly(generation=2)
        elif number % _MIDDLE_GENERATION_PERIOD == 0:
            _collect_interruptibly(generation=1)
        else:
            _collect_interruptibly(generation=0)

    try:
        yield collect
    finally:
        if was_enabled:
            gc.enable()


def _collect_interruptibly(generation: int) -> None:
    """Collect garbage, and raise a Ctrl-C that struck a finalizer, which Python would discard."""
    interrupts = []
    report = sys.unraisablehook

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
    # A collection moves the run's live objects to an older generation, where they are costlier to
    # free. Collect only if there is a finalizer to run.
    if _has_young_finalizer():
        gc.collect(0)
    # Drop the finalizers' events from the timeline, unless the run has failed. They can differ
    # between a run and its replay, because caches change which objects are garbage.
    if run.failure is None:
        del run.events[length:]


def _has_young_finalizer() -> bool:
    """Return whether the application has a finalizer in the youngest generation."""
    young = gc.get_objects(0)
    if any(map(_has_finalizer, set(map(type, young)))):
        return True
    # A suspended generator runs its `finally` blocks when it is collected.
    frames = (item.gi_frame for item in young if type(item) is GeneratorType)
    return any(frame and is_user_code(frame) for frame in frames)


def _has_finalizer(cls: type) -> bool:
    if not hasattr(cls, "__del__"):
        return cls is weakref.finalize
    return is_attributable(getattr(cls.__del__, "__module__", None) or "builtins")


def _clear_frames(error: BaseException | None) -> None:
    """Release the local variables in the tracebacks of an exception and of its context.

    The frames of generators are skipped, because a generator may still be in use.
    """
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
    """Whether this thread is collecting garbage.

    Reading the attribute `start` sets `is_running`, and reading `stop` clears it. The properties
    are built from C functions, for the reason that `_track_collections` gives.
    """

    is_running = False
    start = property(methodcaller("__setattr__", "is_running", True))
    stop = property(methodcaller("__setattr__", "is_running", False))


_collection = _Collection()


@cache
def _track_collections() -> None:
    """Register a callback that records when the garbage collector is running.

    This reveals the finalizers that a function name does not, such as a generator's `finally`.

    The callback must run no Python code. The interpreter would handle a pending Ctrl-C there, and
    the collector discards the exceptions of its callbacks. It passes the phase and a dictionary,
    which `getattr` takes as a name and a default.
    """
    gc.callbacks.append(partial(getattr, _collection))


def _is_in_finalizer() -> bool:
    main = threading.main_thread()
    if threading.current_thread() is main and not main.is_alive():
        return True  # The caller is an `atexit` handler.
    if _collection.is_running:
        return True
    codes = (frame.f_code for frame, _ in traceback.walk_stack(sys._getframe()))
    return any(code.co_name == "__del__" or code is _FINALIZE for code in codes)
