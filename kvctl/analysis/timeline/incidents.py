"""The periods in which clients were, or may have been, affected.

Only a client knows what became of a request. A node counts an attempt that the client retried
elsewhere, and a response that never arrived, but not a request that never reached it. The
incidents of kvctl's own clients thus have an exact cost, and those of the nodes are only evidence.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from enum import IntEnum, auto
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import STALL_MS, ClientRun, ClusterView, LoadSample
from kvctl.analysis.timeline.failure_periods import (
    Span,
    failure_periods,
    follows_pause,
    group_periods,
)
from kvctl.analysis.timeline.interventions import find_actions
from kvctl.engine.operator_events import OPERATOR_KINDS, OperatorAction
from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from kvctl_node.protocol.request_counts import LATENCY_BOUNDS_S, RequestCounts

SLOW_FACTOR, SLOW_MS_MIN = 10, 50
"""A p99 is slow from this multiple of the usual one, provided that it reaches the minimum."""
SLOW_DURATION_MS_MIN = 3000
"""The shortest slow period. A busy host causes shorter ones."""
VERY_SLOW_MS = 500
"""A p99 that is slow whatever the usual one is, and however briefly it lasts."""
BLACKOUT_MS_MIN = 2000
"""The shortest time without responses that counts. A busy dashboard can miss a round of polls."""
_STOPPING_ACTIONS = (OperatorAction.KILL, OperatorAction.STOP, OperatorAction.PAUSE)


class IncidentKind(IntEnum):
    """What was observed, from the most direct evidence of a cost to the least."""

    CLIENT_FAILURE = auto()
    FAILED_ATTEMPTS = auto()
    BLACKOUT = auto()
    LINK_CUT = auto()
    CLIENT_SLOWDOWN = auto()
    NODE_SLOWDOWN = auto()


class Incident(NamedTuple):
    """A period, and whatever is known about its cost."""

    kind: IncidentKind
    load: LoadSample
    """The total of the period's samples."""
    is_ongoing: bool
    """Whether the period can still grow."""
    peak_p99_ms: float | None = None
    runs: Sequence[ClientRun] = ()
    """The runs whose requests these are. Empty if the figures are the nodes'."""
    is_backlog: bool = False
    """Whether the attempts failed as a stalled node resumed, and may have been abandoned."""

    @property
    def span(self) -> Span:
        return self.load.span

    @property
    def failed(self) -> int:
        return self.load.failed

    @property
    def clients(self) -> str:
        return name_clients(self.runs)


def name_clients(runs: Iterable[ClientRun]) -> str:
    """Return a phrase such as `bench`, `T` or `2 benchmarks and T`."""
    sources = Counter(run.source for run in runs)
    benchmarks = "bench" if sources["bench"] == 1 else f"{sources['bench']} benchmarks"
    names = {benchmarks: sources["bench"], "T": sources["T"]}
    return " and ".join(name for name, count in names.items() if count)


# ---------------------------------------------------------------- kvctl's own clients


def is_measured(view: ClusterView, span: Span) -> bool:
    """Return whether a run has reported on all of `span`, or will with its next report."""
    for run in view.client_runs.values():
        spans = run.measured_spans
        if spans and run.is_running(view.at_ms) and not run.is_in_setup:
            spans[-1] = Span(spans[-1].began_ms, view.at_ms)
        if any(measured.covers(span) for measured in spans):
            return True
    return False


def client_failures(runs: Iterable[ClientRun], now_ms: int) -> list[Incident]:
    """Return the periods in which requests failed, with the stalls that led to their timeouts."""
    disrupted = [(run, sample) for run in runs for sample in run.samples if sample.is_disrupted]
    periods = _client_incidents(IncidentKind.CLIENT_FAILURE, disrupted, now_ms)
    return [incident for incident in periods if incident.failed]


def client_slowdowns(view: ClusterView, since_ms: int, now_ms: int) -> list[Incident]:
    """Return the periods in which requests were slow or stalled."""
    slow = [
        (run, sample)
        for run in view.client_runs.values()
        for sample in _slow_samples(list(_undisturbed_samples(run)), since_ms)
    ]
    return list(filter(_is_notable, _client_incidents(IncidentKind.CLIENT_SLOWDOWN, slow, now_ms)))


