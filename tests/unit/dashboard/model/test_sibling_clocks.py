"""Tests for sibling vector clocks: their bars and common ancestor, and for merging values."""

from collections import Counter

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict, SiblingVersion
from kvctl.analysis.keys.version_clocks import common_ancestor, sibling_clock
from kvctl.analysis.keys.write_clock import WriteClock, format_clock
from kvctl.dashboard.model.sibling_clocks import find_shared_parts, merge_lines
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, all_up, view_after


def conflict(clock: dict[str, int], *dots: tuple[str, int]) -> KeyConflict:
    versions = tuple(SiblingVersion(dot, f"value of {dot[0]}:{dot[1]}") for dot in dots)
    return KeyConflict("cart", tuple(sorted(clock.items())), versions)


def test_clock_bars_show_gaps_and_only_the_end_of_a_long_history() -> None:
    gap = WriteClock(saw={"n1": 500}, unseen=[("n1", 498, 499)])
    versions = (
        SiblingVersion(("n1", 499), "a", clock=WriteClock(saw={"n1": 499})),
        SiblingVersion(("n1", 500), "b", clock=gap),
    )
    siblings = KeyConflict("cart", (("n1", 500),), versions)
    assert [sibling_clock(siblings, index, 6)[0].bar for index in (0, 1)] == ["<##+@.", "<##..@"]
    assert format_clock(gap) == "{n1:500} (n1:498..499 unseen)"


def test_nothing_is_claimed_about_a_sibling_whose_clock_is_unknown() -> None:
    siblings = conflict({"n1": 3, "n4": 1}, ("n1", 3), ("n4", 1))
    assert (common_ancestor(siblings), sibling_clock(siblings, 0, 9)) == (None, [])


def test_merge_keeps_the_highest_count_of_each_line() -> None:
    assert merge_lines([b"a\nb", b"a\na\nb"]) == b"a\nb\na"
    assert merge_lines([b"a\r\nb", b"a\r\nc\x0cd"]) == b"a\r\nb\nc\x0cd"


def count_lines(value: bytes) -> Counter[bytes]:
    return Counter(value.removesuffix(b"\n").split(b"\n")) if value else Counter()


values = st.text("ab\n\r\f\u2028", max_size=8).map(str.encode)


@given(st.lists(values, max_size=4))
def test_merge_is_the_multiset_union_of_lines(values: list[bytes]) -> None:
    joined = merge_lines(values)
    union: Counter[bytes] = Counter()
    for value in values:
        union |= count_lines(value)
    assert count_lines(joined) == union


@given(values, st.lists(values, max_size=3))
def test_merge_is_idempotent(value: bytes, others: list[bytes]) -> None:
    assert merge_lines([value]) == value
    assert merge_lines([value, value]) == value
    joined = merge_lines([value, *others])
    assert merge_lines([joined, value, *others]) == joined
    assert joined.startswith(value)


def test_an_older_scan_does_not_replace_a_newer_one() -> None:
    siblings = conflict({"n1": 1, "n2": 1}, ("n1", 1), ("n2", 1))
    newer, older = ConflictScan(BEGAN_MS + 9, (siblings,)), ConflictScan(BEGAN_MS + 5, ())
    view = view_after(*all_up(), newer)
    assert view.siblings is newer
    assert view_after(*all_up(), newer, older).siblings is newer
    assert view_after(*all_up(), older, newer).siblings is newer


@pytest.mark.parametrize(
    ("values", "different"),
    [
        (["apple\nbread", "apple\nmilk"], [["", "bread"], ["", "milk"]]),
        (["red 5", "blue 5"], [["red"], ["blue"]]),
        (["aaa", "aa"], [["a"], [""]]),
        (["same", None], [[""]]),
    ],
)
def test_differences_between_sibling_values_are_located(
    values: list[str | None], different: list[list[str]]
) -> None:
    versions = tuple(
        SiblingVersion(("n1", counter), value) for counter, value in enumerate(values, 1)
    )
    shared = find_shared_parts(KeyConflict("k", (), versions))
    differences = [
        [line[slice(*shared.difference(line))] for line in value.split("\n")]
        for value in values
        if value is not None
    ]
    assert differences == different
