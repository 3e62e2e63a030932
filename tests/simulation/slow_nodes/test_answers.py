"""Slow links and disks cause no wrong answer, but would if a fallback replaced a slow node."""

from dataclasses import replace

import pytest

from kvctl_node.coordinator.replica_plan import ReplicaPlanner
from kvctl_node.membership.pace import Pace
from tests.simulation.slow_nodes.answers import (
    TOO_LATE_S,
    SlowFault,
    Stage,
    between,
    draw_slow_fault,
    find_wrong_answers,
    names,
)

pytestmark = pytest.mark.slow

PAIR = ("n1", "n2")
SEEDS_PER_MUTANT = 30


def slow_links(victims, nodes=5):
    return between(victims, names(nodes), TOO_LATE_S)


TWO_SLOW_NODES = SlowFault(5, (Stage(16, slow_links(PAIR)),), holds_hints=True)
THREE_SLOW_NODES = SlowFault(7, (Stage(20, slow_links(names(3), 7)),), holds_hints=True)
TWO_SLOW_DISKS = SlowFault(5, (Stage(20, disks=dict.fromkeys(PAIR, TOO_LATE_S)),), holds_hints=True)
TWO_GROUPS = SlowFault(4, (Stage(16, between(PAIR, ("n3", "n4"), TOO_LATE_S)),))
SLOW_NODE_AND_GROUPS = SlowFault(
    5, (Stage(30, slow_links(["n1"]) | between(("n2", "n4"), ("n3", "n5"), 0.7)),)
)
SLOW_NODES_BECOME_A_GROUP = replace(
    TWO_SLOW_NODES,
    stages=(*TWO_SLOW_NODES.stages, Stage(16, between(PAIR, names(5)[2:], TOO_LATE_S))),
)

FAULTS = {
    "two slow nodes": TWO_SLOW_NODES,
    "two groups": TWO_GROUPS,
    "three slow nodes": THREE_SLOW_NODES,
    "two slow disks": TWO_SLOW_DISKS,
    "a slow node and two groups": SLOW_NODE_AND_GROUPS,
    "slow nodes become a group": SLOW_NODES_BECOME_A_GROUP,
    **{f"seed {seed}": draw_slow_fault(seed) for seed in range(20)},
}


@pytest.mark.sample("two slow nodes", "two groups", ci=[*FAULTS][2:6])
@pytest.mark.parametrize("name", FAULTS)
def test_slowness_causes_no_wrong_answer(name):
    assert not find_wrong_answers(FAULTS[name])


def fallback_replaces_a_slow_primary(patch):
    plan = ReplicaPlanner.plan

    def plan_without_slow_peers(planner, *arguments, **options):
        liveness = planner._liveness
        slow = {peer for peer in liveness.reachable if liveness.health[peer].pace is Pace.TOO_LATE}
        liveness.reachable -= slow
        try:
            return plan(planner, *arguments, **options)
        finally:
            liveness.reachable |= slow

    patch.setattr(ReplicaPlanner, "plan", plan_without_slow_peers)


@pytest.mark.long
@pytest.mark.parametrize("name", ["two slow nodes", "two groups"])
def test_property_catches_a_mutant(monkeypatch, name):
    fallback_replaces_a_slow_primary(monkeypatch)
    faults = (replace(FAULTS[name], seed=seed) for seed in range(SEEDS_PER_MUTANT))
    assert any(map(find_wrong_answers, faults))
