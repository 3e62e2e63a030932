"""What an incident cost the clients.

Only a client knows what became of a request. A node counts an attempt that the client then retried
elsewhere, but not a request that never reached it. The cost is therefore what kvctl's own clients
measured, and the nodes' failed attempts are a separate figure that is never called a cost.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import reduce
from itertools import groupby
from operator import add, attrgetter
from statistics import median_low
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClientRun, LoadSample
from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.failure_periods import Span, covered_ms, read_failures
from kvctl.analysis.timeline.incidents import Incident
from kvctl.processes.client_load import Outcomes
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.events import RequestsFailed

BASELINE_SAMPLES = 30
SLOW_MS_MIN = 50
"""The lowest latency that can count as a rise."""
BLIP_LENGTH_MS, BLIP_PEAK_MS = 3000, 250
"""A rise that stays below both of these limits is what a busy host causes, and does not count."""
UNMEASURED_MS_MIN = 2000
"""The shortest time without a client's reports that is worth pointing out."""

Samples = Sequence[tuple[ClientRun, LoadSample]]
_Kind = Callable[[LoadSample], Outcomes | None]
_READS: _Kind = attrgetter("reads")
_WRITES: _Kind = attrgetter("writes")


class Percentile(NamedTuple):
    """A percentile of the latencies of one second's successful requests."""

    of: Callable[[LoadSample], float | None]
    slow_factor: int
    """The multiple of its usual value from which it has risen."""

    def usual_ms(self, histories: Iterable[Sequence[LoadSample]], before_ms: int) -> float | None:
        """Return its median in the last seconds before a time, or None if none was measured."""
        latencies_ms: list[float] = []
        for samples in histories:
            earlier = (self.of(sample) for sample in samples if sample.at_ms <= before_ms)
            latencies_ms += list(filter(None, earlier))[-BASELINE_SAMPLES:]
        return median_low(latencies_ms) if latencies_ms else None

    def has_risen(self, sample: LoadSample, usual_ms: float | None) -> bool:
        """Return whether it is high in a sample, which cannot be told without a usual value."""
        if not usual_ms:
            return False
        return (self.of(sample) or 0) >= max(SLOW_MS_MIN, self.slow_factor * usual_ms)


P50 = Percentile(attrgetter("p50_ms"), slow_factor=3)
"""The median, which varies less than the tail, so that a smaller rise is significant."""
P99 = Percentile(attrgetter("p99_ms"), slow_factor=5)


class Latency(NamedTuple):
    """The course of one percentile during a span."""

    usual_ms: float | None
    """The median before the incident, or None if the clients were not running then."""
    peak_ms: float | None
    high_ms: int
    """For how long it had risen above the usual value."""


class Cost(NamedTuple):
    """What the clients measured during a span."""

    runs: Sequence[ClientRun]
    requests: int
    failed: int
    p50: Latency
    p99: Latency
    waited_ms: int
    """The longest that a request had been waiting in a second without any success."""
    unmeasured_ms: int
    """How much of the span no client has reported on."""
    no_read_ms: int | None
    """For how long no read succeeded. None if a sample does not say, as for the next two fields."""
    no_write_ms: int | None
    stale: int | None

    @property
    def slow_ms(self) -> int:
        """For how long the latency had risen."""
        return max(self.p50.high_ms, self.p99.high_ms)


class CostMeter:
    """The calculator of the cost of an incident, or of any part of it."""

    def __init__(self, incident: Incident) -> None:
        runs = _runs_of(incident.samples)
        self._histories = [list(undisturbed_samples(run)) for run in runs]
        self._usual_ms = {
            percentile: percentile.usual_ms(self._histories, incident.span.began_ms)
            for percentile in (P50, P99)
        }
        self._timed = {id(sample) for history in self._histories for sample in history}
        self._unserved = {
            kind: {id(sample) for run in runs for sample in _unserved_samples(run, kind)}
            for kind in (_READS, _WRITES)
        }

    def cost(self, span: Span, reports: Samples) -> Cost | None:
        """Return the cost of a span with these samples, or None if it has none."""
        samples = [sample for _, sample in reports]
        if not samples:
            return None
        timed = [sample for sample in samples if id(sample) in self._timed]
        total = LoadSample.total(span, samples)
        return Cost(
            _runs_of(reports),
            requests=total.failed + total.counts.ok,
            failed=total.failed,
            p50=self._latency(P50, span, timed),
            p99=self._latency(P99, span, timed),
            waited_ms=max((item.oldest_waiting_ms for item in timed if item.is_stalled), default=0),
            unmeasured_ms=span.duration_ms - covered_ms(item.span.within(span) for item in samples),
            no_read_ms=self._unserved_ms(span, samples, _READS),
            no_write_ms=self._unserved_ms(span, samples, _WRITES),
            stale=total.stale,
        )

    def _latency(self, percentile: Percentile, span: Span, timed: Sequence[LoadSample]) -> Latency:
        usual_ms = self._usual_ms[percentile] or percentile.usual_ms(self._histories, span.began_ms)
        peak_ms = max((ms for ms in map(percentile.of, timed) if ms is not None), default=None)
        high_ms = covered_ms(item.span for item in timed if percentile.has_risen(item, usual_ms))
        is_blip = high_ms < BLIP_LENGTH_MS and (peak_ms or 0) < BLIP_PEAK_MS
        return Latency(usual_ms, peak_ms, 0 if is_blip else min(high_ms, span.duration_ms))

    def _unserved_ms(self, span: Span, samples: Sequence[LoadSample], kind: _Kind) -> int | None:
        """Return for how long a client tried this kind of request, and no client succeeded."""
        if any(kind(sample) is None for sample in samples):
            return None
        served = [sample.span for sample in samples if _has_success(kind(sample))]
        unserved = [sample.span for sample in samples if id(sample) in self._unserved[kind]]
        # A sample covers a whole second, so the first and the last can extend beyond the span.
        return min(covered_ms([*served, *unserved]) - covered_ms(served), span.duration_ms)


