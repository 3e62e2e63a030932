"""Work that may fail and is due again then: beside the loop, each piece under its name, or on it.

Flush and compaction take seconds; the loop may not wait for them. What comes of a piece of work is
taken on the loop's thread, by `deliver_next`. Whoever began work that failed finds that it is still
due. It begins again after a pause, and until it succeeds, its failure stands in `errors`.
"""

from __future__ import annotations

import sqlite3
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any, TypeVar

from kvctl_node.errors import StorageError

RETRY_S = 0.5

Result = TypeVar("Result")


class BackgroundThreads:
    """What is under way, and what failed. All methods but `check` are for the loop's thread."""

    def __init__(self) -> None:
        self.errors: dict[str, str] = {}
        """Name of failing work → why it failed last."""
        self._under_way: dict[str, tuple[Future[Any], Callable[[Any], object]]] = {}
        """Work whose result was not delivered yet, and who gets that."""
        self._retry_at_s: dict[str, float] = {}
        self._threads = ThreadPoolExecutor(thread_name_prefix="storage")
        self._stopping = False

    def begin(
        self, name: str, work: Callable[[], Result], deliver: Callable[[Result], object]
    ) -> None:
        """Do `work` in the background, then `deliver` its result on the loop.

        Does nothing while work of this name is under way, or has failed a moment ago.
        """
        if name not in self._under_way and self._may_try(name):
            self._under_way[name] = self._threads.submit(work), deliver

    def is_under_way(self, name: str) -> bool:
        """Whether work of this name was begun, and its result not delivered yet."""
        return name in self._under_way

    def is_idle(self) -> bool:
        """True when nothing is under way."""
        return not self._under_way

    def deliver_next(self) -> bool:
        """Hand out a result that is ready; False if there is none.

        One that cannot be taken stays, and is handed out again later.
        """
        for name, (future, deliver) in self._under_way.items():
            if not future.done():
                continue
            if self.attempt(name, partial(_hand_out, future, deliver)) or future.exception():
                del self._under_way[name]
                return True
        return False

    def attempt(self, name: str, work: Callable[[], object]) -> bool:
        """Do a short piece of work now, unless it failed a moment ago; True if it is done."""
        if not self._may_try(name):
            return False
        try:
            work()
        except (sqlite3.Error, OSError, StorageError) as error:
            self.errors[name] = f"{name} failed: {error}"
            self._retry_at_s[name] = time.monotonic() + RETRY_S
            return False
        self.errors.pop(name, None)
        return True

    def _may_try(self, name: str) -> bool:
        return time.monotonic() >= self._retry_at_s.get(name, 0.0)

    def check(self) -> None:
        """For the work itself, after each of its steps: raises `StorageError` if it is to end."""
        if self._stopping:
            raise StorageError("the storage engine is shutting down")

    def stop(self) -> None:
        """Abandon all work after its current step."""
        self._stopping = True
        self._threads.shutdown()


def _hand_out(future: Future[Any], deliver: Callable[[Any], object]) -> None:
    deliver(future.result())
