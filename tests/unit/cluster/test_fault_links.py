"""The links affected by a network partition, an isolation or a link expression."""

from __future__ import annotations

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from kvctl.cluster.faults.links import isolate_links, parse_links, partition_links
from kvctl_node.errors import InvalidRequestError

NAMES = ("n1", "n2", "n3", "n4", "n5")


def test_one_group_alone_is_cut_off_from_all_others() -> None:
    assert partition_links(NAMES, [["n1", "n2"]]) == partition_links(
        NAMES, [["n1", "n2"], ["n3", "n4", "n5"]]
    )


@given(st.lists(st.sampled_from([0, 1, 2, 3]), min_size=5, max_size=5))
def test_two_nodes_are_cut_exactly_if_they_are_in_different_groups(sides: list[int]) -> None:
    side_of = dict(zip(NAMES, sides, strict=True))
    groups = [[name for name in NAMES if side_of[name] == side] for side in (1, 2, 3)]
    assume(sum(map(bool, groups)) >= 2)
    links, bridges = partition_links(NAMES, groups)
    for source in NAMES:
        for target in NAMES:
            apart = (
                0 not in (side_of[source], side_of[target]) and side_of[source] != side_of[target]
            )
            assert ((source, target) in links) == apart
    assert bridges == tuple(name for name in NAMES if side_of[name] == 0)


@pytest.mark.parametrize(
    "groups", [[["n1"], ["n1"]], [["n1"], ["n9"]], [list(NAMES)], [[]], []], ids=str
)
def test_a_partition_without_two_sides_of_known_nodes_is_refused(groups: list[list[str]]) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        partition_links(NAMES, groups)
    assert caught.value.hint


def test_an_isolated_node_loses_the_direction_asked_for() -> None:
    inward = isolate_links(NAMES[:3], ["n1"], inward=True, outward=False)
    outward = isolate_links(NAMES[:3], ["n1"], inward=False, outward=True)
    assert inward == (("n2", "n1"), ("n3", "n1"))
    assert outward == (("n1", "n2"), ("n1", "n3"))
    both = isolate_links(NAMES[:3], ["n1"], inward=True, outward=True)
    assert set(both) == {*inward, *outward}


def test_nobody_can_be_isolated_in_a_cluster_of_one() -> None:
    with pytest.raises(InvalidRequestError, match="no other node"):
        isolate_links(["n1"], ["n1"], inward=True, outward=True)


@pytest.mark.parametrize(
    ("text", "links"),
    [
        ("n1>n2", {("n1", "n2")}),
        (" n1 > n2 ", {("n1", "n2")}),
        ("n1<>n2", {("n1", "n2"), ("n2", "n1")}),
        ("*>n2", {("n1", "n2"), ("n3", "n2")}),
        ("n1<>*", {("n1", "n2"), ("n2", "n1"), ("n1", "n3"), ("n3", "n1")}),
    ],
)
def test_links_are_described_by_arrows(text: str, links: set[tuple[str, str]]) -> None:
    assert set(parse_links(NAMES[:3], [text])) == links


@pytest.mark.parametrize("text", ["n1", "n1>", ">n2", "n1>n1", "n1<n2", "n1>n9", "*>*x", "", "<>"])
def test_anything_else_is_no_link(text: str) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        parse_links(NAMES, [text])
    assert caught.value.hint


def test_several_descriptions_name_each_link_once() -> None:
    assert parse_links(NAMES, ["n1>n2", "n1<>n2"]) == (("n1", "n2"), ("n2", "n1"))


CENTERS = {"a": ["n1", "n2"], "b": ["n3"]}


def test_a_data_center_is_cut_off_as_a_whole() -> None:
    links = isolate_links(NAMES[:3], ["@a"], CENTERS, inward=True, outward=False)
    assert links == (("n3", "n1"), ("n3", "n2"))
    assert parse_links(NAMES[:3], ["@a>@b"], CENTERS) == (("n1", "n3"), ("n2", "n3"))


@pytest.mark.parametrize("centers", [CENTERS, {}])
def test_a_data_center_that_there_is_not_is_refused(centers: dict[str, list[str]]) -> None:
    with pytest.raises(InvalidRequestError, match="unknown data center 'c'"):
        parse_links(NAMES, ["@c>n1"], centers)