def _runs_of(reports: Samples) -> list[ClientRun]:
    return list({id(run): run for run, _ in reports}.values())


def _has_success(outcomes: Outcomes | None) -> bool:
    return outcomes is not None and outcomes.ok > 0


def _unserved_samples(run: ClientRun, kind: _Kind) -> Iterator[LoadSample]:
    """Yield the streaks of samples in which requests of this kind were tried but none succeeded.

    Requests that time out fail in bursts, so not every second of an outage has a failure.
    """
    is_used = any(kind(sample) not in (None, Outcomes(0, 0)) for sample in run.samples)
    for has_success, group in groupby(run.samples, lambda sample: _has_success(kind(sample))):
        streak = list(group)
        has_failure = any(outcomes and outcomes.failed for outcomes in map(kind, streak))
        has_stall = is_used and any(sample.is_stalled for sample in streak)
        if not has_success and (has_failure or has_stall):
            yield from streak


def undisturbed_samples(run: ClientRun) -> Iterator[LoadSample]:
    """Yield the samples whose latency does not include a suspension of the client itself."""
    resumed = {gap.ended_ms for gap in run.gaps}
    resumed_ms = 0
    for sample in run.samples:
        if sample.began_ms in resumed:
            resumed_ms = sample.began_ms
        if sample.began_ms - max(sample.p99_ms or 0, sample.oldest_waiting_ms) >= resumed_ms:
            yield sample


def name_clients(runs: Iterable[ClientRun]) -> str:
    """Return a phrase such as `bench`, `T` or `2 benchmarks and T`."""
    sources = Counter(run.source for run in runs)
    benchmarks = "bench" if sources["bench"] == 1 else f"{sources['bench']} benchmarks"
    names = {benchmarks: sources["bench"], "T": sources["T"]}
    return " and ".join(name for name, count in names.items() if count)


def describe_cost(cost: Cost | None, *, is_brief: bool = False) -> str:
    """Return a sentence such as `20 of 700 requests from bench failed; p99 was at most 9ms`.

    The brief form omits what a chart shows: the clients' names, and a latency that has not risen.
    It puts the harm first, because its end may be cut off.
    """
    if cost is None:
        return "unknown: no client was measured"
    source = "" if is_brief else f" from {name_clients(cost.runs)}"
    clauses = [f"no request{source} completed"]
    if cost.requests:
        failed = f"{cost.failed:,}" if cost.failed else "none"
        clauses = [f"{failed} of {pluralize(cost.requests, 'request')}{source} failed"]
    latency = list(_describe_latency(cost, is_brief=is_brief))
    has_no_failures = cost.requests and not cost.failed
    clauses = latency + clauses if is_brief and has_no_failures else clauses + latency
    if cost.unmeasured_ms >= UNMEASURED_MS_MIN:
        clauses.append(f"no client was measured for {Span(0, cost.unmeasured_ms).length}")
    return "; ".join(clauses)


def _describe_latency(cost: Cost, *, is_brief: bool) -> Iterator[str]:
    for name, (usual_ms, peak_ms, high_ms) in (("p50", cost.p50), ("p99", cost.p99)):
        if usual_ms and peak_ms and high_ms:
            rise = f"{name} rose from {format_latency(usual_ms)} to {format_latency(peak_ms)}"
            yield rise if is_brief else f"{rise} (high for {Span(0, high_ms).length})"
    peak_ms = cost.p99.peak_ms
    if peak_ms is not None and not (cost.p99.high_ms or is_brief):
        yield f"p99 was at most {format_latency(peak_ms)}"
    if cost.waited_ms > (peak_ms or 0):
        yield f"requests waited up to {format_latency(cost.waited_ms)}"


def format_latency(milliseconds: float) -> str:
    """Format a latency or a short delay, such as `0.4ms`, `12ms` or `2.0s`."""
    if milliseconds < 1:
        return f"{milliseconds:.1f}ms"
    return (
        f"{milliseconds / 1000:.1f}s"
        if 999.5 <= milliseconds < 60_000
        else format_duration(milliseconds / 1000)
    )


def failed_attempts(incident: Incident) -> int:
    """Return the number of attempts that the nodes rejected or reported as unknown."""
    return sum(item.rejected + item.unknown for item in of_type(RequestsFailed, incident.events))


def describe_attempts(incident: Incident) -> str:
    """Describe the errors that the nodes returned, or return "" if there were none."""
    reports = of_type(RequestsFailed, incident.events)
    if not reports:
        return ""
    total = reduce(add, filter(None, map(read_failures, reports)))
    nodes = escape_unprintable(format_names({report.node for report in reports}))
    attempts = pluralize(total.count, "attempt")
    return f"{attempts} got an error from {nodes} ({total.listed_causes}); clients can retry"
