"""Node liveness and reachability, derived from a view.

A node that responds to the dashboard may still be cut off from its peers, because faults affect
only messages between nodes. There are therefore two separate questions: whether a node is up
(`node_conditions`), and which nodes it can form a quorum with (`reachability`, `network_sides`).

A responding node is never down, whatever its peers report. During a network partition, each side
marks the other down, so a node's health is judged only by the peers on its own side.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView, Condition, NodeView, Onset
from kvctl.engine.lateness import Lateness, find_lateness
from kvctl_node.protocol.link_fault import Link, LinkFault
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot

Sides = tuple[frozenset[str], ...]
RebuildingRanges = tuple[tuple[str, frozenset[int]], ...]


def node_conditions(view: ClusterView) -> dict[str, Condition]:
    """Return the condition of every node, by name."""
    sides = network_sides(view)
    is_split = len(sides) > 1
    return {
        name: _condition(
            node, peer_verdict(view, name, sides).condition, is_cut=is_split and {name} in sides
        )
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
    if node.answers:
        return Condition.UP if reported is Condition.UP else Condition.SUSPECT
    return Condition.DOWN if reported is Condition.DOWN else Condition.SUSPECT


def liveness_reports(view: ClusterView, member: str) -> dict[str, MemberBelief]:
    """Return the liveness of `member` according to each other responding node."""
    return {
        observer: view.liveness[observer][member]
        for observer in serving_nodes(view)
        if observer != member and member in view.liveness.get(observer, {})
    }


def _relevant_reports(view: ClusterView, member: str, sides: Sides) -> list[MemberBelief]:
    """Return the reports about the current process of `member` from the peers on its side.

    If it has no such peers, because it is isolated or not responding, all peers count.
    """
    side = next((side for side in sides if member in side and len(side) > 1), view.nodes)
    node = view.nodes[member]
    return [
        report
        for observer, report in liveness_reports(view, member).items()
        if observer in side and not (node.answers and report.generation < node.snapshot.generation)
    ]


class PeerVerdict(NamedTuple):
    """The state that a majority of a node's responding peers report for it."""

    condition: Condition
    votes: int
    """The number of peers that report this state or a worse one."""
    peers: int


def peer_verdict(view: ClusterView, member: str, sides: Sides = ()) -> PeerVerdict:
    """Return the worst state of `member` that a majority of the responding peers support.

    A single report is not enough, because an isolated node suspects all of its healthy peers. If
    `sides` is given, only the peers on the side of `member` count.
    """
    states = [report.state for report in _relevant_reports(view, member, sides)]
    down = states.count("down")
    suspect = down + states.count("suspect")
    for condition, votes in ((Condition.DOWN, down), (Condition.SUSPECT, suspect)):
        if 2 * votes > len(states):
            return PeerVerdict(condition, votes, len(states))
    return PeerVerdict(Condition.UP, len(states), len(states))


def serving_nodes(view: ClusterView) -> tuple[str, ...]:
    """Return the nodes that responded to their last poll."""
    return tuple(name for name, node in view.nodes.items() if node.answers)


def missed_polls(view: ClusterView) -> dict[str, NodeSnapshot]:
    """Return the last snapshot of each running, unpaused node that missed its poll.

    A node that its peers have marked down is left out, unless a slow disk explains that.
    """
    running = (name for name in view.silent if view.nodes[name].process is ProcessStatus.RUNNING)
    delayed = delayed_disks(view.faults.values())
    return {
        name: view.nodes[name].snapshot
        for name in running
        if name in delayed
        or _has_slow_disk(view, name)
        or peer_verdict(view, name).condition is not Condition.DOWN
    }


def delayed_disks(faults: Iterable[LinkFault]) -> set[str]:
    """Return the nodes whose commits a fault delays."""
    return {name for fault in faults if fault.disk_delay_ms for name in fault.nodes or ()}


def _has_slow_disk(view: ClusterView, name: str) -> bool:
    """Return whether a node's last snapshot shows by itself that the node is late."""
    return name in find_lateness({name: view.nodes[name].snapshot}, view.replica_timeout_ms).nodes


def observed_lateness(view: ClusterView) -> Lateness:
    """Return the nodes and links that are late, according to the nodes' reports.

    A slow disk makes its node miss some polls, so the node's last report of slow commits stands.
    """
    stalled = (name for name in missed_polls(view) if _has_slow_disk(view, name))
    snapshots = {name: view.nodes[name].snapshot for name in (*serving_nodes(view), *stalled)}
    return find_lateness(snapshots, view.replica_timeout_ms)


def rebuilding_ranges(snapshots: Mapping[str, NodeSnapshot]) -> RebuildingRanges:
    """Return each rebuilding node with the ranges for which it is not yet authoritative."""
    by_node = ((name, frozenset(snapshot.unproven)) for name, snapshot in snapshots.items())
    return tuple((name, ranges) for name, ranges in by_node if ranges)


def cut_links(view: ClusterView) -> frozenset[tuple[str, str]]:
    """Return the directed links between nodes that are cut by active faults."""
    cuts = (fault for fault in view.faults.values() if fault.cuts)
    return frozenset(link for fault in cuts for link in fault.node_links)


def broken_links(view: ClusterView) -> frozenset[Link]:
    """Return the directed links that are cut by a fault, or that gossip shows to be lost."""
    return cut_links(view) | view.lost_links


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


def connected_groups(names: Iterable[str], cut: frozenset[Link]) -> Sides:
    """Split `names` into the groups that no working link connects, largest first."""
    reach = reachability(names, cut)
    groups: list[frozenset[str]] = []
    for name in reach:
        if not any(name in group for group in groups):
            group, frontier = frozenset[str](), frozenset((name,))
            while frontier:
                group |= frontier
                frontier = frozenset[str]().union(*(reach[node] for node in frontier)) - group
            groups.append(group)
    return tuple(sorted(groups, key=len, reverse=True))


def network_sides(view: ClusterView) -> Sides:
    """Return the responding nodes, grouped by their side of a network partition, largest first."""
    return connected_groups(serving_nodes(view), broken_links(view))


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
    sides = network_sides(view)
    for name in view.nodes:
        reports = _relevant_reports(view, name, sides)
        values = sorted((report.phi for report in reports), reverse=True)
        if values:
            phis[name] = values[len(values) // 2]
    return phis
