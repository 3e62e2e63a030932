"""Cluster maps for tests, by chance and by hand."""

from __future__ import annotations

from collections.abc import Callable, Collection

from hypothesis import strategies as st

from kvctl_node.config.data_centers import default_dc_replicas, majority
from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import MemberRole, RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Phase
from kvctl_node.topology.placement import ReplicaPlacement
from kvctl_node.topology.planning import RebalancePlan, plan_rebalance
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
    """n1 and so on: so many, or one in each of these data centers, a letter each. There are up to
    three replicas in each center."""
    centers = [""] * nodes if isinstance(nodes, int) else list(nodes)
    members = tuple(
        RingNode(f"n{at}", f"disk-of-n{at}", dc=center)
        for at, center in enumerate(centers, start=1)
    )
    rows = claim_partitions(members, default_dc_replicas(centers), partitions=partitions)
    quorum = majority(len(rows[0]))
    return ClusterMap(members, ReplicaPlacement(quorum, quorum, rows))


def removal(current: ClusterMap, names: Collection[str]) -> RebalancePlan:
    """The plan of a cluster without these members."""
    return plan_rebalance(current, [one for one in current.members if one.name not in names])


@st.composite
def steps_from(draw: st.DrawFn, current: ClusterMap) -> ClusterMap:
    """A map that may follow."""
    fresh = f"disk-{current.epoch + 1}"
    voters = [one.name for one in current.voters]
    choices: list[Callable[[], ClusterMap]] = []
    name = draw(st.sampled_from([one.name for one in current.members]))
    choices.append(lambda: admit_disk(current, name, fresh))
    if len(voters) > 1:
        choices.append(lambda: declare_lost(current, [draw(st.sampled_from(voters))]))
    if current.phase == Phase.PENDING:
        choices += [lambda: switch_reads(current), lambda: cancel_change(current)]
        choices.append(lambda: switch_reads(current))
    elif current.phase == Phase.SWITCHED:
        if any(one.is_voter and one.role != MemberRole.LEAVING for one in current.members):
            choices += [lambda: finish_change(current)] * 3
    elif current.goal is not None:
        goal = current.goal
        choices += [lambda: begin_change(current, goal)] * 3
    else:
        choices += [lambda: draw(changes_of(current, fresh))] * 3
    return draw(st.sampled_from(choices))()


@st.composite
def changes_of(draw: st.DrawFn, current: ClusterMap, fresh: str) -> ClusterMap:
    """The first map of a change of servers."""
    servers = draw(st.lists(st.sampled_from(current.members), min_size=1, unique=True))
    for number in range(draw(st.integers(0, 3))):
        capacity = draw(st.sampled_from([1.0, 2.0]))
        name = f"j{current.epoch}-{number}"
        servers.append(RingNode(name, f"{fresh}-{number}", capacity=capacity))
    return plan_rebalance(current, servers).first_topology


@st.composite
def chains(draw: st.DrawFn) -> list[ClusterMap]:
    """Maps that follow one another."""
    maps = [founding_map(draw(st.integers(1, 5)))]
    for _ in range(draw(st.integers(1, 9))):
        maps.append(draw(steps_from(maps[-1])))
    return maps
