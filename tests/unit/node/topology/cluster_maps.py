"""Builders and Hypothesis strategies for cluster topologies."""

from collections.abc import Callable, Collection

from hypothesis import strategies as st

from kvctl_node.config.data_centers import default_dc_replicas, majority
from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import MemberRole, RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.placement import ReplicaPlacement
from kvctl_node.topology.rebalance_planning import RebalancePlan, plan_rebalance
from kvctl_node.topology.transitions import (
    admit_disk,
    begin_change,
    cancel_change,
    declare_lost,
    finish_change,
    switch_reads,
)

PARTITIONS = 8


def founding_map(nodes: int | str, partitions: int = PARTITIONS) -> ClusterMap:
    """Return the initial topology of nodes n1, n2, and so on.

    `nodes` is a node count, or a string with one data center letter per node. Each data center has
    up to three replicas.
    """
    dcs = [""] * nodes if isinstance(nodes, int) else list(nodes)
    members = tuple(
        RingNode(f"n{number}", f"disk-of-n{number}", dc=dc)
        for number, dc in enumerate(dcs, start=1)
    )
    rows = claim_partitions(members, default_dc_replicas(dcs), partitions=partitions)
    quorum = majority(len(rows[0]))
    return ClusterMap(members, ReplicaPlacement(quorum, quorum, rows))


def plan_removal(current: ClusterMap, names: Collection[str]) -> RebalancePlan:
    """Return the rebalance plan that removes the named members."""
    return plan_rebalance(
        current, [member for member in current.members if member.name not in names]
    )


@st.composite
def next_topologies(draw: st.DrawFn, current: ClusterMap) -> ClusterMap:
    """Draw a topology that may legally follow `current`."""
    fresh = f"disk-{current.epoch + 1}"
    voters = [member.name for member in current.voters]
    choices: list[Callable[[], ClusterMap]] = []
    name = draw(st.sampled_from([member.name for member in current.members]))
    choices.append(lambda: admit_disk(current, name, fresh))
    if len(voters) > 1:
        choices.append(lambda: declare_lost(current, [draw(st.sampled_from(voters))]))
    if current.phase == Phase.PENDING:
        choices += [lambda: switch_reads(current), lambda: cancel_change(current)]
        choices.append(lambda: switch_reads(current))
    elif current.phase == Phase.SWITCHED:
        if any(member.is_voter and member.role != MemberRole.LEAVING for member in current.members):
            choices += [lambda: finish_change(current)] * 3
    elif current.goal is not None:
        goal = current.goal
        choices += [lambda: begin_change(current, goal)] * 3
    else:
        choices += [lambda: draw(membership_changes(current, fresh))] * 3
    return draw(st.sampled_from(choices))()


@st.composite
def membership_changes(draw: st.DrawFn, current: ClusterMap, fresh: str) -> ClusterMap:
    """Draw the first topology of a membership change."""
    nodes = draw(st.lists(st.sampled_from(current.members), min_size=1, unique=True))
    for number in range(draw(st.integers(0, 3))):
        capacity = draw(st.sampled_from([1.0, 2.0]))
        name = f"j{current.epoch}-{number}"
        nodes.append(RingNode(name, f"{fresh}-{number}", capacity=capacity))
    return plan_rebalance(current, nodes).first_topology


@st.composite
def chains(draw: st.DrawFn) -> list[ClusterMap]:
    """Draw a sequence of consecutive topologies."""
    maps = [founding_map(draw(st.integers(1, 5)))]
    for _ in range(draw(st.integers(1, 9))):
        maps.append(draw(next_topologies(maps[-1])))
    return maps
