"""One client's measurement: when it starts and ends, and how its requests turned out."""

import threading
from collections.abc import Callable
from contextlib import suppress
from math import inf

import msgspec

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.progress import Outcome, Phase, Snapshot
from kvctl.bench.schedule import Schedule
from kvctl.bench.write_times import WriteTimes
from kvctl.client.batch_protocols import TimedRequest
from kvctl.errors import ClusterUnreachableError
from kvctl_node.errors import InvalidRequestError, StoreError, UnavailableError

ERROR_SAMPLES = 5
_REJECTIONS = (UnavailableError, ClusterUnreachableError, InvalidRequestError)
"""The errors which guarantee that a request had no effect."""


class Measurement(msgspec.Struct):
    """The results of one client, in the form that a worker sends to its parent."""

    ops: int = 0
    """The number of verified responses within the measured interval.

    With a rate, it counts the responses to the requests that were due in that interval.
    """
    rejected: int = 0
    indeterminate: int = 0
    wrong: int = 0
    stale: int = 0
    seconds: float = 0.0
    sending_s: float = 0.0
    """The part of the measurement in which scheduled requests were being sent. 0 without a rate."""
    histogram: dict[int, int] = {}
    """The buckets of a `LatencyHistogram`."""
    write_times: WriteTimes | None = None
    """None if the measurement never started."""
    samples: list[str] = []
    """The first few distinct error messages."""
    interrupted: bool = False
    missed: int = 0
    """The number of scheduled requests that were never sent, or that an interrupt abandoned."""
    was_read_back: bool = False
    """Whether `ReadBack` ran to its end. The following fields are its results."""
    lost: int = 0
    lost_example: str = ""
    unchecked: int = 0
    unreadable: int = 0
    unchecked_reason: str = ""

    @property
    def errors(self) -> int:
        """The number of failed requests and wrong responses, including those during warm-up."""
        return self.rejected + self.indeterminate + self.wrong


