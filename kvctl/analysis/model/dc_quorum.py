"""The quorum of a cluster with several data centers."""

from __future__ import annotations

from collections.abc import Mapping

from kvctl_node.config import QuorumConfig


class CenterQuorum(QuorumConfig, frozen=True):
    """N, R, W and mode, with the data centers and the cluster's level."""

    level: str = "quorum"
    centers: tuple[frozenset[str], ...] = ()
    """The nodes of each data center."""


def quorum_within(quorum: QuorumConfig, centers: Mapping[str, str], level: str) -> QuorumConfig:
    """The same quorum, with the data centers if there are several; `centers`: that of each node."""
    nodes_in: dict[str, set[str]] = {}
    for node, center in centers.items():
        nodes_in.setdefault(center, set()).add(node)
    if len(nodes_in) < 2:
        return quorum
    groups = tuple(map(frozenset, nodes_in.values()))
    return CenterQuorum(quorum.n, quorum.r, quorum.w, quorum.mode, level, groups)
