"""Tests that rebalance plans reach their goal in steps that a joining node cannot block."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl_node.config import QuorumConfig
from kvctl_node.errors import ConfigError, InvalidRequestError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.topology.next_change import next_placement
from kvctl_node.topology.placement import ReplicaPlacement, max_incoming_replicas, split_by_dc
from kvctl_node.topology.rebalance_planning import plan_rebalance
from kvctl_node.topology.transitions import finish_change, switch_reads
from tests.unit.node.topology.cluster_maps import founding_map, plan_removal


@st.composite
def placements(draw: st.DrawFn) -> ReplicaPlacement:
    """Draw a placement of two token ranges on six nodes."""
    n = draw(st.integers(1, 5))
    row = st.permutations("abcdef").map(lambda names: tuple(names[:n]))
    return ReplicaPlacement(
        draw(st.integers(1, n)), draw(st.integers(1, n)), (draw(row), draw(row))
    )


@settings(deadline=None, derandomize=True)
@given(placements(), placements())
def test_every_goal_is_reached_with_bounded_pending_replicas(
    start: ReplicaPlacement, goal: ReplicaPlacement
) -> None:
    placement = start
    for _ in range(12):
        if placement == goal:
            break
        after = next_placement(placement, goal)
        assert not list(after.validation_errors(frozenset("abcdef")))
        for change in placement.changes_to(after):
            assert len(change.gainers) <= max_incoming_replicas(after.n, after.w)
        placement = after
    assert placement == goal


def test_capacity_change_is_recorded_even_if_nothing_moves() -> None:
    current = founding_map(3)  # Every node has all ranges, so a larger one gains nothing.
    nodes = [replace(current.members[0], capacity=2.0), *current.members[1:]]
    plan = plan_rebalance(current, nodes)
    assert plan.replicas_to_stream == 0 and plan.has_effect
    reached = finish_change(switch_reads(plan.first_topology))
    assert reached.by_name["n1"].capacity == 2.0
    assert reached.goal is None and reached.old == current.old
    assert not plan_rebalance(reached, nodes).has_effect


def test_lost_replicas_are_replaced_in_one_step() -> None:
    start, goal = (
        ReplicaPlacement(2, 2, (("a", "b", "c"),)),
        ReplicaPlacement(2, 2, (("c", "d", "e"),)),
    )
    assert next_placement(start, goal) != goal
    assert next_placement(start, goal, frozenset("ab")) == goal


@pytest.mark.parametrize(
    ("before", "after", "replicas"), [(1, 2, [2]), (1, 3, [2, 3]), (3, 4, [3]), (3, 1, [1])]
)
def test_small_cluster_has_one_replica_per_member(
    before: int, after: int, replicas: list[int]
) -> None:
    current = founding_map(before)
    joiners = [RingNode(f"n{number}", f"disk{number}") for number in range(before + 1, after + 1)]
    plan = plan_rebalance(current, [*current.members[:after], *joiners])
    assert [topology.write_placements[-1].n for topology in plan.changes] == replicas


def test_plan_version_is_stable_for_same_topology() -> None:
    current = founding_map(3)
    first, again = plan_removal(current, ["n3"]), plan_removal(current, ["n3"])
    assert (first.version, first.first_topology) == (again.version, again.first_topology)
    with pytest.raises(ConfigError, match="already in progress"):
        plan_removal(first.first_topology, ["n3"])


def test_quorum_change_affects_every_range_without_streaming() -> None:
    current = founding_map(3)
    plan = plan_rebalance(current, current.members, quorum=QuorumConfig(3, 1, 3))
    [topology] = plan.changes
    assert len(topology.changes) == len(current.old.rows)
    assert plan.replicas_to_stream == 0


@pytest.mark.parametrize(
    ("nodes", "center", "givers"),
    [(3, "", {"n1", "n2", "n3"}), ("aaabbb", "b", {"n4", "n5", "n6"})],
)
def test_new_node_takes_its_share_from_own_dc(
    nodes: int | str, center: str, givers: set[str]
) -> None:
    current = founding_map(nodes, partitions=64)
    plan = plan_rebalance(current, [*current.members, RingNode("n7", "its disk", dc=center)])
    assert plan.replicas_to_stream == 64 * 3 // 4
    assert plan.shares()["n7"][1] == pytest.approx(3 / 4 / current.old.n)
    [topology] = plan.changes
    assert {change.gainers for change in topology.changes} == {("n7",)}
    assert {name for change in topology.changes for name in change.losers} == givers


@pytest.mark.parametrize(("centers", "leaving"), [("aaabbb", "n6"), ("aaaabb", "n1")])
def test_each_dc_has_one_replica_per_member_up_to_three(centers: str, leaving: str) -> None:
    current = founding_map(centers)
    goal = plan_removal(current, [leaving]).goal.placement
    assert [part.n for part in split_by_dc(goal, current.dc_by_node).values()] == [3, 2]
    assert (goal.r, goal.w) == (3, 3)


def test_changes_in_two_dcs_are_applied_sequentially() -> None:
    plan = plan_removal(founding_map("aaaabbbb"), ["n1", "n8"])
    dcs = [
        {topology.dc_by_node[name] for name in topology.incoming_nodes} for topology in plan.changes
    ]
    assert dcs == [{"a"}, {"b"}]


def test_plan_with_too_few_nodes_or_unknown_dc_is_rejected() -> None:
    current = founding_map(4)
    with pytest.raises(ConfigError, match="N=3"):
        plan_rebalance(current, current.members[:2], quorum=QuorumConfig(3, 2, 2))
    current = founding_map("aaab")
    with pytest.raises(ConfigError, match="last node of data center b"):
        plan_removal(current, ["n4"])
    with pytest.raises(InvalidRequestError, match="unknown data center 'c'"):
        plan_rebalance(current, [*current.members, RingNode("n5", "its disk", dc="c")])
