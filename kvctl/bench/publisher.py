"""Publishing of a run's figures to the client load log, for the dashboard.

The rows of a run cover its whole life without overlap, so that a reader can tell the workload from
the preload and the cleanup, and a quiet run from one that was killed. They end on the wall clock's
seconds, like the dashboard's polls and the rows of other runs.
"""

import os
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Self

from msgspec.structs import replace

from kvctl.bench.progress import Phase, Snapshot
from kvctl.errors import KvctlError
from kvctl.processes.client_load import (
    ROW_INTERVAL_MS,
    SILENCE_MS,
    ClientLoad,
    LoadSource,
    Outcomes,
    append_row,
)


def _wall_clock_ms() -> int:
    return time.time_ns() // 1_000_000


class LoadPublisher:
    """A context manager that appends a row per second from a thread. It never fails the run."""

    def __init__(
        self, path: Path, source: LoadSource, *, clock: Callable[[], int] = _wall_clock_ms
    ) -> None:
        self.problem = ""
        """Why some rows are missing, or "" if all were written."""
        self._path, self._source, self._clock = path, source, clock
        self._run = os.urandom(4).hex()
        self._lock = threading.Lock()
        self._closing = threading.Event()
        self._thread = threading.Thread(target=self._publish_all, name="publisher", daemon=True)
        self._take_snapshot: Callable[[], Snapshot] | None = None
        self._published = Snapshot()
        self._published_ms = clock() - 1

    def __enter__(self) -> Self:
        self.publish()
        self._thread.start()
        return self

    def __exit__(self, *exception: object) -> None:
        self._closing.set()
        self._thread.join()
        self._append(max(self._clock(), self._published_ms + 1), is_last=True)

    @contextmanager
    def following(self, take_snapshot: Callable[[], Snapshot]) -> Iterator[None]:
        """Publish the figures of a measurement that takes place during the block."""
        self._take_snapshot = take_snapshot
        try:
            yield
        finally:
            self.publish(is_final=True)

    def _publish_all(self) -> None:
        while not self._closing.wait((ROW_INTERVAL_MS - self._clock() % ROW_INTERVAL_MS) / 1000):
            self.publish()

    def publish(self, *, is_final: bool = False) -> None:
        """Append the rows for the time since the previous call."""
        with self._lock:
            current = self._snapshot()
            now_ms = self._clock()
            if is_final:
                self._take_snapshot = None
            if now_ms - self._published_ms > SILENCE_MS and not is_final:
                self._skip_to(now_ms, current)
            elif current is not None and current.elapsed_s > self._published.elapsed_s:
                self._append_workload(now_ms, current)
            else:
                self._append(now_ms)

    def _snapshot(self) -> Snapshot | None:
        """Return the totals of the measurement, or None if there is none to follow."""
        try:
            return None if self._take_snapshot is None else self._take_snapshot()
        except KvctlError as error:
            self._take_snapshot, self.problem = None, error.message
            return None

    def _skip_to(self, now_ms: int, current: Snapshot | None) -> None:
        """Leave a gap for the time in which the process was suspended, but keep its failures."""
        self._published_ms = now_ms
        if current is not None:
            self._published = replace(
                current,
                rejected=self._published.rejected,
                indeterminate=self._published.indeterminate,
                wrong=self._published.wrong,
                failed_writes=self._published.failed_writes,
                stale=self._published.stale,
            )

    def _append_workload(self, now_ms: int, current: Snapshot) -> None:
        """Append an interval's row. This is the one place where `indeterminate` becomes `unknown`.

        Both names are stored: the first in the JSON of `kvctl bench`, the second in recordings.
        """
        interval = current.since(self._published)
        failed_writes = current.failed_writes - self._published.failed_writes
        measured_ms = round(1000 * interval.seconds)
        if not self._published.elapsed_s:
            self._append(now_ms - measured_ms)  # the end of the preload and the warm-up
        elif current.phase is Phase.ENDED:
            now_ms = min(now_ms, self._published_ms + measured_ms)
        self._published = current
        self._append(
            max(now_ms, self._published_ms + 1),
            is_workload=True,
            ok=interval.ops,
            rejected=interval.rejected,
            unknown=interval.indeterminate,
            wrong=interval.wrong,
            p50_ms=interval.p50_ms,
            p99_ms=interval.p99_ms,
            oldest_waiting_ms=interval.oldest_waiting_ms,
            reads=Outcomes(interval.reads, interval.errors - failed_writes),
            writes=Outcomes(interval.writes, failed_writes),
            stale=interval.stale,
        )

    def _append(self, at_ms: int, **fields: Any) -> None:
        """Append a row that ends at `at_ms`, unless the previous one covers that time."""
        if at_ms <= self._published_ms:
            return
        row = ClientLoad(at_ms, at_ms - self._published_ms, self._run, self._source, **fields)
        self._published_ms = at_ms
        try:
            append_row(self._path, row)
        except OSError as error:
            self.problem = f"cannot write {self._path}: {error.strerror}"
