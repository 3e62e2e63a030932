"""The installation of simulated locks, also in place of those that were created before the search.

A real lock that is held across a request would block the only running thread. Python cannot
intercept such a wait, so this module finds the usual places in which programs keep their locks.
"""

import _thread
import logging
import queue
import sys
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from types import BuiltinMethodType
from typing import Any
from unittest import mock

from kvctl.extensions.simulate.runs.run import current_actor
from kvctl.extensions.simulate.runtime.locks import Lock, RLock, SharedQueue, acquire_semaphore
from kvctl.extensions.simulate.runtime.patches import wrap
from kvctl.extensions.simulate.timeline.locations import is_application

__tracebackhide__ = True

_PYTHON_QUEUE = vars(queue)["_PySimpleQueue"]
# These tables use IDs, because a module can contain objects that cannot be hashed.
_FACTORIES = {id(threading.Lock): Lock, id(queue.SimpleQueue): _PYTHON_QUEUE}
_WRAPPERS = {
    id(_thread.LockType): Lock,
    id(_thread.RLock): RLock,
    id(queue.SimpleQueue): SharedQueue,
}
_TYPES = {*_WRAPPERS, id(threading.Condition), id(defaultdict)}


class _OwnLock:
    """A descriptor for the `lock` attribute of a log handler.

    Each function gets its own lock, as a separate process would.
    """

    def __get__(self, instance: object, owner: type | None = None) -> Any:
        if instance is None:
            return self
        if "lock" not in vars(instance):
            raise AttributeError("lock")
        real, actor = vars(instance)["lock"], current_actor.get()
        return actor.process.own(real, RLock) if actor and real else real

    def __set__(self, instance: object, lock: object) -> None:
        vars(instance)["lock"] = lock


class _Replacements(ExitStack):
    """The replaced attributes, which are restored when this context exits."""

    def __init__(self) -> None:
        super().__init__()
        self._wrapped: dict[int, Any] = {}

    def search(self, owner: object) -> None:
        """Replace the locks and lock factories among the attributes of a module or a class."""
        values = list(vars(owner).values())
        if "__dataclass_fields__" in vars(owner):
            # The generated `__init__` of a dataclass keeps each `default_factory` in its closure.
            init = vars(owner).get("__init__")
            for cell in getattr(init, "__closure__", None) or ():
                with suppress(ValueError):  # The cell is empty.
                    self._replace(cell, "cell_contents", _FACTORIES.get(id(cell.cell_contents)))
        has_factory = not _FACTORIES.keys().isdisjoint(map(id, values))
        if not has_factory and _TYPES.isdisjoint(map(id, map(type, values))):
            return  # Most owners have nothing to replace, and this is much faster than the loop.
        for name, value in list(vars(owner).items()):
            if type(value) is threading.Condition:
                self._search_condition(value)
            elif type(value) is defaultdict:
                self._replace(value, "default_factory", _FACTORIES.get(id(value.default_factory)))
            else:
                self._replace(owner, name, self._wrap(value) or _FACTORIES.get(id(value)))

    def _search_condition(self, condition: threading.Condition) -> None:
        if lock := self._wrap(vars(condition).get("_lock")):
            self._replace(condition, "_lock", lock)
            for name, value in list(vars(condition).items()):
                # A condition stores the bound methods of its lock as attributes.
                if type(value) is BuiltinMethodType:
                    self._replace(condition, name, getattr(lock, name))

    def _wrap(self, value: object) -> Any:
        if (wrapper := _WRAPPERS.get(id(type(value)))) is None:
            return None
        return self._wrapped.setdefault(id(value), wrapper(value))

    def _replace(self, owner: object, name: str, new: object) -> None:
        def restore() -> None:
            if getattr(owner, name, None) is new:
                setattr(owner, name, original)

        if new is not None:
            with suppress(TypeError, AttributeError):  # The class is immutable.
                original = getattr(owner, name)
                setattr(owner, name, new)
                self.callback(restore)


def _namespaces() -> Iterator[Any]:
    """Yield the modules of the application and its libraries, and the classes that they define."""
    for name, module in list(sys.modules.items()):
        if type(module) is type(sys) and is_application(name):
            yield module
            for value in list(vars(module).values()):
                if issubclass(type(value), type) and vars(value).get("__module__") == name:
                    yield value


@contextmanager
def simulated_locks() -> Iterator[None]:
    """Simulate new locks, and those that are global variables or class attributes."""
    with _Replacements() as stack:
        for owner in _namespaces():
            stack.search(owner)
        names: dict[str, Any] = {"Lock": Lock, "_allocate_lock": Lock, "_CRLock": RLock}
        stack.enter_context(mock.patch.multiple(threading, **names))
        stack.enter_context(mock.patch.object(queue, "SimpleQueue", _PYTHON_QUEUE))
        for name in "acquire", "__enter__":
            stack.enter_context(wrap(threading.Semaphore, name, acquire_semaphore))
        stack.enter_context(mock.patch.object(logging.Handler, "lock", _OwnLock(), create=True))
        yield
