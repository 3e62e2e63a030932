"""Simulated clocks, sleeps and entropy for application code, which does not take them as arguments.

The functions are changed in place: the wall clock by time-machine, and the rest by `builtin_hooks`.
Both apply to the whole process, so each call checks whether its caller is part of a run. Other
threads keep real time.
"""

import _datetime  # type: ignore[import-not-found]
import datetime
import posix
import random
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from functools import cache, partial
from importlib import import_module
from importlib.util import find_spec
from typing import Any

import time_machine

from kvctl.client.thread_slot import ThreadSlot
from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Actor, Run, current_actor
from kvctl.extensions.simulate.runs.steps import sleep
from kvctl.extensions.simulate.runtime.builtin_hooks import BuiltinHook, find_builtin
from kvctl.extensions.simulate.runtime.patches import Function, redirect
from kvctl.extensions.simulate.timeline.locations import is_application

__tracebackhide__ = True

serving_run: ThreadSlot[Run] = ThreadSlot()
"""The run whose wall clock a simulated server reads, in a thread that is not the application's."""
_REAL_TIME_CALLERS = frozenset({"subprocess", "socketserver", "multiprocessing", "_pytest"})
"""These packages measure real waits, whose timeouts would never expire on the simulated clock."""
_MONOTONIC_CLOCKS = frozenset(
    value
    for name, value in vars(time).items()
    if name.startswith(("CLOCK_MONOTONIC", "CLOCK_BOOTTIME", "CLOCK_UPTIME"))
)


def _monotonic(actor: Actor, real: Function) -> float:
    return actor.run.scheduler.monotonic()


def _monotonic_ns(actor: Actor, real: Function) -> int:
    return int(actor.run.scheduler.monotonic() * 1e9)


def _by_clock_id(read: Function) -> Function:
    return lambda actor, real, id: read(actor, real) if id in _MONOTONIC_CLOCKS else real(id)


_HOOKED: dict[str, Function] = {
    "sleep": lambda actor, real, seconds: sleep(actor, seconds),
    "monotonic": _monotonic,
    "monotonic_ns": _monotonic_ns,
    "perf_counter": _monotonic,
    "perf_counter_ns": _monotonic_ns,
    "clock_gettime": _by_clock_id(_monotonic),
    "clock_gettime_ns": _by_clock_id(_monotonic_ns),
    "ctime": lambda actor, real, at=None: real(time.time() if at is None else at),
    "asctime": lambda actor, real, at=None: real(at or time.localtime()),
}
_BUILTINS = {
    name: find_builtin(time, name)
    for name in (*_HOOKED, "time", "time_ns", "gmtime", "localtime", "strftime")
}
_CLASSES = {cls.__name__: cls for cls in _datetime.datetime.__mro__ if cls.__module__ == "datetime"}
"""The real `datetime` and `date`, which freezegun replaces with subclasses in every module."""


def _dispatch(simulated: Function, real: Function, *arguments: Any) -> Any:
    if (actor := current_actor.get()) is not None:
        caller = sys._getframe(2).f_globals.get("__name__", "")
        if caller.partition(".")[0] not in _REAL_TIME_CALLERS:
            return simulated(actor, real, *arguments)
    return real(*arguments)


def _urandom(actor: Actor, real: Function, size: int) -> bytes:
    """Draw from the caller's own stream, which a one-time setup elsewhere cannot shift."""
    frame = sys._getframe()
    while not is_application(frame.f_globals.get("__name__", "")) and frame.f_back:
        frame = frame.f_back
    caller = f"{frame.f_globals.get('__name__', '').rpartition('.')[2]} {frame.f_code.co_qualname}"
    if caller not in actor.entropy:
        actor.entropy[caller] = random.Random(f"{actor.run.schedule.seed} {actor.number} {caller}")
    return actor.entropy[caller].randbytes(size)


@cache
def _hooks() -> list[BuiltinHook]:
    hooks = [BuiltinHook(time, name, partial(_dispatch, call)) for name, call in _HOOKED.items()]
    return [*hooks, BuiltinHook(posix, "urandom", partial(_dispatch, _urandom))]


def _refuse_time_travel(library: str, actor: Actor, /, *_: object, **__: object) -> None:
    message = f"{library} would stop the simulated clock, so timeouts and deadlines would not pass"
    hint = "remove it; a run starts in November 2023, and `time.sleep` skips to any later time"
    actor.abort(SimulationError(message, hint=hint))


def _time_travel_methods() -> Iterator[tuple[str, object, str]]:
    yield "time-machine", time_machine.travel, "start"
    for name in "move_to", "shift":
        yield "time-machine", time_machine.Traveller, name
    if find_spec("freezegun"):
        yield "freezegun", import_module("freezegun.api")._freeze_time, "start"


def _remove_mocks() -> None:
    vars(time).update(_BUILTINS)
    vars(datetime).update(_CLASSES)


@contextmanager
def simulated_clocks() -> Iterator[Callable[[], None]]:
    """Simulate time, in place of any mocks of it. Yield a function to call before each run."""

    def wall_ns() -> int:
        if (run := serving_run.get()) is not None:
            return int(run.scheduler.wall() * 1e9)
        if (actor := current_actor.get()) is None:
            return int(_BUILTINS["monotonic_ns"]()) + real_offset_ns
        actor.run.has_read_wall_clock = True
        return int(actor.run.scheduler.wall() * 1e9)

    def reset() -> None:
        _remove_mocks()  # A `monkeypatch` in the test outlives its run.
        traveler.move_to(0)  # This makes `uuid` forget its latest timestamp.

    with ExitStack() as stack:
        for module, names in (time, _BUILTINS), (datetime, _CLASSES):
            stack.callback(vars(module).update, {name: getattr(module, name) for name in names})
        _remove_mocks()
        methods = list(_time_travel_methods())  # freezegun stores the clocks that it finds.
        real_offset_ns = time.time_ns() - time.monotonic_ns()
        traveler = stack.enter_context(time_machine.travel(time.time(), tick=False))
        traveler.time_ns = wall_ns  # type: ignore[method-assign]
        stack.callback(_remove_mocks)  # time-machine must find the functions that it changed.
        for hook in _hooks():
            stack.enter_context(hook.installed())
        for library, owner, name in methods:
            stack.enter_context(redirect(owner, name, partial(_refuse_time_travel, library)))
        yield reset
