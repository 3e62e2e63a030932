"""Rebalance planning: the target placement for a desired set of nodes, and its cost.

The claim algorithm (`kvctl_node.ring.claim`) finds the placement with the fewest moves, and
`transitions` splits the way there into changes. A plan depends only on the current topology and the
desired nodes, so it can be previewed and then applied later, as long as the topology is the same.
"""

from collections import Counter
from collections.abc import Sequence

import msgspec

from kvctl_node.config import QuorumConfig
from kvctl_node.config.data_centers import DEFAULT_DC_REPLICAS_MAX, majority, unknown_dc_error
from kvctl_node.errors import ConfigError
from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.ownership import replica_shares
from kvctl_node.topology.cluster_map import ClusterMap, Goal
from kvctl_node.topology.placement import ReplicaPlacement, split_by_dc
from kvctl_node.topology.transitions import begin_change, finish_change, switch_reads


class RebalancePlan(msgspec.Struct, frozen=True):
    """A goal and the sequence of changes that reaches it."""

    current: ClusterMap
    goal: Goal
    changes: tuple[ClusterMap, ...]
    """The PENDING topology that starts each change, in order."""

    @property
    def first_topology(self) -> ClusterMap:
        """The topology to propose in order to start the plan."""
        return self.changes[0]

    @property
    def version(self) -> str:
        """The ID of the base topology. The plan is valid while that topology is active."""
        return f"{self.current.epoch}-{self.current.hash.hex()[:12]}"

    @property
    def replicas_to_stream(self) -> int:
        """The number of partition replicas that must be streamed, over all changes."""
        return sum(len(change.gainers) for topology in self.changes for change in topology.changes)

    @property
    def has_effect(self) -> bool:
        """Whether the plan changes the members or the partitions that they own."""
        existing = Goal.from_nodes(self.current.members, self.current.old)
        return self.replicas_to_stream > 0 or self.goal.servers != existing.servers

    def shares(self) -> dict[str, tuple[float, float]]:
        """Return each node's fraction of all replicas before and after the plan."""
        before, after = (
            replica_shares(self.current.old.rows),
            replica_shares(self.goal.placement.rows),
        )
        names = sorted({*before, *after})
        return {name: (before.get(name, 0.0), after.get(name, 0.0)) for name in names}


def plan_rebalance(
    current: ClusterMap, servers: Sequence[RingNode], *, quorum: QuorumConfig | None = None
) -> RebalancePlan:
    """Plan the bootstraps and decommissions that make `servers` the exact set of members.

    `quorum` sets the final R and W and leaves N unchanged. With None, R and W are kept, except that
    N follows the size of a small cluster or data center. Raise `ConfigError` if the nodes cannot
    hold N replicas or another change is in progress.
    """
    if current.is_changing:
        raise ConfigError(
            "another membership change is already in progress",
            hint="wait for that change to finish, or cancel it",
        )
    goal = Goal.from_nodes(servers, _target_placement(current, servers, quorum))
    joiners = [node for node in servers if node.name not in current.by_name]
    changes = [begin_change(current, goal, joiners)]
    while (after := finish_change(switch_reads(changes[-1]))).goal is not None:
        changes.append(begin_change(after, goal))
    return RebalancePlan(current, goal, tuple(changes))


def _target_placement(
    current: ClusterMap, servers: Sequence[RingNode], quorum: QuorumConfig | None
) -> ReplicaPlacement:
    """Return the placement for `servers`, or raise `ConfigError` if there is none."""
    before = current.old
    parts = split_by_dc(before, current.dc_by_node)
    current_sizes = Counter(node.dc for node in current.members)
    target_sizes = Counter(node.dc for node in servers)
    for dc in target_sizes.keys() - current_sizes.keys():
        raise unknown_dc_error(dc, tuple(dict.fromkeys(current.dc_by_node.values())))
    for dc in current_sizes.keys() - target_sizes.keys():
        emptied = f"data center {dc}" if dc else "the cluster"
        raise ConfigError(
            f"cannot remove the last node of {emptied}",
            hint="keep at least one node in each data center",
        )
    replicas = {
        dc: part.n
        if quorum
        else _adjust_replication_factor(part.n, current_sizes[dc], target_sizes[dc])
        for dc, part in parts.items()
    }
    previous = {dc: part.rows for dc, part in parts.items()}
    rows = claim_partitions(servers, replicas, partitions=len(before.rows), previous=previous)
    n = len(rows[0])
    if quorum is not None:
        return ReplicaPlacement(quorum.r, quorum.w, rows)
    r, w = (before.r, before.w) if n == before.n else (majority(n), majority(n))
    return ReplicaPlacement(r, w, rows)


def _adjust_replication_factor(n: int, old_size: int, new_size: int) -> int:
    """Return the new N, which follows the node count in a small cluster and is otherwise kept."""
    return (
        min(DEFAULT_DC_REPLICAS_MAX, new_size) if n == min(DEFAULT_DC_REPLICAS_MAX, old_size) else n
    )