def _undisturbed_samples(run: ClientRun) -> Iterator[LoadSample]:
    """Yield the samples whose latency does not include a suspension of the client itself."""
    resumed = {gap.ended_ms for gap in run.gaps}
    resumed_ms = 0
    for sample in run.samples:
        if sample.began_ms in resumed:
            resumed_ms = sample.began_ms
        if sample.began_ms - max(sample.p99_ms or 0, sample.oldest_waiting_ms) >= resumed_ms:
            yield sample


def _client_incidents(
    kind: IncidentKind, samples: Iterable[tuple[ClientRun, LoadSample]], now_ms: int
) -> list[Incident]:
    incidents = []
    for span, group in group_periods(samples, lambda pair: _affected_span(pair[1])):
        runs = list({id(run): run for run, _ in group}.values())
        is_over = all(run.has_ended or run.is_in_setup for run in runs)
        is_ongoing = span.is_open(now_ms) and not is_over
        incident = _sum_up(kind, span, [sample for _, sample in group], is_ongoing=is_ongoing)
        incidents.append(incident._replace(runs=runs))
    return incidents


def _affected_span(sample: LoadSample) -> Span:
    """Return the sample's interval, from the start of a stall that began in the previous one."""
    waited_ms = sample.oldest_waiting_ms - sample.duration_ms if sample.is_stalled else 0
    return Span(sample.began_ms - min(max(0, waited_ms), STALL_MS), sample.at_ms)


def _sum_up(
    kind: IncidentKind, span: Span, samples: Sequence[LoadSample] = (), *, is_ongoing: bool
) -> Incident:
    peak_p99_ms = max(map(_p99_at_least_ms, samples), default=None)
    return Incident(kind, LoadSample.total(span, samples), is_ongoing, peak_p99_ms or None)


# ---------------------------------------------------------------- latency


def _p99_at_least_ms(sample: LoadSample) -> float:
    """Return a client's p99, or the lower bound of a node's, or 0 if no request succeeded."""
    if sample.p99_ms is not None:
        return sample.p99_ms
    buckets = sample.counts.latency_buckets
    above = sum(buckets) / 100
    for index in range(min(len(buckets) - 1, len(LATENCY_BOUNDS_S)), 0, -1):
        above -= buckets[index]
        if above < 0:
            return 1000 * LATENCY_BOUNDS_S[index - 1]
    return 0.0


