"""Tests for planning network partitions: groups, links, presets and the equivalent command."""

from itertools import permutations
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.dashboard.model.partition_plan import BRIDGE, PRESETS, PartitionPlan, connected_plan
from kvctl.engine.link_selectors import parse_links, partition_links
from kvctl.health.links import reachability

NAMES = ("n1", "n2", "n3", "n4", "n5")

links = st.sampled_from(list(permutations(NAMES, 2)))
plans = st.builds(
    lambda groups, toggled: PartitionPlan(dict(zip(NAMES, groups, strict=True)), toggled),
    st.lists(st.integers(0, 4), min_size=5, max_size=5),
    st.just(frozenset()) | st.frozensets(links, max_size=6),
)


@given(plans)
def test_command_cuts_exactly_the_planned_links(plan: PartitionPlan) -> None:
    args = plan.command()
    if not args:
        assert not plan.links()
    elif args[0] == "partition":
        cut, _ = partition_links(NAMES, [arg.split(",") for arg in args[1:]])
        assert set(cut) == plan.links()
    else:
        assert args[0] == "link" and args[-1] == "--drop"
        assert set(parse_links(NAMES, args[1:-1])) == plan.links()


@given(plans, links)
def test_toggling_a_link_twice_restores_the_plan(
    plan: PartitionPlan, link: tuple[str, str]
) -> None:
    toggled = plan.with_link_toggled(link)
    assert toggled.links() ^ plan.links() == {link}
    assert toggled.with_link_toggled(link) == plan


@given(plans)
def test_nodes_are_reachable_only_if_both_directions_are_open(
    plan: PartitionPlan,
) -> None:
    reach = reachability(NAMES, plan.links())
    for source, target in permutations(NAMES, 2):
        is_open = not plan.cuts((source, target)) and not plan.cuts((target, source))
        assert (target in reach[source]) == is_open


@pytest.mark.parametrize(
    ("preset", "sides"),
    [
        ("halves", [["n1", "n2"], ["n3", "n4", "n5"]]),
        ("majority", [["n1", "n2", "n3"], ["n4", "n5"]]),
        ("isolate one", [["n3"], ["n1", "n2", "n4", "n5"]]),
        ("bridge", [["n1", "n2"], ["n4", "n5"]]),
        ("clear", [[*NAMES]]),
    ],
)
def test_presets(preset: str, sides: list[list[str]]) -> None:
    plan = PRESETS[preset](NAMES, "n3", Random())
    assert sorted(plan.sides()) == sorted(sides)
    assert preset != "bridge" or not any("n3" in link for link in plan.links())


@given(st.integers())
def test_random_partition_has_two_nonempty_sides(seed: int) -> None:
    for names in (NAMES, NAMES[:2]):
        assert len(PRESETS["random"](names, "n1", Random(seed)).sides()) == 2


def test_shifting_a_node_cycles_through_the_listed_groups_and_adds_none() -> None:
    plan = connected_plan(NAMES)
    assert {plan.with_group_shifted("n1", by).groups["n1"] for by in (-1, 1)} == {2}
    plan, groups = plan.with_group("n2", BRIDGE).with_group("n3", 7), []
    for _ in range(4):
        plan = plan.with_group_shifted("n1", 1)
        groups.append(plan.groups["n1"])
    assert groups == [2, 7, BRIDGE, 1]
