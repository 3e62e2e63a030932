"""Named storage jobs that run in a background thread or inline, and are retried on failure.

Flushes and compactions take seconds, so the event loop must not wait for them. `deliver_next`
passes each result to its callback on the event loop thread. A failed job is not rescheduled here:
the caller sees that the work is still due and submits it again, which takes effect after `RETRY_S`.
The failure stays in `errors` until the job succeeds.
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
    """Tracker of running and failed jobs.

    Call every method except `raise_if_stopping` from the event loop thread.
    """

    def __init__(self) -> None:
        self.errors: dict[str, str] = {}
        """Latest error message of each failing job, by job name."""
        self._under_way: dict[str, tuple[Future[Any], Callable[[Any], object]]] = {}
        """Jobs whose results have not been delivered yet, each with its callback."""
        self._retry_at_s: dict[str, float] = {}
        self._threads = ThreadPoolExecutor(thread_name_prefix="storage")
        self._stopping = False

    def begin(
        self, name: str, work: Callable[[], Result], deliver: Callable[[Result], object]
    ) -> None:
        """Run `work` in a background thread, and later pass its result to `deliver`.

        Does nothing if a job with this name is running or failed less than `RETRY_S` ago.
        """
        if name not in self._under_way and self._may_try(name):
            self._under_way[name] = self._threads.submit(work), deliver

    def is_under_way(self, name: str) -> bool:
        """Return whether the named job has been submitted and its result not yet delivered."""
        return name in self._under_way

    def is_idle(self) -> bool:
        """Return whether no job is running or awaiting delivery."""
        return not self._under_way

    def deliver_next(self) -> bool:
        """Deliver the result of one finished job. Return False if no job was completed.

        If the callback fails, the result is kept and delivered again later.
        """
        for name, (future, deliver) in self._under_way.items():
            if not future.done():
                continue
            if self.attempt(name, partial(_hand_out, future, deliver)) or future.exception():
                del self._under_way[name]
                return True
        return False

    def attempt(self, name: str, work: Callable[[], object]) -> bool:
        """Run a short job on this thread and return whether it succeeded.

        The job is skipped if it failed less than `RETRY_S` ago.
        """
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
        """Raise `StorageError` if the engine is shutting down. Jobs call this after each step."""
        if self._stopping:
            raise StorageError("the storage engine is shutting down")

    def stop(self) -> None:
        """Abort all jobs after their current step, and wait for the threads to exit."""
        self._stopping = True
        self._threads.shutdown()


def _hand_out(future: Future[Any], deliver: Callable[[Any], object]) -> None:
    deliver(future.result())
