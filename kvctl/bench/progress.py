"""The figures of a benchmark that is still running.

A client reports its totals as a `Snapshot`, and an interval is the difference between two of them.
Each request is therefore counted in exactly one interval: the one in which it completed. Until
then, it is *waiting*. Snapshots are taken by another thread, so they are on time even while the
client waits for a stalled store.
"""

import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent import futures
from contextlib import contextmanager
from enum import Enum, StrEnum
from typing import Protocol

import msgspec

from kvctl.bench.histogram import LatencyHistogram
from kvctl.schemas.reports import BenchInterval

_START_POLL_S = 0.05
_DRAIN_GRACE_S = 0.05
"""How long the last interval waits for the requests in flight, so that they need no extra row."""


class Phase(StrEnum):
    """The stage that a measurement has reached."""

    STARTING = "starting"
    """The keys are being preloaded, or the warm-up is running."""
    MEASURING = "measuring"
    DRAINING = "draining"
    """The time is up, but some requests have not completed."""
    ENDED = "ended"


class Outcome(Enum):
    """The result of one request."""

    OK = "ok"
    REJECTED = "rejected"
    INDETERMINATE = "indeterminate"
    """The request may or may not have been applied."""
    WRONG = "wrong"
    """The response has failed its verification."""


class Snapshot(msgspec.Struct):
    """The totals since the end of the warm-up."""

    phase: Phase = Phase.STARTING
    elapsed_s: float = 0.0
    reads: int = 0
    writes: int = 0
    rejected: int = 0
    indeterminate: int = 0
    wrong: int = 0
    failed_writes: int = 0
    """How many of the rejected, indeterminate and wrong requests were writes."""
    histogram: dict[int, int] = {}
    """The buckets of a `LatencyHistogram`."""
    stale: int = 0
    waiting_ages: dict[int, int] = {}
    """The ages of the requests that are waiting now, as the buckets of a `LatencyHistogram`."""

    def count(self, outcome: Outcome, is_write: bool) -> None:
        """Add a completed request. `bench` and the dashboard's traffic both count this way."""
        if outcome is Outcome.OK:
            if is_write:
                self.writes += 1
            else:
                self.reads += 1
            return
        self.rejected += outcome is Outcome.REJECTED
        self.indeterminate += outcome is Outcome.INDETERMINATE
        self.wrong += outcome is Outcome.WRONG
        self.failed_writes += is_write

    def since(self, earlier: Snapshot) -> BenchInterval:
        """Return the figures of the interval between `earlier` and this snapshot."""
        histogram = LatencyHistogram(self.histogram)
        histogram -= LatencyHistogram(earlier.histogram)
        seconds = self.elapsed_s - earlier.elapsed_s
        reads, writes = self.reads - earlier.reads, self.writes - earlier.writes
        rejected = self.rejected - earlier.rejected
        indeterminate = self.indeterminate - earlier.indeterminate
        wrong = self.wrong - earlier.wrong
        ages = LatencyHistogram(self.waiting_ages)
        return BenchInterval(
            elapsed_s=round(self.elapsed_s, 3),
            seconds=round(seconds, 3),
            ops=reads + writes,
            reads=reads,
            writes=writes,
            ops_per_s=round((reads + writes) / seconds, 1) if seconds else 0.0,
            errors=rejected + indeterminate + wrong,
            rejected=rejected,
            indeterminate=indeterminate,
            wrong=wrong,
            p50_ms=histogram.percentile_ms(50),
            p99_ms=histogram.percentile_ms(99),
            max_ms=histogram.percentile_ms(100),
            stale=self.stale - earlier.stale,
            waiting=ages.total(),
            oldest_waiting_ms=ages.percentile_ms(100),
        )


def merge_snapshots(snapshots: Sequence[Snapshot]) -> Snapshot:
    """Return the totals of several clients, which are measuring only while all of them are."""
    phases = {part.phase for part in snapshots}
    if len(phases) == 1:
        phase = phases.pop()
    else:
        phase = Phase.STARTING if Phase.STARTING in phases else Phase.DRAINING
    return Snapshot(
        phase,
        elapsed_s=max(part.elapsed_s for part in snapshots),
        reads=sum(part.reads for part in snapshots),
        writes=sum(part.writes for part in snapshots),
        rejected=sum(part.rejected for part in snapshots),
        indeterminate=sum(part.indeterminate for part in snapshots),
        wrong=sum(part.wrong for part in snapshots),
        failed_writes=sum(part.failed_writes for part in snapshots),
        histogram=LatencyHistogram.merged(part.histogram for part in snapshots),
        stale=sum(part.stale for part in snapshots),
        waiting_ages=LatencyHistogram.merged(part.waiting_ages for part in snapshots),
    )


class RunningBench(Protocol):
    """One or more clients, which any thread can observe and stop."""

    def snapshot(self) -> Snapshot: ...

    def stop(self, *, verify: bool = True) -> bool:
        """End the measurement as if its time were up, and return whether it was in progress.

        With `verify=False`, the keys are not read back afterward.
        """


@contextmanager
def reporting_intervals(
    bench: RunningBench, interval_s: float, report: Callable[[BenchInterval], None]
) -> Iterator[None]:
    """Call `report` from a thread after each interval. Its errors are raised after the block."""
    finished = threading.Event()

    def report_all() -> None:
        for interval in intervals(bench, interval_s, finished.wait):
            report(interval)

    with futures.ThreadPoolExecutor(1) as executor:
        try:
            reporter = executor.submit(report_all)
            yield
        finally:
            finished.set()
        reporter.result()


def intervals(
    bench: RunningBench, interval_s: float, wait: Callable[[float], bool]
) -> Iterator[BenchInterval]:
    """Yield each interval of the measurement when it ends. The last one may be shorter.

    `wait(seconds)` sleeps, and returns True early once the run is over.
    """
    previous, due_s, is_over = Snapshot(), interval_s, False
    while (current := bench.snapshot()).phase is not Phase.ENDED and not is_over:
        grace_s = _DRAIN_GRACE_S if current.phase is Phase.DRAINING else 0.0
        if current.phase is Phase.STARTING:
            is_over = wait(_START_POLL_S)
        elif (left_s := due_s + grace_s - current.elapsed_s) > 0:
            is_over = wait(left_s)
        else:
            yield current.since(previous)
            previous = current
            while due_s <= current.elapsed_s:  # A suspended process skips several intervals.
                due_s += interval_s
    if current.elapsed_s > previous.elapsed_s:
        yield current.since(previous)
