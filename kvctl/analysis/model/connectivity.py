"""Which nodes are up, and which are cut off from each other, as concluded from a view.

A node that answers the dashboard may still be cut off from its peers, because faults affect only
messages between nodes. So there are two questions: does a node serve (`conditions_of`), and which
nodes can it form a quorum with (`reach_of`)?
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kvctl.analysis.model.observation import ProcessWord
from kvctl.analysis.model.state import ClusterView, Condition, NodeView
from kvctl_node.protocol.status import MemberBelief


def conditions_of(view: ClusterView) -> dict[str, Condition]:
    """The condition of every node."""
    serving = serving_nodes(view)
    reach = reach_of(serving, cut_links(view))
    alone = {name for name in serving if len(serving) > 1 and reach[name] == {name}}
    return {
        name: _condition(node, is_cut=name in alone, is_doubted=_is_doubted(view, name))
        for name, node in view.nodes.items()
    }


def _condition(node: NodeView, *, is_cut: bool, is_doubted: bool) -> Condition:
    if node.process is None:
        return Condition.UNKNOWN
    if node.process is ProcessWord.PAUSED:
        return Condition.PAUSED
    if node.process in (ProcessWord.DEAD, ProcessWord.STOPPED):
        return Condition.DOWN
    if is_cut:
        return Condition.CUT
    return Condition.SUSPECT if is_doubted or not node.answers else Condition.UP


def beliefs_about(view: ClusterView, member: str) -> dict[str, MemberBelief]:
    """What each other node that answers believes about a node."""
    return {
        viewer: view.beliefs[viewer][member]
        for viewer in serving_nodes(view)
        if viewer != member and member in view.beliefs.get(viewer, {})
    }


def _is_doubted(view: ClusterView, member: str) -> bool:
    """Whether most of its peers believe it suspect or down.

    One is not enough: a node that is cut off doubts all others, and they are well.
    """
    beliefs = beliefs_about(view, member).values()
    doubts = sum(belief.state in ("suspect", "down") for belief in beliefs)
    return 2 * doubts > len(beliefs)


def serving_nodes(view: ClusterView) -> tuple[str, ...]:
    """The nodes that answer."""
    return tuple(name for name, node in view.nodes.items() if node.answers)


def unproven_copies(view: ClusterView) -> tuple[tuple[str, frozenset[int]], ...]:
    """The nodes that are being rebuilt, and the partitions that they do not hold completely yet."""
    copies = ((name, frozenset(node.said.unproven)) for name, node in view.nodes.items())
    return tuple((name, unproven) for name, unproven in copies if unproven)


def cut_links(view: ClusterView) -> frozenset[tuple[str, str]]:
    """The directed links that the active faults cut."""
    return frozenset(link for fault in view.faults.values() if fault.cuts for link in fault.links)


def reach_of(
    serving: Iterable[str], cut: frozenset[tuple[str, str]]
) -> Mapping[str, frozenset[str]]:
    """For each serving node, itself and the nodes that it reaches in both directions."""
    names = tuple(serving)
    return {
        name: frozenset(
            other
            for other in names
            if other == name or ((name, other) not in cut and (other, name) not in cut)
        )
        for name in names
    }


def phis_of(view: ClusterView) -> dict[str, float]:
    """For each node the phi that most of its answering peers compute for it, or a higher one.

    A node that no answering peer knows is left out.
    """
    phis: dict[str, float] = {}
    for name in view.nodes:
        beliefs = beliefs_about(view, name).values()
        computed = sorted((belief.phi for belief in beliefs), reverse=True)
        if computed:
            phis[name] = computed[len(computed) // 2]
    return phis
