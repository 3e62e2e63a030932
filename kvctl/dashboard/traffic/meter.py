"""The totals of all clients of the background traffic, in the form that a benchmark reports."""

import threading
import time
from collections.abc import Callable

from msgspec.structs import replace

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.progress import Outcome, Phase, Snapshot


class TrafficMeter:
    """Counts and times the requests of several threads, each with one request in flight."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._began_s = time.monotonic()
        self._ended_s: float | None = None
        self._totals = Snapshot()
        self._histogram = LatencyHistogram()
        self._sent_s: dict[int, float] = {}
        """The time at which each thread sent its request in flight."""

    def measure[T: Outcome | None](self, operation: str, request: Callable[[], T]) -> T:
        """Send a `get` or a `put`, and count its outcome. None means that it was not needed."""
        thread = threading.get_ident()
        with self._lock:
            self._sent_s[thread] = time.monotonic()
        outcome = request()
        with self._lock:
            now_s = time.monotonic()
            latency_s = now_s - self._sent_s.pop(thread)
            if outcome is not None:
                self._totals.count(outcome, is_write=operation == "put")
            if outcome is Outcome.OK:
                self._histogram.record(latency_s)
            if self._ended_s is not None:
                self._ended_s = now_s
        return outcome

    def stop(self) -> None:
        """End the measurement once the requests in flight have completed."""
        with self._lock:
            self._ended_s = self._ended_s or time.monotonic()

    def snapshot(self) -> Snapshot:
        """Return the totals so far."""
        with self._lock:
            now_s = time.monotonic()
            ended_s = None if self._sent_s else self._ended_s
            ages = LatencyHistogram()
            for sent_s in self._sent_s.values():
                ages.record(now_s - sent_s)
            return replace(
                self._totals,
                phase=Phase.MEASURING if ended_s is None else Phase.ENDED,
                elapsed_s=(ended_s or now_s) - self._began_s,
                histogram=dict(self._histogram),
                waiting_ages=dict(ages),
            )