def _slow_samples(samples: Sequence[LoadSample], since_ms: int) -> list[LoadSample]:
    latencies = list(map(_p99_at_least_ms, samples))
    ranked = sorted(filter(None, latencies)) or [0.0]
    usual_ms = ranked[len(ranked) // 10]
    slow_ms = min(max(SLOW_MS_MIN, SLOW_FACTOR * usual_ms), VERY_SLOW_MS)
    return [
        sample
        for sample, p99_ms in zip(samples, latencies, strict=True)
        if sample.at_ms > since_ms and (p99_ms >= slow_ms or sample.is_stalled)
    ]


def _is_notable(slowdown: Incident) -> bool:
    is_very_slow = slowdown.peak_p99_ms is None or slowdown.peak_p99_ms >= VERY_SLOW_MS
    return is_very_slow or slowdown.span.duration_ms >= SLOW_DURATION_MS_MIN


# ---------------------------------------------------------------- the nodes


def failed_attempts(view: ClusterView, now_ms: int) -> list[Incident]:
    """Return the periods in which the nodes rejected attempts or reported them as unknown.

    They come from the events, which also cover the time before the view began. Nodes before release
    0.17.0 log none, so their samples are used.
    """
    logged = [
        Incident(
            IncidentKind.FAILED_ATTEMPTS,
            LoadSample(
                *failures.span, RequestCounts(rejected=failures.rejected, unknown=failures.unknown)
            ),
            failures.span.is_open(now_ms),
            is_backlog=follows_pause(failures.span, view.events),
        )
        for failures, _ in failure_periods(view.events)
    ]
    samples = (sample for node in view.nodes.values() for sample in node.load)
    failing = (sample for sample in samples if sample.is_estimate and sample.failed)
    estimated = _node_incidents(IncidentKind.FAILED_ATTEMPTS, failing, now_ms)
    return sorted((*logged, *estimated), key=lambda incident: incident.span)


def node_slowdowns(view: ClusterView, since_ms: int, now_ms: int) -> list[Incident]:
    """Return the periods in which some node was slow to respond. The peak is a lower bound."""
    slow = [
        sample
        for node in view.nodes.values()
        for sample in _slow_samples(view.without_setup(node.load), since_ms)
    ]
    return [
        incident
        for incident in _node_incidents(IncidentKind.NODE_SLOWDOWN, slow, now_ms)
        if _is_notable(incident) and not follows_pause(incident.span, view.events)
    ]


def _node_incidents(
    kind: IncidentKind, samples: Iterable[LoadSample], now_ms: int
) -> list[Incident]:
    return [
        _sum_up(kind, span, group, is_ongoing=span.is_open(now_ms))
        for span, group in group_periods(samples, lambda sample: sample.span)
    ]


def _conditions(kind: IncidentKind, spans: Iterable[Span], until_ms: float) -> list[Incident]:
    """Return an incident for each period of `spans`. It is ongoing if it lasts to `until_ms`."""
    return [
        _sum_up(kind, span, is_ongoing=span.ended_ms >= until_ms)
        for span, _ in group_periods(spans, lambda span: span)
    ]


def blackouts(view: ClusterView) -> list[Incident]:
    """Return the periods in which no node responded, according to the events or the polls.

    The polls count only while no client is measuring, because a busy dashboard can miss them.
    """
    polled = [span for span in view.blackouts if span.duration_ms >= BLACKOUT_MS_MIN]
    polled += [Span(view.at_ms, view.at_ms)] if view.is_blacked_out else ()
    spans = [*_logged_blackouts(view), *(span for span in polled if not is_measured(view, span))]
    until_ms = view.at_ms if view.is_blacked_out else math.inf
    return _conditions(IncidentKind.BLACKOUT, spans, until_ms)


def _logged_blackouts(view: ClusterView) -> Iterator[Span]:
    """Yield the periods in which the operator had killed, stopped or paused every node."""
    stopped: set[str] = set()
    began_ms = None
    for event in sorted(view.events, key=lambda event: event.at_ms):
        action, member = OPERATOR_KINDS.get(event.kind), event.subject
        if event.kind in ("node_started", "was_stalled"):  # Not every recovery is an action.
            stopped.discard(event.node)
        elif action in _STOPPING_ACTIONS:
            stopped.add(member)
        elif action is not None and action.is_recovery:
            stopped.discard(member)
        else:
            continue
        if stopped.issuperset(view.nodes):
            began_ms = began_ms or event.at_ms
        elif began_ms is not None:
            yield Span(began_ms, event.at_ms)
            began_ms = None
    if began_ms is not None and view.is_blacked_out:
        yield Span(began_ms, view.at_ms)


def client_link_cuts(view: ClusterView) -> list[Incident]:
    """Return the periods in which a fault dropped all requests or replies on some client link."""
    began_ms = {
        fault.id: onset.at_ms
        for fault in view.faults.values()
        if _cuts_clients(fault) and (onset := view.fault_onsets.get(fault.id))
    }
    ended_ms = dict.fromkeys(began_ms, view.at_ms)
    for action in find_actions(view.events):
        if action.fault is not None and _cuts_clients(action.fault):
            times_ms = began_ms if action.events[0].kind == "fault_set" else ended_ms
            times_ms[action.fault.id] = action.at_ms
    spans = [Span(began_ms[fault_id], at_ms) for fault_id, at_ms in ended_ms.items()]
    return _conditions(IncidentKind.LINK_CUT, spans, view.at_ms)


def _cuts_clients(fault: LinkFault) -> bool:
    resets_all = fault.reset is True and not fault.is_selective
    return fault.touches(CLIENT) and (fault.cuts or resets_all)
