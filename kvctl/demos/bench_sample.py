"""A sample of a running benchmark, and what its waiting requests could still make of it.

The figures of a sample cover only completed requests, so those of a frozen cluster look flawless.
A check on errors or latency is therefore decided only once the requests that were waiting when the
sample was taken have completed, or once no outcome of theirs can change it.
"""

from collections.abc import Iterator
from typing import Any, NamedTuple

from msgspec import to_builtins
from msgspec.structs import replace

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.progress import Snapshot
from kvctl.bench.workload import SECONDS_MAX
from kvctl.schemas.reports import BenchInterval

Metrics = dict[str, Any]
_LATENCIES = ("p50_ms", "p99_ms", "max_ms")
_OUTCOMES = ("rejected", "indeterminate", "wrong", "stale")
_AGE_MARGIN = 1.01
"""The ages come from a histogram, and may be understated by this factor."""


class Sample(NamedTuple):
    """The requests between two snapshots."""

    start: Snapshot
    end: Snapshot
    taken_s: float
    """When the sample was taken, as `elapsed_s`. `end` is later if it has waited for requests."""
    start_event: str
    """What happened at `start`, worded to follow "since"."""

    @property
    def interval(self) -> BenchInterval:
        return self.end.since(self.start)

    @property
    def is_complete(self) -> bool:
        """Whether all the requests that were waiting at `taken_s` have completed."""
        oldest_s = LatencyHistogram(self.end.waiting_ages).percentile_s(100)
        return oldest_s is None or oldest_s * _AGE_MARGIN < self.end.elapsed_s - self.taken_s

    def describe_period(self) -> str:
        start_s, end_s = self.start.elapsed_s, self.end.elapsed_s
        return f"period: {start_s:.1f}s to {end_s:.1f}s, since {self.start_event}"

    def with_current_ages(self) -> Metrics:
        """Return the metrics with each latency raised to what the waiting requests have reached."""
        metrics: Metrics = to_builtins(self.interval)
        reached = self._with_latencies(self.end.waiting_ages)
        for name in _LATENCIES:
            if reached[name] is not None:
                metrics[name] = max(reached[name], metrics[name] or 0.0)
        return metrics

    def without_stall(self) -> Metrics:
        """Return the counts that the sample would have if the waiting requests had succeeded."""
        waiting, end = self.interval.waiting, self.end
        completed = replace(end, writes=end.writes + waiting, waiting_ages={}).since(self.start)
        reads = completed.reads + waiting  # Any of them can be a read or a write.
        metrics: Metrics = to_builtins(replace(completed, reads=reads))
        return metrics

    def possible_metrics(self, count_of_interest: object) -> Iterator[Metrics]:
        """Yield the extremes to which the waiting requests could take the errors and latencies.

        The counts in between matter only if a check names one, as `count_of_interest`. Throughput
        never changes, because it is a fact about the time that has already passed.
        """
        interval = self.interval
        slowest = LatencyHistogram()
        slowest.record(SECONDS_MAX, interval.waiting)
        yield self._with_latencies(slowest)
        yield self._with_latencies(self.end.waiting_ages)
        for outcome in _OUTCOMES:
            counts = {interval.waiting}
            if isinstance(count_of_interest, int):
                so_far = getattr(interval, outcome), interval.errors
                counts.update(count_of_interest - count for count in so_far)
            for count in counts:
                if 0 < count <= interval.waiting:
                    end = replace(self.end, **{outcome: getattr(self.end, outcome) + count})
                    yield to_builtins(end.since(self.start))

    def _with_latencies(self, added: dict[int, int]) -> Metrics:
        histogram = LatencyHistogram.merged((self.end.histogram, added))
        metrics: Metrics = to_builtins(replace(self.end, histogram=histogram).since(self.start))
        return metrics
