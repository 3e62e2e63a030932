"""Tests for the comparison of the versions' own vector clocks."""

from hypothesis import given
from hypothesis import strategies as st

from kvctl.analysis.keys.version_clocks import clock_documents, compare_clocks, describe_versions
from kvctl.analysis.keys.write_clock import Dot, WriteClock, clock_of_spans, subtract

DOTS = st.sets(st.tuples(st.sampled_from(["n1", "n2", "n3"]), st.integers(1, 6)))


def clock_of(dots: set[Dot]) -> WriteClock:
    return clock_of_spans((node, counter, counter) for node, counter in dots)


@given(DOTS, DOTS)
def test_clocks_compare_as_the_sets_of_their_writes(one: set[Dot], other: set[Dot]) -> None:
    spans = subtract(clock_of(one), clock_of(other))
    assert {(node, n) for node, first, last in spans for n in range(first, last + 1)} == one - other
    if one != other:
        is_ordered = one < other or other < one
        assert ("precedes" in compare_clocks(clock_of(one), clock_of(other))) == is_ordered


def test_the_earlier_clock_is_named_first() -> None:
    earlier, later = WriteClock(saw={"n1": 1}), WriteClock(saw={"n1": 3, "n2": 1})
    expected = "{n1:1} precedes {n1:3, n2:1}, which adds n1:2..3, n2:1."
    assert compare_clocks(earlier, later) == compare_clocks(later, earlier) == expected


def test_a_clock_that_is_not_logged_is_unknown_and_is_not_compared() -> None:
    blind = clock_of({("n1", 2)})
    clocks = {("n1", 1): clock_of({("n1", 1)}), ("n1", 2): blind, ("n2", 1): None}
    assert list(describe_versions(clocks)) == [
        "The clock of n1:1 is {n1:1}.",
        "The clock of n1:2 is {n1:2} except n1:1.",
        "The clock of n2:1 is unknown: it is not in the event log.",
        "{n1:1} conflicts with {n1:2} except n1:1: "
        "only the first has n1:1, and only the second has n1:2.",
    ]
    assert [(item.version, item.unseen) for item in clock_documents(clocks)[1:]] == [
        ([("n1", 2)], [("n1", 1, 1)]),
        (None, []),
    ]
