"""Celery and its messaging library, kombu, which keep the state of a worker in global variables.

Each function gets its own values of those variables, and its own copy of each of kombu's pools.
"""

import copy
import itertools
import sys
import uuid
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial
from importlib import import_module
from typing import Any
from weakref import WeakKeyDictionary

from kvctl.extensions.simulate.adapters.versions import private_api
from kvctl.extensions.simulate.runs.process import Process
from kvctl.extensions.simulate.runs.run import Actor, Run, actor_of
from kvctl.extensions.simulate.runtime.patches import Function, observe, redirect, wrap
from kvctl.extensions.simulate.runtime.polling import Poller

__tracebackhide__ = True

_MODULES = (
    "kombu.common",
    "kombu.utils.eventio",
    "kombu.resource",
    "kombu.asynchronous.timer",
    "kombu.transport.virtual",
)
_GLOBALS = {
    ("kombu.asynchronous.hub", "_current_loop"): None,
    ("celery._state", "_task_join_will_block"): False,
    ("celery.worker.state", "should_stop"): None,
    ("celery.worker.state", "should_terminate"): None,
}
"""The variables, and their values in a new process."""


class _KombuPoller(Poller):
    """The interface of kombu's wrapper around epoll."""

    def __init__(self, actor: Actor) -> None:
        super().__init__(actor, is_simulated=True)

    def unregister(self, file: Any) -> None:
        with suppress(KeyError, TypeError, ValueError):
            super().unregister(file)

    def poll(self, timeout: float | None = None) -> list[tuple[int, int]]:
        return super().poll(None if timeout is None else timeout * 1000)

    def close(self) -> None:
        """Do nothing, because a poll object has no descriptor."""


class _TimerOrder:
    """The order in which timers were scheduled, which breaks ties between their deadlines.

    kombu compares memory addresses instead. Ties are rare on a real clock, but simulated time
    stands still while code runs.
    """

    def __init__(self) -> None:
        self._counter = itertools.count(1)
        self._numbers: WeakKeyDictionary[object, int] = WeakKeyDictionary()

    def record(self, actor: Actor, timer: object, entry: object, *_: object, **__: object) -> None:
        self._numbers[entry] = next(self._counter)

    def is_earlier(self, actor: Actor, entry: object, other: object) -> bool:
        return self._numbers.get(entry, 0) < self._numbers.get(other, 0)


def _generate_oid(actor: Actor, node: int, pid: int, thread: int, instance: object) -> str:
    """Name a reply queue without the addresses of a thread and an object, which vary on replay."""
    number = actor.number if thread else actor.process.number
    return str(uuid.uuid5(uuid.NAMESPACE_OID, f"{number} {bool(thread)} {type(instance).__name__}"))


def _create_qos(init: Function, actor: Actor, qos: Any, *arguments: Any, **options: Any) -> None:
    """Keep the test's process from requeuing a crashed worker's messages when it exits."""
    init(qos, *arguments, **options)
    with private_api("kombu"):
        qos._on_collect.cancel()


def _use_own_pool(
    method: Function, actor: Actor, pool: Any, /, *arguments: Any, **options: Any
) -> Any:
    """Call a method on the function's own copy of a pool, which is created on first use."""

    def create() -> Any:
        own = copy.copy(pool)
        import_module("kombu.resource").Resource.__init__(own, pool.limit, pool.preload, False)
        # Map the copy to itself, so that a call on the copy does not copy it again.
        return actor.process.own(own, lambda: own)

    return method(actor.process.own(pool, create), *arguments, **options)


@cache
def _kombu_modules() -> list[Any]:
    """Import kombu, if it is installed, because a test may first import it inside a run."""
    try:
        return list(map(import_module, _MODULES))
    except ImportError:
        return []


@contextmanager
def simulated_kombu() -> Iterator[None]:
    """Install the replacements."""
    if not _kombu_modules():
        yield
        return
    common, eventio, resource, timer, virtual = _kombu_modules()
    with ExitStack() as stack:
        stack.enter_context(redirect(common, "generate_oid", _generate_oid))
        with private_api("kombu"):
            stack.enter_context(
                redirect(eventio, "_get_poller", lambda actor: partial(_KombuPoller, actor))
            )
        # kombu keeps these objects in sets, whose order must not depend on memory addresses.
        for member in virtual.Channel, import_module("vine").promise:
            stack.enter_context(redirect(member, "__hash__", lambda actor, instance: 0))
        order = _TimerOrder()
        stack.enter_context(observe(timer.Timer, "enter_at", order.record))
        stack.enter_context(redirect(timer.Entry, "__lt__", order.is_earlier))
        stack.enter_context(wrap(virtual.QoS, "__init__", _create_qos))
        for name in "acquire", "release", "replace":
            stack.enter_context(wrap(resource.Resource, name, _use_own_pool))
        yield


@contextmanager
def own_globals(run: Run) -> Iterator[None]:
    """Exchange the variables whenever another function gains control, until the run has ended."""
    saved: dict[Process | None, dict[tuple[str, str], object]] = {}
    current: Process | None = None
    prepare_others = run.prepare_thread

    def switch_to(process: Process | None) -> None:
        nonlocal current
        if process is current:
            return
        outgoing = saved.setdefault(current, {})
        incoming = saved.get(process, {})
        for key, initial in _GLOBALS.items():
            module, name = key
            variables = getattr(sys.modules.get(module), "__dict__", {})
            if name in variables:
                outgoing[key] = variables[name]
                variables[name] = incoming.get(key, initial)
        current = process

    def prepare_thread() -> None:
        actor = actor_of(run)
        actor.task.on_resume = partial(switch_to, actor.process)
        switch_to(actor.process)
        prepare_others()

    if _kombu_modules():
        run.prepare_thread = prepare_thread
    try:
        yield
    finally:
        switch_to(None)
