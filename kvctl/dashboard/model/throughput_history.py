"""Request rates, latency and failures over a window of time.

A sample covers the interval between two polls of a node, or two reports of a client. Its requests
are spread evenly over the buckets that it overlaps, so a bucket can have any duration. The nodes'
percentiles come from their merged histograms. Clients report only a p99, and the highest counts.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import zip_longest
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClientRun, ClusterView, LoadSample
from kvctl.analysis.timeline.failure_periods import Span
from kvctl_node.protocol.request_counts import RequestCounts

Histories = Sequence[Sequence[LoadSample]]
"""The samples of several nodes or runs, each oldest first."""

RECENT_MS = 3000
"""The period that the current rate and latency cover."""
SPANS_MS = (30_000, 45_000, 60_000, 90_000, 120_000, 180_000, 240_000, 300_000)
"""The durations that a window can have."""
SHORT_SPANS_MS = (10_000, 15_000, 20_000)
"""The further durations for a run that has just begun."""
SERIES_GAP_MS = 30_000
"""The longest pause between two runs that are charted together."""
UNEVENTFUL_SPAN_MS = 120_000
"""The longest window, unless an incident is older."""
LEAD_IN_MS = 5000
"""How much a window shows of the time before an incident."""
TAKEOVER_SAMPLES = 5
"""The number of busy polls after the last run from which the chart returns to the nodes' counts."""


class Window(NamedTuple):
    """The period that a chart covers."""

    end_ms: int
    span_ms: int

    @property
    def start_ms(self) -> int:
        return self.end_ms - self.span_ms

    def position(self, at_ms: int, count: int) -> float:
        """Return a time's fractional index among `count` buckets, of which the last is partial.

        The buckets are aligned to the clock, so that a chart scrolls without changing its shape.
        """
        first = (self.end_ms * count - 1) // self.span_ms - count + 1
        return (at_ms * count - first * self.span_ms) / self.span_ms


class LoadBucket(NamedTuple):
    """The rates per second during one time bucket, which are None if nothing was reported."""

    ok: float | None = None
    failures: Mapping[str, float] = {}
    """The rate of each kind in `LoadSample.failures`."""
    p50_ms: float | None = None
    p99_ms: float | None = None
    """The latency of the successful requests, or None if there were none."""

    @property
    def failed(self) -> float | None:
        return None if self.ok is None else sum(self.failures.values())


def reported_until_ms(view: ClusterView) -> int:
    """Return the time up to which every responding node and running client has reported."""
    nodes = view.nodes.values()
    polled_ms = min(
        (node.responded_ms for node in nodes if node.answers),
        default=max((node.seen_ms for node in nodes), default=0),
    )
    running = (run for run in view.client_runs.values() if run.is_running(polled_ms))
    return min([polled_ms, *(run.reported_ms for run in running)])


def runs_in(view: ClusterView, window: Window) -> list[ClientRun]:
    """Return the runs that are in progress, or whose workload reaches into `window`."""
    return [
        run
        for run in view.client_runs.values()
        if run.is_running(window.end_ms) or any(samples_in([run.samples], window))
    ]


def charted_runs(view: ClusterView, window: Window) -> list[ClientRun]:
    """Return the runs to chart, or none if other clients have kept a node busy since they ended."""
    runs = runs_in(view, window)
    if not runs or any(run.is_running(window.end_ms) for run in runs):
        return runs
    ended_ms = max(run.reported_ms for run in view.client_runs.values())
    for node in view.nodes.values():
        later = [sample for sample in node.load if sample.began_ms > ended_ms]
        if sum(not sample.is_idle for sample in later) >= TAKEOVER_SAMPLES:
            return []
    return runs


def choose_window(view: ClusterView, marked_ms: Iterable[int]) -> Window:
    """Return the shortest window that shows the recent requests, failures and marked times.

    A chart of kvctl's own clients has nothing to show from before they started, so it starts there.
    """
    longest = Window(reported_until_ms(view), SPANS_MS[-1])
    histories: list[Sequence[LoadSample]] = [run.samples for run in view.client_runs.values()]
    histories += [view.without_setup(node.load) for node in view.nodes.values()]
    busy = [sample for sample in samples_in(histories, longest) if not sample.is_idle]
    busy_since_ms = min((sample.began_ms for sample in busy), default=longest.end_ms)
    incidents_ms = [sample.began_ms for sample in busy if sample.failed]
    incidents_ms += [at_ms for at_ms in marked_ms if at_ms > longest.start_ms]
    needed_ms = max(
        min(longest.end_ms - busy_since_ms, UNEVENTFUL_SPAN_MS),
        longest.end_ms - min(incidents_ms, default=longest.end_ms) + LEAD_IN_MS,
    )
    spans_ms: Sequence[int] = SPANS_MS
    if (began_ms := _traffic_began_ms(charted_runs(view, longest))) is not None:
        needed_ms, spans_ms = min(needed_ms, longest.end_ms - began_ms), SHORT_SPANS_MS + SPANS_MS
    return next((Window(longest.end_ms, span) for span in spans_ms if span >= needed_ms), longest)


