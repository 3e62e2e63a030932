"""What is wrong with the requests right now, which gives the load page its badge."""

from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClientRun, ClusterView
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incident_cost import (
    BASELINE_SAMPLES,
    P50,
    P99,
    format_latency,
    undisturbed_samples,
)
from kvctl.dashboard.model.throughput_history import RECENT_MS, Window, recent_load, samples_in
from kvctl_node.protocol.events import WasStalled
from kvctl_node.protocol.link_fault import CLIENT, LinkFault

VERY_SLOW_MS = 500
"""A p99 that is slow whatever the usual one is."""
LATEST_POLL_MS = 1500
BACKLOG_MS = 2500
"""How long a resumed node can take to work off the requests that arrived while it was paused."""
PAUSE_MS_MIN = 2500
"""The shortest pause that clients give up on. A busy host stalls a node for less."""


class Alarm(NamedTuple):
    """A condition that holds now."""

    badge: str
    text: str
    """A sentence about the condition, or "" if the cost of the latest incident describes it."""
    is_severe: bool = True


def load_alarm(view: ClusterView, now_ms: int) -> Alarm | None:
    """Return the most severe condition. A running client's word counts for more than the nodes'."""
    runs = [run for run in view.client_runs.values() if run.is_running(now_ms)]
    if measuring := [run for run in runs if not run.is_in_setup]:
        alarms = filter(None, (_client_alarm(run, now_ms) for run in measuring))
        return min(alarms, key=lambda alarm: (not alarm.is_severe, alarm.text), default=None)
    if view.is_blacked_out:
        responded_ms = max(node.responded_ms for node in view.nodes.values())
        length = f" for {Span(responded_ms, now_ms).length}" if responded_ms else ""
        return Alarm("DOWN", f"no node has responded{length}")
    if _is_nothing_served(view, now_ms):
        return Alarm("FAILING", "every attempt that reaches a node gets an error")
    if any(map(_cuts_clients, view.faults.values())):
        return Alarm("CUT", "a client link is cut, which the nodes' counts cannot show", False)
    histories = [view.without_setup(node.load) for node in view.nodes.values()]
    p99_ms = recent_load(histories, Window(now_ms, RECENT_MS)).p99_ms or 0
    if p99_ms >= VERY_SLOW_MS and not _has_backlog(view, now_ms):
        return Alarm("SLOW", f"p99 inside the nodes is {format_latency(p99_ms)}", False)
    return None


def _client_alarm(run: ClientRun, now_ms: int) -> Alarm | None:
    window = Window(now_ms, RECENT_MS)
    if any(sample.failed for sample in samples_in([run.samples], window)):
        return Alarm("FAILING", "")
    samples = list(undisturbed_samples(run))
    if not (recent := list(samples_in([samples], window))):
        return None
    if recent[-1].is_stalled:
        length = Span(0, recent[-1].oldest_waiting_ms).length
        return Alarm("STALLED", f"requests from {run.source} have had no response for {length}")
    for name, percentile in (("p99", P99), ("p50", P50)):
        # A lasting delay must not become the usual latency, so that comes from the run's start.
        usual_ms = percentile.usual_ms([samples[:BASELINE_SAMPLES]], window.start_ms)
        latest_ms = percentile.of(recent[-1]) or 0
        has_risen = all(percentile.has_risen(sample, usual_ms) for sample in recent)
        if latest_ms >= VERY_SLOW_MS or has_risen:
            return Alarm("SLOW", f"{name} of {run.source} is {format_latency(latest_ms)}", False)
    return None


def _is_nothing_served(view: ClusterView, now_ms: int) -> bool:
    """Return whether the latest polls found failures and no success, which rules out retries."""
    histories = [node.load for node in view.nodes.values()]
    latest = list(samples_in(histories, Window(now_ms, LATEST_POLL_MS)))
    is_failing = any(item.failed for item in latest) and not any(item.counts.ok for item in latest)
    return is_failing and not _has_backlog(view, now_ms)


def _has_backlog(view: ClusterView, now_ms: int) -> bool:
    """Return whether a node has just resumed, and answers requests that were abandoned long ago."""
    return any(
        event.stalled_ms >= PAUSE_MS_MIN and now_ms - event.at_ms <= BACKLOG_MS + LATEST_POLL_MS
        for event in view.events
        if isinstance(event, WasStalled)
    )


def _cuts_clients(fault: LinkFault) -> bool:
    resets_all = fault.reset is True and not fault.is_selective
    return fault.touches(CLIENT) and (fault.cuts or resets_all)
