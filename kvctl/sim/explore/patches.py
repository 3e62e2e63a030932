"""Simulated time and randomness for application code, which cannot be handed them as arguments.

The replacements are installed for the duration of a search. Each one calls the original unless its
caller is part of a run, so other threads keep real time. References that the application took at
import time, as in `from time import sleep` or `def retry(sleep=time.sleep)`, are replaced too.
"""

from __future__ import annotations

import asyncio
import ctypes
import gc
import os
import random
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from datetime import UTC, datetime
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any
from unittest import mock

from kvctl.client.request_loop import RequestLoop
from kvctl.errors import SimulationError
from kvctl.sim.client_links import SimulatedTransport
from kvctl.sim.explore.event_loop import SimulatedEventLoop, as_completed
from kvctl.sim.explore.run import Actor, current_actor
from kvctl.sim.explore.timeline import is_application

__tracebackhide__ = True

Function = Callable[..., Any]
_search_lock = threading.Lock()
_gmtime, _localtime, _strftime = time.gmtime, time.localtime, time.strftime


def _wall(actor: Actor, given: float | None = None) -> float:
    return actor.run.driver.wall() if given is None else given


def _monotonic(actor: Actor) -> float:
    return actor.run.driver.monotonic()


def _refuse(message: str, hint: str) -> Function:
    return lambda actor, *_, **__: actor.abort(SimulationError(message, hint=hint))


_FUNCTIONS: dict[tuple[ModuleType, str], Function] = {
    (time, "sleep"): Actor.sleep,
    (time, "time"): _wall,
    (time, "time_ns"): lambda actor: int(_wall(actor) * 1e9),
    (time, "monotonic"): _monotonic,
    (time, "monotonic_ns"): lambda actor: int(_monotonic(actor) * 1e9),
    (time, "perf_counter"): _monotonic,
    (time, "perf_counter_ns"): lambda actor: int(_monotonic(actor) * 1e9),
    (time, "gmtime"): lambda actor, at=None: _gmtime(_wall(actor, at)),
    (time, "localtime"): lambda actor, at=None: _localtime(_wall(actor, at)),
    (time, "strftime"): lambda actor, form, at=None: _strftime(form, at or time.localtime()),
    (os, "urandom"): lambda actor, size: actor.rng.randbytes(size),  # used by `uuid`
    (random, "_urandom"): lambda actor, size: actor.rng.randbytes(size),  # used by `secrets`
}
_METHODS: dict[tuple[object, str], Function] = {
    (threading.Thread, "start"): _refuse(
        "simulated code cannot start a thread", "pass each concurrent function to `sim.run`"
    ),
    (asyncio, "new_event_loop"): SimulatedEventLoop,
    (asyncio.events, "new_event_loop"): SimulatedEventLoop,
    (asyncio, "as_completed"): as_completed,
}


def _check_client(actor: Actor, loop: RequestLoop, **_: object) -> None:
    transport = loop.environment.transport
    if not (
        isinstance(transport, SimulatedTransport) and transport.links is actor.run.driver.links
    ):
        hint = "call `kvctl.connect()` inside the test, not in a fixture or at import time"
        actor.abort(SimulationError("simulated code used a client of a real cluster", hint=hint))


def redirect(owner: object, name: str, simulated: Function) -> AbstractContextManager[object]:
    """Make simulated code call `simulated(actor, ...)` in place of a function or method."""
    return mock.patch.object(owner, name, _redirect(getattr(owner, name), simulated))


def observe(owner: object, name: str, observer: Function) -> AbstractContextManager[object]:
    """Make simulated code call `observer(actor, ...)` before a function or method."""
    original = getattr(owner, name)

    def call(actor: Actor, /, *arguments: Any, **options: Any) -> Any:
        observer(actor, *arguments, **options)
        return original(*arguments, **options)

    return redirect(owner, name, call)


