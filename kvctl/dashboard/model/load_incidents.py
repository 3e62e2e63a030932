"""The incidents that are recent enough for the load page."""

from __future__ import annotations

from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.timeline import incidents
from kvctl.analysis.timeline.incidents import Incident
from kvctl.dashboard.model.throughput_history import SPANS_MS, reported_until_ms


class LoadIncidents(NamedTuple):
    """The incidents of each kind, oldest first."""

    client_failures: list[Incident]
    client_slowdowns: list[Incident]
    blackouts: list[Incident]
    link_cuts: list[Incident]
    node_slowdowns: list[Incident]
    failed_attempts: list[Incident]


def load_incidents(view: ClusterView) -> LoadIncidents:
    """Return the incidents that reach into the longest chart, each with its entire cost."""
    since_ms = reported_until_ms(view) - SPANS_MS[-1]
    by_kind = (
        incidents.client_failures(view),
        incidents.client_slowdowns(view, since_ms),
        incidents.blackouts(view),
        incidents.client_link_cuts(view),
        incidents.node_slowdowns(view, since_ms),
        incidents.failed_attempts(view),
    )
    return LoadIncidents(
        *([item for item in found if item.span.ended_ms > since_ms] for found in by_kind)
    )
