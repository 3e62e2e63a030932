"""Tests for preference lists and the assignment of fallback nodes."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.ring.preference_list import (
    PreferenceList,
    Slot,
    assign_slots,
    build_preference_list,
)
from tests.unit.node.ring.ring_strategies import LAWS

CIRCLE = (("n1", "n4"), ("n4", "n5"), ("n3", "n1"), ("n2", "n3"))
MEMBERS = ("n0", "n1", "n2", "n3", "n4", "n5")
LIST = PreferenceList(("n1", "n2", "n3"), ("n5", "n4", "n6"))


def test_fallbacks_come_in_the_order_met_clockwise_and_the_unplaced_last() -> None:
    assert build_preference_list(0, CIRCLE, MEMBERS) == (("n1", "n4"), ("n5", "n3", "n2", "n0"))
    assert build_preference_list(3, CIRCLE, MEMBERS) == (("n2", "n3"), ("n1", "n4", "n5", "n0"))


def test_a_fallback_is_bound_to_the_primary_it_stands_in_for() -> None:
    slots = assign_slots(LIST, {"n2"})
    assert slots == [Slot("n1", "n1"), Slot("n2", "n5"), Slot("n3", "n3")]
    assert [slot.hinted for slot in slots] == [False, True, False]


@LAWS
@given(st.sets(st.sampled_from(LIST.primaries + LIST.fallbacks)))
def test_nobody_fills_two_slots_and_nobody_unreachable_fills_any(unreachable: set[str]) -> None:
    slots = assign_slots(LIST, unreachable)
    assert [slot.primary for slot in slots] == list(LIST.primaries)
    nodes = [slot.node for slot in slots if slot.node is not None]
    assert len(nodes) == len(set(nodes)) == min(3, 6 - len(unreachable))
    assert unreachable.isdisjoint(nodes)
