"""Planning partitions: groups, single links, presets, and the command that does the same."""

from __future__ import annotations

from itertools import permutations
from random import Random

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.analysis.model.connectivity import reachability
from kvctl.analysis.partition_plan import BRIDGE, PRESETS, PartitionPlan, connected_plan
from kvctl.cluster.faults.links import parse_links, partition_links

NAMES = ("n1", "n2", "n3", "n4", "n5")

links = st.sampled_from(list(permutations(NAMES, 2)))
plans = st.builds(
    lambda groups, turned: PartitionPlan(dict(zip(NAMES, groups, strict=True)), turned),
    st.lists(st.integers(0, 4), min_size=5, max_size=5),
    st.just(frozenset()) | st.frozensets(links, max_size=6),
)


@given(plans)
def test_the_command_cuts_exactly_the_links_of_the_plan(plan: PartitionPlan) -> None:
    words = plan.command()
    if not words:
        assert not plan.links()
    elif words[0] == "partition":
        cut, _ = partition_links(NAMES, [word.split(",") for word in words[1:]])
        assert set(cut) == plan.links()
    else:
        assert words[0] == "link" and words[-1] == "--drop"
        assert set(parse_links(NAMES, words[1:-1])) == plan.links()


@given(plans, links)
def test_turning_a_link_twice_changes_nothing(plan: PartitionPlan, link: tuple[str, str]) -> None:
    turned = plan.with_link_toggled(link)
    assert turned.links() ^ plan.links() == {link}
    assert turned.with_link_toggled(link) == plan


@given(plans)
def test_after_the_cut_two_nodes_work_together_only_if_both_ways_are_open(
    plan: PartitionPlan,
) -> None:
    reach = reachability(NAMES, plan.links())
    for one, other in permutations(NAMES, 2):
        is_open = not plan.cuts((one, other)) and not plan.cuts((other, one))
        assert (other in reach[one]) == is_open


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
def test_a_random_partition_has_two_sides_that_are_not_empty(seed: int) -> None:
    assert len(PRESETS["random"](NAMES, "n3", Random(seed)).sides()) == 2


def test_a_node_goes_around_through_the_groups_and_the_bridge() -> None:
    plan, seen = connected_plan(NAMES), []
    for _ in range(4):
        plan = plan.with_group_shifted("n1", 1)
        seen.append(plan.groups["n1"])
    assert seen == [2, 0, 1, 2]
    assert connected_plan(NAMES).with_group_shifted("n1", -1).groups["n1"] == BRIDGE
