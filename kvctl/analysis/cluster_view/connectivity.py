"""Node liveness and reachability, derived from a view.

A node that responds to the dashboard may still be cut off from its peers, because faults affect
only messages between nodes. There are therefore two separate questions: whether a node is up
(`node_conditions`), and which nodes it can form a quorum with (`reachability`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView, Condition, NodeView
from kvctl_node.protocol.status import MemberBelief


def node_conditions(view: ClusterView) -> dict[str, Condition]:
    """Return the condition of every node, by name."""
    serving = serving_nodes(view)
    reach = reachability(serving, cut_links(view))
    isolated = {name for name in serving if len(serving) > 1 and reach[name] == {name}}
    return {
        name: _condition(node, peer_verdict(view, name).condition, is_cut=name in isolated)
        for name, node in view.nodes.items()
    }


def _condition(node: NodeView, reported: Condition, *, is_cut: bool) -> Condition:
    if node.process is None:
        return Condition.UNKNOWN
    if node.process is ProcessStatus.PAUSED:
        return Condition.PAUSED
    if node.process in (ProcessStatus.DEAD, ProcessStatus.STOPPED):
        return Condition.DOWN
    if is_cut:
        return Condition.CUT
    return Condition.SUSPECT if reported is Condition.UP and not node.answers else reported


def liveness_reports(view: ClusterView, member: str) -> dict[str, MemberBelief]:
    """Return the liveness of `member` according to each other responding node."""
    return {
        observer: view.liveness[observer][member]
        for observer in serving_nodes(view)
        if observer != member and member in view.liveness.get(observer, {})
    }


class PeerVerdict(NamedTuple):
    """The state that a majority of a node's responding peers report for it."""

    condition: Condition
    votes: int
    """The number of peers that report this state or a worse one."""
    peers: int


def peer_verdict(view: ClusterView, member: str) -> PeerVerdict:
    """Return the worst state of `member` that a majority of the responding peers support.

    A single report is not enough, because an isolated node suspects all of its healthy peers.
    """
    states = [report.state for report in liveness_reports(view, member).values()]
    down = states.count("down")
    suspect = down + states.count("suspect")
    for condition, votes in ((Condition.DOWN, down), (Condition.SUSPECT, suspect)):
        if 2 * votes > len(states):
            return PeerVerdict(condition, votes, len(states))
    return PeerVerdict(Condition.UP, len(states), len(states))


def serving_nodes(view: ClusterView) -> tuple[str, ...]:
    """Return the nodes that responded to their last poll."""
    return tuple(name for name, node in view.nodes.items() if node.answers)


def rebuilding_ranges(view: ClusterView) -> tuple[tuple[str, frozenset[int]], ...]:
    """Return each rebuilding node with the ranges for which it is not yet authoritative."""
    by_node = ((name, frozenset(node.snapshot.unproven)) for name, node in view.nodes.items())
    return tuple((name, ranges) for name, ranges in by_node if ranges)


def cut_links(view: ClusterView) -> frozenset[tuple[str, str]]:
    """Return the directed links that are cut by active faults."""
    return frozenset(link for fault in view.faults.values() if fault.cuts for link in fault.links)


def reachability(
    serving: Iterable[str], cut: frozenset[tuple[str, str]]
) -> Mapping[str, frozenset[str]]:
    """Map each serving node to the nodes that it can reach in both directions, including itself."""
    names = tuple(serving)
    return {
        name: frozenset(
            other
            for other in names
            if other == name or ((name, other) not in cut and (other, name) not in cut)
        )
        for name in names
    }


def median_phis(view: ClusterView) -> dict[str, float]:
    """Return each node's median phi (suspicion level), as reported by its responding peers.

    A node is omitted if no responding peer knows about it.
    """
    phis: dict[str, float] = {}
    for name in view.nodes:
        reports = liveness_reports(view, name).values()
        values = sorted((report.phi for report in reports), reverse=True)
        if values:
            phis[name] = values[len(values) // 2]
    return phis
