"""The incidents that the load page describes, and their order."""

from __future__ import annotations

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.timeline import incidents
from kvctl.analysis.timeline.failure_periods import group_periods
from kvctl.analysis.timeline.incidents import Incident
from kvctl.dashboard.model.throughput_history import SPANS_MS, reported_until_ms


def load_incidents(view: ClusterView) -> list[Incident]:
    """Return the incidents that reach into the longest chart, each with its entire cost.

    Ongoing incidents come first, and then the latest. Those that overlap are in the order of
    `IncidentKind`. Failures and the clients' latencies are always listed. Any other incident is
    omitted if it falls within a client's incident, which gives its cost.
    """
    now_ms = reported_until_ms(view)
    since_ms = now_ms - SPANS_MS[-1]
    found = incidents.client_failures(view.client_runs.values(), now_ms)
    for others in (
        incidents.client_slowdowns(view, since_ms, now_ms),
        incidents.blackouts(view),
        incidents.client_link_cuts(view),
        incidents.node_slowdowns(view, since_ms, now_ms),
    ):
        measured = [incident for incident in found if incident.runs]
        found += [item for item in others if not any(_replaces(outer, item) for outer in measured)]
    found += incidents.failed_attempts(view, now_ms)
    recent = (incident for incident in found if incident.span.ended_ms > since_ms)
    latest_first = [
        incident
        for _, overlapping in reversed(group_periods(recent, lambda incident: incident.span))
        for incident in sorted(overlapping, key=lambda item: (item.kind, -item.span.began_ms))
    ]
    return sorted(latest_first, key=lambda incident: not incident.is_ongoing)


def _replaces(outer: Incident, inner: Incident) -> bool:
    is_within = outer.span.covers(inner.span) and outer.is_ongoing >= inner.is_ongoing
    return is_within and not (inner.runs and inner.peak_p99_ms)