class Meter:
    """The counts of one client, which other threads can use as a `RunningBench`."""

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        self._lock = threading.RLock()  # See `on_interrupt`.
        self.measured = Measurement()
        """The results, which are complete after `finish`."""
        self.from_s = self.until_s = inf
        """The start and end of the measurement."""
        self.may_verify = True
        self.schedule: Schedule | None = None
        """The schedule, for as long as the client follows one."""
        self.sent: dict[bytes, float] = {}
        """The time at which each request in flight was sent, by key. Empty with a rate."""
        self.scheduled: dict[bytes, float] = {}
        """The scheduled time of each request in flight, by key. Empty without a rate."""
        self.answered = 0
        """The number of the measurement's scheduled requests that have succeeded or failed."""
        self._totals = Snapshot()
        self._histogram = LatencyHistogram()
        self._last_success_s = -inf
        self._next_write_s = inf
        """The time from which a write adds to `measured.write_times`."""

    def start(self, warm_up_s: float, seconds: float) -> None:
        """Begin the warm-up."""
        with self._lock:
            self.from_s = self._next_write_s = self._clock() + warm_up_s
            self.until_s = min(self.until_s, self.from_s + seconds)
            self.measured.write_times = WriteTimes(int(self.from_s * 1000))

    def stop(self, *, verify: bool = True) -> bool:
        """See `RunningBench.stop`."""
        with self._lock:
            now_s = self._clock()
            was_measuring = self.from_s <= now_s < self.until_s
            self.may_verify &= verify
            self.until_s = min(self.until_s, now_s)
            return was_measuring

    def finish(self) -> None:
        """Complete the results, once no further request will be counted."""
        self.stop()
        with self._lock:
            self._totals.phase = Phase.ENDED
            self._totals.elapsed_s = max(self._clock() - self.from_s, 0.0)
        self.measured.seconds = max(max(self.until_s, self._last_success_s) - self.from_s, 0.0)
        self.measured.histogram = dict(self._histogram)
        self.measured.stale = self._totals.stale

    def on_interrupt(self) -> None:
        """Record a `KeyboardInterrupt` in the client's thread, and let the other threads go on.

        Python 3.14 can raise it after `with` has acquired a lock but before the block begins,
        which leaves the lock held.
        """
        self.measured.interrupted = True
        with suppress(RuntimeError):  # This thread does not hold the lock, as is usual.
            self._lock.release()

    def snapshot(self) -> Snapshot:
        with self._lock:
            totals = msgspec.structs.replace(self._totals, histogram=dict(self._histogram))
            if totals.phase is not Phase.ENDED and (now_s := self._clock()) >= self.from_s:
                totals.phase = Phase.MEASURING if now_s < self.until_s else Phase.DRAINING
                totals.elapsed_s = now_s - self.from_s
                totals.waiting_ages = dict(self._waiting_ages(now_s))
            return totals

    def _waiting_ages(self, now_s: float) -> LatencyHistogram:
        """Return how long each incomplete request has waited, counted as its latency would be."""
        # The client adds requests without the lock, so iterate over copies.
        scheduled_s = self.scheduled.copy().values()
        groups = [(started_s, 1) for started_s in (*self.sent.copy().values(), *scheduled_s)]
        if (schedule := self.schedule) is not None:
            submitted = self.answered + sum(due_s >= self.from_s for due_s in scheduled_s)
            groups += schedule.backlog(submitted, now_s)
        ages = LatencyHistogram()
        for started_s, count in groups:
            ages.record(max(now_s - started_s, 0.0), count)
        return ages

    def count_success(self, pending: TimedRequest, is_write: bool, is_stale: bool = False) -> None:
        """Count a verified response, which may be stale if the quorums permit that. HOT PATH."""
        finished_s = pending.finished_at
        if is_write and finished_s >= self._next_write_s:
            assert self.measured.write_times is not None
            self._next_write_s = self.measured.write_times.record(finished_s)
        with self._lock:  # A snapshot must find the request either waiting or counted.
            if self.scheduled:
                started_s = self.scheduled.pop(pending.key)
                if started_s < self.from_s:
                    return
                self.answered += 1
                self.measured.ops += 1
                self._last_success_s = finished_s
            else:
                self.sent.pop(pending.key, None)
                if finished_s < self.from_s:
                    return
                started_s = pending.started_at
                # A response after the end adds no throughput, but its latency may reveal a stall.
                if finished_s <= self.until_s:
                    self.measured.ops += 1
            self._histogram.record(finished_s - started_s)
            self._totals.count(Outcome.OK, is_write)
            if is_stale:
                self._totals.stale += 1

    def count_failure(
        self, pending: TimedRequest, problem: StoreError | str, *, is_write: bool
    ) -> None:
        """Count a request that failed with an error, or whose wrong response is described."""
        self.count_error(problem)
        with self._lock:
            self.sent.pop(pending.key, None)
            if self.scheduled and self.scheduled.pop(pending.key) >= self.from_s:
                self.answered += 1
            if pending.finished_at >= self.from_s:
                self._totals.count(_outcome_of(problem), is_write)

    def count_error(self, problem: StoreError | str) -> None:
        """Count an error in the summary, but not in any interval."""
        outcome = _outcome_of(problem)
        self.measured.rejected += outcome is Outcome.REJECTED
        self.measured.indeterminate += outcome is Outcome.INDETERMINATE
        self.measured.wrong += outcome is Outcome.WRONG
        samples = self.measured.samples
        message = problem if isinstance(problem, str) else problem.message
        if len(samples) < ERROR_SAMPLES and message not in samples:
            samples.append(message)


def _outcome_of(problem: StoreError | str) -> Outcome:
    if isinstance(problem, str):
        return Outcome.WRONG
    return Outcome.REJECTED if isinstance(problem, _REJECTIONS) else Outcome.INDETERMINATE
