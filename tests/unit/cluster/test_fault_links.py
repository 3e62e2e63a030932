"""Tests for the links affected by a network partition, an isolation or a link expression."""

import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from kvctl.engine.link_selectors import format_links, isolate_links, parse_links, partition_links
from kvctl_node.errors import InvalidRequestError

NAMES = ("n1", "n2", "n3", "n4", "n5")


def test_single_group_is_partitioned_from_all_other_nodes() -> None:
    assert partition_links(NAMES, [["n1", "n2"]]) == partition_links(
        NAMES, [["n1", "n2"], ["n3", "n4", "n5"]]
    )


@given(st.lists(st.sampled_from([0, 1, 2, 3]), min_size=5, max_size=5))
def test_link_is_cut_if_and_only_if_its_nodes_are_in_different_groups(sides: list[int]) -> None:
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
def test_partition_needs_two_sides_of_known_nodes(groups: list[list[str]]) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        partition_links(NAMES, groups)
    assert caught.value.hint


def test_isolation_cuts_the_requested_direction() -> None:
    inward = isolate_links(NAMES[:3], ["n1"], inward=True, outward=False)
    outward = isolate_links(NAMES[:3], ["n1"], inward=False, outward=True)
    assert inward == (("n2", "n1"), ("n3", "n1"))
    assert outward == (("n1", "n2"), ("n1", "n3"))
    both = isolate_links(NAMES[:3], ["n1"], inward=True, outward=True)
    assert set(both) == {*inward, *outward}


def test_single_node_cluster_cannot_isolate_its_node() -> None:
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
def test_link_expressions_use_arrows(text: str, links: set[tuple[str, str]]) -> None:
    assert set(parse_links(NAMES[:3], [text])) == links


@pytest.mark.parametrize(
    ("text", "expected"), [("*<>*", ["n1<>n2", "n1<>n3", "n2<>n3"]), ("@a>@a", ["n1<>n2"])]
)
def test_group_on_both_ends_selects_the_links_within_it(text, expected):
    links = parse_links(["n1", "n2", "n3"], [text], {"a": ["n1", "n2"], "b": ["n3"]})
    assert format_links(links) == expected


@pytest.mark.parametrize("text", ["n1", "n1>", ">n2", "n1>n1", "n1<n2", "n1>n9", "*>*x", "", "<>"])
def test_invalid_link_expression_is_rejected(text: str) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        parse_links(NAMES, [text])
    assert caught.value.hint


def test_overlapping_expressions_are_deduplicated() -> None:
    assert parse_links(NAMES, ["n1>n2", "n1<>n2"]) == (("n1", "n2"), ("n2", "n1"))


DCS = {"a": ["n1", "n2"], "b": ["n3"]}


def test_dc_selector_covers_all_of_its_nodes() -> None:
    links = isolate_links(NAMES[:3], ["@a"], DCS, inward=True, outward=False)
    assert links == (("n3", "n1"), ("n3", "n2"))
    assert parse_links(NAMES[:3], ["@a>@b"], DCS) == (("n1", "n3"), ("n2", "n3"))


@pytest.mark.parametrize("centers", [DCS, {}])
def test_unknown_data_center_is_rejected(centers: dict[str, list[str]]) -> None:
    with pytest.raises(InvalidRequestError, match="unknown data center or zone 'c'"):
        parse_links(NAMES, ["@c>n1"], centers)
