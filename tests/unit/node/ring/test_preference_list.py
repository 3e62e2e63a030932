"""Tests for preference lists and the assignment of fallback nodes."""

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.ring.preference_list import (
    PreferenceList,
    Slot,
    assign_slots,
    build_preference_list,
)
from tests.unit.node.ring.ring_strategies import PROPERTY_SETTINGS

RING = (("n1", "n4"), ("n4", "n5"), ("n3", "n1"), ("n2", "n3"))
MEMBERS = ("n0", "n1", "n2", "n3", "n4", "n5")
PREFERENCE_LIST = PreferenceList(("n1", "n2", "n3"), ("n5", "n4", "n6"))


def test_fallbacks_are_ordered_clockwise_with_rangeless_nodes_last() -> None:
    assert build_preference_list(0, RING, MEMBERS) == (("n1", "n4"), ("n5", "n3", "n2", "n0"))
    assert build_preference_list(3, RING, MEMBERS) == (("n2", "n3"), ("n1", "n4", "n5", "n0"))


def test_fallback_takes_slot_of_unreachable_primary() -> None:
    slots = assign_slots(PREFERENCE_LIST, {"n2"})
    assert slots == [Slot("n1", "n1"), Slot("n2", "n5"), Slot("n3", "n3")]
    assert [slot.hinted for slot in slots] == [False, True, False]


@PROPERTY_SETTINGS
@given(st.sets(st.sampled_from(PREFERENCE_LIST.primaries + PREFERENCE_LIST.fallbacks)))
def test_slots_are_filled_by_distinct_reachable_nodes(unreachable: set[str]) -> None:
    slots = assign_slots(PREFERENCE_LIST, unreachable)
    assert [slot.primary for slot in slots] == list(PREFERENCE_LIST.primaries)
    nodes = [slot.node for slot in slots if slot.node is not None]
    assert len(nodes) == len(set(nodes)) == min(3, 6 - len(unreachable))
    assert unreachable.isdisjoint(nodes)
