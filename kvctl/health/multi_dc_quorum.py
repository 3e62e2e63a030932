"""Quorum settings for a cluster with data centers."""

from collections.abc import Mapping

from kvctl_node.config import QuorumConfig


class MultiDcQuorum(QuorumConfig, frozen=True):
    """A quorum configuration extended with the consistency level and the data centers."""

    level: str = "quorum"
    centers: tuple[frozenset[str], ...] = ()
    """The nodes in each data center."""


def with_data_centers(
    quorum: QuorumConfig, node_dcs: Mapping[str, str], level: str
) -> QuorumConfig:
    """Extend `quorum` with the data centers if there are several, or if `level` replaces R and W.

    `node_dcs` maps each node to its data center.
    """
    nodes_by_dc: dict[str, set[str]] = {}
    for node, dc in node_dcs.items():
        nodes_by_dc.setdefault(dc, set()).add(node)
    if len(nodes_by_dc) < 2 and level == "quorum":
        return quorum
    groups = tuple(map(frozenset, nodes_by_dc.values()))
    return MultiDcQuorum(quorum.n, quorum.r, quorum.w, quorum.mode, level, groups)
