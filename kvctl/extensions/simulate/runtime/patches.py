"""Replacements for the parts of the standard library through which code could leave the simulator.

The replacements are installed for the duration of a search. Each one calls the original unless its
caller is part of a run, so other threads are unaffected.
"""

import asyncio
import random
import threading
import uuid
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from functools import partial
from typing import Any
from unittest import mock

from kvctl.client.request_loop import RequestLoop
from kvctl.errors import SimulationError
from kvctl.extensions.simulate.runs.run import Actor, current_actor
from kvctl.extensions.simulate.runtime.event_loop import SimulatedEventLoop, as_completed
from kvctl.extensions.simulated_cluster.client_links import SimulatedTransport

__tracebackhide__ = True

Function = Callable[..., Any]
_search_lock = threading.Lock()
_REPLACEMENTS: dict[tuple[object, str], Function] = {
    (uuid, "getnode"): lambda actor: 0x02_00_00_00_00_01,  # The lookup can start a process.
    (asyncio, "new_event_loop"): SimulatedEventLoop,
    (asyncio.events, "new_event_loop"): SimulatedEventLoop,
    (asyncio, "as_completed"): as_completed,
}


def _check_client(actor: Actor, loop: RequestLoop, **_: object) -> None:
    transport = loop.environment.transport
    if not (
        isinstance(transport, SimulatedTransport) and transport.links.hosts is actor.run.cluster
    ):
        hint = "call `kvctl.connect()` inside the test, not in a fixture or at import time"
        actor.abort(SimulationError("simulated code used a client of a real cluster", hint=hint))


def redirect(owner: object, name: str, simulated: Function) -> AbstractContextManager[object]:
    """Make simulated code call `simulated(actor, ...)` in place of a function or method."""
    return mock.patch.object(owner, name, _redirect(getattr(owner, name), simulated))


def wrap(owner: object, name: str, wrapper: Function) -> AbstractContextManager[object]:
    """Make simulated code call `wrapper(original, actor, ...)` in place of a function or method."""
    return redirect(owner, name, partial(wrapper, getattr(owner, name)))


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


@contextmanager
def simulated_stdlib() -> Iterator[None]:
    """Install the replacements. Afterward, restore the originals and the state of `random`."""
    with _search_lock, ExitStack() as stack:
        stack.callback(random.setstate, random.getstate())
        for (owner, name), simulated in _REPLACEMENTS.items():
            stack.enter_context(redirect(owner, name, simulated))
        stack.enter_context(observe(RequestLoop, "catch_up", _check_client))
        yield
