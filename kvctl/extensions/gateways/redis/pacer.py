"""Pacing of multi-key commands, so that their size does not count against their keys' timeouts.

An operation's timeout starts when it enters the `KeyScheduler`. If all keys of a large command
entered together, the last ones would time out in the queue on a healthy cluster, and so would the
commands of other connections behind them. Multi-key commands therefore share a window of keys in
progress, and a command that does not fit starts its keys as earlier ones complete.

A paced command starts no more keys after one has failed, so it fails promptly during an outage.
"""

from collections.abc import Callable
from typing import Final

WINDOW_KEYS: Final = 512
"""The number of keys in progress for all multi-key commands together."""
UNPACED_KEYS_MAX: Final = 8
"""A command this small starts at once. The limit on a connection's pending replies covers it."""

KeyDone = Callable[[bool], None]
"""Reports that a key's operations have completed. The argument is True if they succeeded."""


class MultiKeyJob:
    """The progress of one command through its keys."""

    def __init__(
        self, count: int, start_key: Callable[[int, KeyDone], None], finish: Callable[[], None]
    ) -> None:
        """`start_key` is called with each key's index, in order, and `finish` once at the end."""
        self.count = count
        self.start_key = start_key
        self.finish = finish
        self.started = 0
        self.in_progress = 0
        self.has_failed = False

    @property
    def has_keys_to_start(self) -> bool:
        """Whether keys remain, and none has failed."""
        return self.started < self.count and not self.has_failed


class Pacer:
    """The window that all multi-key commands share."""

    def __init__(self) -> None:
        self._in_progress = 0
        self._paced: list[MultiKeyJob] = []

    @property
    def has_jobs(self) -> bool:
        """Whether any job still has keys to start."""
        return bool(self._paced)

    def try_start(self, job: MultiKeyJob) -> bool:
        """Start all of a job's keys and return True, or return False if they do not fit."""
        fits = job.count <= max(UNPACED_KEYS_MAX, WINDOW_KEYS - self._in_progress)
        if fits:
            self._start_keys(job, job.count)
        return fits

    def add(self, job: MultiKeyJob) -> None:
        """Start a job's keys gradually, in later calls of `advance`."""
        self._paced.append(job)

    def advance(self) -> None:
        """Fill each paced job's equal share of the window. HOT PATH."""
        if self._paced:
            share = max(1, WINDOW_KEYS // len(self._paced))
            for job in self._paced:
                self._start_keys(job, share)
            self._paced = [job for job in self._paced if job.has_keys_to_start]

    def _start_keys(self, job: MultiKeyJob, in_progress_max: int) -> None:
        def on_key_done(has_succeeded: bool) -> None:
            self._in_progress -= 1
            job.in_progress -= 1
            job.has_failed |= not has_succeeded
            if not job.in_progress and not job.has_keys_to_start:
                job.finish()

        while job.has_keys_to_start and job.in_progress < in_progress_max:
            self._in_progress += 1
            job.in_progress += 1
            job.started += 1
            job.start_key(job.started - 1, on_key_done)