def _redirect(original: Function, simulated: Function) -> Function:
    def call(*arguments: Any, **options: Any) -> Any:
        actor = current_actor.get()
        if actor is None:
            return original(*arguments, **options)
        return simulated(actor, *arguments, **options)

    return call


def _now(actor: Actor, cls: type[datetime], tz: Any = None) -> datetime:
    return cls.fromtimestamp(_wall(actor), tz)


def _utcnow(actor: Actor, cls: type[datetime]) -> datetime:
    return _now(actor, cls, UTC).replace(tzinfo=None)


_DATETIME_METHODS: dict[str, Any] = {
    "now": classmethod(_redirect(vars(datetime)["now"], _now)),
    "utcnow": classmethod(_redirect(vars(datetime)["utcnow"], _utcnow)),
}


def _set_datetime_method(name: str, method: object) -> None:
    # The type rejects `setattr`, and substituting a subclass would break pickling and type checks.
    gc.get_referents(vars(datetime))[0][name] = method
    ctypes.pythonapi.PyType_Modified(ctypes.py_object(datetime))


@contextmanager
def simulated_stdlib() -> Iterator[None]:
    """Install the replacements. Afterward, restore the originals and the state of `random`."""
    with _search_lock, _Patcher() as patcher:
        patcher.callback(random.setstate, random.getstate())
        for (module, name), simulated in _FUNCTIONS.items():
            original = getattr(module, name)
            # Like a built-in function, the replacement must not bind when a class stores it.
            replacement = staticmethod(_redirect(original, simulated))
            patcher.replacements[id(original)] = replacement
            patcher.set(module, name, replacement)
        for (owner, name), simulated in _METHODS.items():
            patcher.enter_context(redirect(owner, name, simulated))
        patcher.enter_context(observe(RequestLoop, "catch_up", _check_client))
        for name, method in _DATETIME_METHODS.items():
            patcher.callback(_set_datetime_method, name, vars(datetime)[name])
            _set_datetime_method(name, method)
        for name, module in list(sys.modules.items()):
            if is_application(name) and type(module) is ModuleType:
                patcher.rebind_members(module, name)
        yield


class _Patcher(ExitStack):
    """Attribute changes that are undone on exit."""

    def __init__(self) -> None:
        super().__init__()
        self.replacements: dict[int, Function] = {}
        """The replacement of each function, by the ID of the original."""

    def set(self, owner: object, name: str, value: object) -> None:
        self.callback(setattr, owner, name, getattr(owner, name))
        setattr(owner, name, value)

    def _replace(self, value: Any) -> Any:
        if type(value) is BuiltinFunctionType and value.__self__ is datetime:
            return getattr(datetime, value.__name__)
        return self.replacements.get(id(value), value)

    def rebind_members(self, owner: object, module: str) -> None:
        """Replace the references in a module or a class, and in the functions that it defines."""
        for name, value in list(vars(owner).items()):
            kind = type(value)  # `isinstance` would evaluate lazy proxies.
            if kind is FunctionType:
                if value.__module__ == module:
                    self._rebind_function(value)
            elif issubclass(kind, type):
                if type(owner) is ModuleType and vars(value).get("__module__") == module:
                    self.rebind_members(value, module)
            elif (replacement := self._replace(value)) is not value:
                self.set(owner, name, replacement)

    def _rebind_function(self, function: FunctionType) -> None:
        defaults, keywords = function.__defaults__ or (), function.__kwdefaults__ or {}
        if any(self._replace(value) is not value for value in (*defaults, *keywords.values())):
            self.set(function, "__defaults__", tuple(map(self._replace, defaults)))
            replaced = {name: self._replace(value) for name, value in keywords.items()}
            self.set(function, "__kwdefaults__", replaced)
        for cell in function.__closure__ or ():  # A dataclass keeps its default factories here.
            with suppress(ValueError):  # The cell is empty.
                if (replacement := self._replace(cell.cell_contents)) is not cell.cell_contents:
                    self.set(cell, "cell_contents", replacement)