def _traffic_began_ms(runs: Iterable[ClientRun]) -> int | None:
    """Return when the latest series of runs began its workload, or None if none has."""
    measured = [run.samples for run in runs if run.samples]
    began_ms = None
    for samples in sorted(measured, key=lambda samples: samples[-1].at_ms, reverse=True):
        if began_ms is None:
            began_ms = samples[0].began_ms
        elif began_ms - samples[-1].at_ms <= SERIES_GAP_MS:
            began_ms = min(began_ms, samples[0].began_ms)
    return began_ms


def samples_in(histories: Histories, window: Window) -> Iterator[LoadSample]:
    """Yield the samples that end after the start of `window`."""
    for samples in histories:
        yield from samples[bisect_right(samples, window.start_ms, key=lambda item: item.at_ms) :]


def bucket_load(histories: Histories, window: Window, count: int) -> list[LoadBucket]:
    """Return the combined load in each of `count` buckets, oldest first."""
    shares: list[list[tuple[LoadSample, float]]] = [[] for _ in range(count)]
    # The fraction of each bucket for which there are samples, according to the node with the most.
    coverage = [0.0] * count
    for samples in histories:
        covered = [0.0] * count
        for sample in samples_in([samples], window):
            start = max(0.0, window.position(sample.began_ms, count))
            end = window.position(min(sample.at_ms, window.end_ms), count)
            is_busy = not sample.is_idle
            while start < end:
                index = int(start)
                overlap = min(end, index + 1) - start
                covered[index] += overlap
                if is_busy:
                    shares[index].append((sample, overlap))
                start = index + 1
        coverage = list(map(max, coverage, covered))
    return list(map(_combine, shares, coverage))


def _combine(shares: Sequence[tuple[LoadSample, float]], coverage: float) -> LoadBucket:
    """Return a bucket's load, given how much of it each sample covers, and all of them do."""
    if not coverage:
        return LoadBucket()
    ok, failures = 0.0, defaultdict[str, float](float)
    for sample, overlap in shares:
        per_s = overlap / coverage * 1000 / sample.duration_ms
        ok += sample.counts.ok * per_s
        for kind, count in sample.failures.items():
            failures[kind] += count * per_s
    if not ok:
        return LoadBucket(ok, failures)
    return LoadBucket(ok, failures, *_p50_and_p99_ms([sample for sample, _ in shares]))


def _p50_and_p99_ms(samples: Sequence[LoadSample]) -> tuple[float | None, float | None]:
    if measured := [sample.p99_ms for sample in samples if sample.p99_ms is not None]:
        return None, max(measured)
    histograms = (sample.counts.latency_buckets for sample in samples)
    merged = tuple(map(sum, zip_longest(*histograms, fillvalue=0)))
    # An estimate has fewer latencies than successes, so the histogram supplies its own total.
    counts = RequestCounts(ok=sum(merged), latency_buckets=merged)
    p50_s, p99_s = counts.latency_quantile_s(0.5), counts.latency_quantile_s(0.99)
    return (None, None) if p50_s is None or p99_s is None else (p50_s * 1000, p99_s * 1000)


def recent_load(histories: Histories, window: Window) -> LoadBucket:
    """Return the combined load in the last `RECENT_MS` of `window`, or since its first sample."""
    recent = Window(window.end_ms, RECENT_MS)
    samples = [item for item in samples_in(histories, recent) if item.began_ms < recent.end_ms]
    first_ms = min((sample.began_ms for sample in samples), default=recent.end_ms)
    span = Span(max(recent.start_ms, first_ms), recent.end_ms)
    shares = [
        (sample, min(sample.at_ms, span.ended_ms) - max(sample.began_ms, span.began_ms))
        for sample in samples
    ]
    return _combine(shares, span.duration_ms)


def total_load(histories: Histories, window: Window) -> LoadSample:
    """Return the sum of the samples in `window`."""
    samples = list(samples_in(histories, window))
    return LoadSample.total(Span(window.start_ms, window.end_ms), samples)
