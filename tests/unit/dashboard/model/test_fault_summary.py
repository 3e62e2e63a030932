"""Tests for the letters of a partition's sides, and the nodes that a fault marks."""

from itertools import product
from typing import Any

import pytest

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.timeline.fault_shapes import partition_groups
from kvctl.dashboard.model.fault_summary import (
    lettered_sides,
    letters_by_node,
    link_problems,
    name_sides,
)
from kvctl_node.protocol.link_fault import CLIENT, Link, LinkFault
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    cluster_observation,
    no_response,
    node_response,
    view_after,
)


def between(first: str, second: str) -> tuple[Link, ...]:
    """Return the links in both directions between two groups, such as `12` for n1 and n2."""
    pairs = product((f"n{digit}" for digit in first), (f"n{digit}" for digit in second))
    return tuple(link for pair in pairs for link in (pair, pair[::-1]))


def fault(links: tuple[Link, ...], id: str = "f1", **effects: Any) -> LinkFault:
    return LinkFault(id=id, kind="link", links=links, **effects)


def view_with(*faults: LinkFault, dead: str = "") -> ClusterView:
    responses = (
        no_response(name, BEGAN_MS)
        if name[1] in dead
        else node_response(name, BEGAN_MS, faults=list(faults))
        for name in NAMES
    )
    return view_after(cluster_observation(), *responses)


def test_a_chosen_letter_goes_to_the_first_side_that_wants_it() -> None:
    sides = (frozenset("ab"), frozenset("c"), frozenset("d"))
    chosen = {"a": "C", "b": "B", "c": "B", "d": "A"}
    assert name_sides(sides, chosen) == {"a": "B", "b": "B", "c": "C", "d": "A"}
    assert name_sides(sides[:2], {}) == {"a": "A", "b": "A", "c": "B"}
    assert name_sides(sides[:1], chosen) == {}


def test_sides_after_z_are_numbered() -> None:
    sides = tuple(frozenset({str(number)}) for number in range(28))
    assert list(name_sides(sides, {}).values())[-3:] == ["Z", "27", "28"]


@pytest.mark.parametrize(
    ("links", "dead", "letters"),
    [
        (between("12", "345"), "", "BBAAA"),
        (between("12", "345"), "45", "BBA--"),
        (between("14", "23"), "5", "ABBA-"),
        (between("1", "2345") + between("2", "345"), "345", "BC---"),
        (between("1", "2345"), "1", "-----"),
    ],
    ids=["largest first", "silent members", "silent bridge", "silent side", "one side responds"],
)
def test_an_outage_changes_no_letter(links: tuple[Link, ...], dead: str, letters: str) -> None:
    injected = letters_by_node(view_with(fault(links, drop=True), dead=dead))
    planned = letters_by_node(view_with(dead=dead), frozenset(links))
    assert "".join(injected.get(name, "-") for name in NAMES) == letters
    assert planned == injected


def test_a_whole_network_has_one_side_without_a_letter() -> None:
    assert lettered_sides(view_with(dead="45")) == {"": {"n1", "n2", "n3"}}
    assert lettered_sides(view_with(dead="12345")) == {}


def test_only_a_complete_cut_in_both_directions_is_a_partition() -> None:
    links = between("1", "23")
    assert partition_groups(fault(links, drop=True)) == ({"n2", "n3"}, {"n1"})
    for other in (
        fault(links, loss=0.5),
        fault(links[::2], drop=True),
        fault(between("1", "2") + between("3", "4"), drop=True),
        fault((*links, (CLIENT, "n1"), ("n1", CLIENT)), drop=True),
    ):
        assert partition_groups(other) == ()


def test_a_node_is_marked_with_its_most_severe_fault() -> None:
    view = view_with(
        fault(between("5", "1234"), "f1", duplicate=0.5),
        fault(between("3", "4"), "f2", delay_ms=1),
        fault(between("2", "3"), "f3", loss=0.1),
        fault(between("1", "2"), "f4", drop=True),
    )
    expected = {"n1": "cut", "n2": "cut", "n3": "lossy", "n4": "slow", "n5": "dup"}
    assert link_problems(view, {}) == expected


def test_a_fault_on_all_links_of_one_node_marks_only_that_node() -> None:
    assert link_problems(view_with(fault(between("5", "1234"), delay_ms=1)), {}) == {"n5": "slow"}


def test_a_partition_marks_no_node_unless_a_cut_is_inside_a_side() -> None:
    partition = fault(between("12", "345"), drop=True)
    for dead in ("", "1"):
        view = view_with(partition, fault(between("3", "4"), "f2", drop=True), dead=dead)
        assert link_problems(view, letters_by_node(view)) == {"n3": "cut", "n4": "cut"}


def test_clock_and_disk_faults_mark_their_nodes() -> None:
    view = view_with(
        fault((), "f1", nodes=("n1",), skew_ms=500),
        fault((), "f2", nodes=("n2",), disk_delay_ms=5),
        fault((), "f3", nodes=("n3",), disk_full=True),
    )
    assert link_problems(view, {}) == {"n1": "skewed", "n2": "slow disk"}
