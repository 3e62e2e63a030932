"""The details that the dashboard shows beside a view's assessment: reports, phi and onsets."""

from kvctl.analysis.cluster_view.snapshot import ClusterView, Onset
from kvctl.health.node_states import peer_reports
from kvctl_node.protocol.status import MemberBelief


def liveness_reports(view: ClusterView, member: str) -> dict[str, MemberBelief]:
    """Return the liveness of `member` according to each other responding node."""
    return {
        observer: view.liveness[observer][member]
        for observer in serving_nodes(view)
        if observer != member and member in view.liveness.get(observer, {})
    }


def serving_nodes(view: ClusterView) -> tuple[str, ...]:
    """Return the nodes that responded to their last poll."""
    return tuple(name for name, node in view.nodes.items() if node.answers)


def outage_onset(view: ClusterView, name: str) -> Onset | None:
    """Return when a silent node last showed a sign of life, or None if that is unknown."""
    if responded_ms := view.nodes[name].responded_ms:
        return Onset(responded_ms)
    heard_ms = [
        view.nodes[observer].responded_ms - report.age_ms
        for observer, report in liveness_reports(view, name).items()
        if report.age_ms  # not every engine reports heartbeat ages
    ]
    return Onset(max(heard_ms)) if heard_ms else None


def disconnection_onset(view: ClusterView, pair: tuple[str, str]) -> Onset | None:
    """Return since when two nodes cannot reach each other, or None if that is unknown."""
    links = {pair, pair[::-1]}
    onsets = [outage_onset(view, name) for name in pair if not view.nodes[name].answers]
    onsets += [
        view.fault_onsets.get(fault.id)
        for fault in view.faults.values()
        if fault.cuts and not links.isdisjoint(fault.links)
    ]
    return min(filter(None, onsets), default=None)


def median_phis(view: ClusterView) -> dict[str, float]:
    """Return each node's median phi (suspicion level), as reported by the peers on its side.

    A node is omitted if no responding peer knows about it.
    """
    phis: dict[str, float] = {}
    assessment = view.assessment
    for name in view.nodes:
        reports = peer_reports(assessment.evidence, name, assessment.sides)
        values = sorted((report.phi for report in reports), reverse=True)
        if values:
            phis[name] = values[len(values) // 2]
    return phis
