"""Named storage jobs that run in a background thread or inline, and are retried on failure.

Flushes and compactions take seconds, so the event loop must not wait for them. `deliver_next`
passes each result to its callback on the event loop thread. A failed job is not rescheduled here:
the caller sees that the work is still due and submits it again, which takes effect after `RETRY_S`.
The failure stays in `errors` until the job succeeds.
"""

import logging
import sqlite3
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from typing import Any

from kvctl_node.errors import StorageError

RETRY_S = 0.5


logger = logging.getLogger("kvctl_node.storage")


class BackgroundJobs:
    """Tracker of running and failed jobs.

    Call every method except `raise_if_stopping` from the event loop thread.
    """

    def __init__(self) -> None:
        self.errors: dict[str, str] = {}
        """Latest error message of each failing job, by job name."""
        self._running: dict[str, tuple[Future[Any], Callable[[Any], object]]] = {}
        """Jobs whose results have not been delivered yet, each with its callback."""
        self._retry_at_s: dict[str, float] = {}
        self._executor = ThreadPoolExecutor(thread_name_prefix="storage")
        self._stopping = False

    def submit[Result](
        self, name: str, work: Callable[[], Result], deliver: Callable[[Result], object]
    ) -> None:
        """Run `work` in a background thread, and later pass its result to `deliver`.

        Does nothing if a job with this name is running or failed less than `RETRY_S` ago.
        """
        if name not in self._running and self._is_retry_due(name):
            self._running[name] = self._executor.submit(work), deliver

    def is_running(self, name: str) -> bool:
        """Return whether the named job has been submitted and its result not yet delivered."""
        return name in self._running

    def is_idle(self) -> bool:
        """Return whether no job is running or awaiting delivery."""
        return not self._running

    def deliver_next(self) -> bool:
        """Deliver the result of one finished job. Return False if no job was completed.

        If the callback fails, the result is kept and delivered again later.
        """
        for name, (future, deliver) in self._running.items():
            if not future.done():
                continue
            if (
                self.run_inline(name, partial(_deliver_result, future, deliver))
                or future.exception()
            ):
                del self._running[name]
                return True
        return False

    def run_inline(self, name: str, work: Callable[[], object]) -> bool:
        """Run a short job on this thread and return whether it succeeded.

        The job is skipped if it failed less than `RETRY_S` ago.
        """
        if not self._is_retry_due(name):
            return False
        try:
            work()
        except (sqlite3.Error, OSError, StorageError) as error:
            if name not in self.errors:
                logger.error("%s failed and will be retried: %s", name, error)
            self.errors[name] = f"{name} failed: {error}"
            self._retry_at_s[name] = time.monotonic() + RETRY_S
            return False
        self.errors.pop(name, None)
        return True

    def _is_retry_due(self, name: str) -> bool:
        return time.monotonic() >= self._retry_at_s.get(name, 0.0)

    def raise_if_stopping(self) -> None:
        """Raise `StorageError` if the engine is shutting down. Jobs call this after each step."""
        if self._stopping:
            raise StorageError("the storage engine is shutting down")

    def stop(self) -> list[object]:
        """Abort all jobs after their current step, and wait for the threads to exit.

        Return the results that no callback has seen.
        """
        self._stopping = True
        self._executor.shutdown()
        futures = [future for name, (future, _) in self._running.items() if name not in self.errors]
        return [future.result() for future in futures if future.exception() is None]


def _deliver_result(future: Future[Any], deliver: Callable[[Any], object]) -> None:
    deliver(future.result())
