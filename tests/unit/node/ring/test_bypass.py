"""The bypass rule as pure functions, for a key whose primaries are a, b and c."""

from __future__ import annotations

import pytest

from kvctl_node.ring.bypass import SlowNodes, assign_prompt_slots, find_avoided, find_awaited
from kvctl_node.ring.preference_list import PreferenceList

PREFERENCE = PreferenceList(tuple("abc"), tuple("xyz"))


def slow_nodes(stragglers="", catching_up="", late="", too_late=""):
    too_late = {*too_late, *stragglers}
    return SlowNodes({*late} | too_late, too_late, {*stragglers}, {*catching_up, *stragglers})


@pytest.mark.parametrize(
    ("unreachable", "slow", "planned", "avoided"),
    [
        pytest.param("", slow_nodes("a"), "xbc", "a", id="straggler"),
        pytest.param("", slow_nodes(too_late="a"), "abc", "", id="only too late"),
        pytest.param("", slow_nodes("ab", late="x"), "yzc", "ab", id="late fallback"),
        pytest.param("", slow_nodes("ab", late="xy"), "zbc", "a", id="one spare fallback"),
        pytest.param("", slow_nodes("abc"), "abc", "", id="no other primary"),
        pytest.param("", slow_nodes("ab", catching_up="c"), "abc", "", id="no current primary"),
        pytest.param("c", slow_nodes("ab"), "abx", "", id="no reachable primary"),
        pytest.param("c", slow_nodes("x"), "aby", "x", id="straggler as a fallback"),
        pytest.param("cx", slow_nodes("a"), "zby", "a", id="unreachable primary first"),
    ],
)
def test_slots_avoid_stragglers(unreachable, slow, planned, avoided):
    slots = assign_prompt_slots(PREFERENCE, {*unreachable}, slow)
    assert [slot.node for slot in slots] == [*planned]
    assert find_avoided(PREFERENCE, {*unreachable}, planned) == [*avoided]


@pytest.mark.parametrize(
    ("coordinator", "slow", "is_bypassing", "awaited"),
    [
        pytest.param("b", slow_nodes("a"), True, "bc", id="bypass"),
        pytest.param("b", slow_nodes("a", too_late="c"), True, "bc", id="bypass and a slow link"),
        pytest.param("b", slow_nodes(catching_up="a"), False, "", id="current coordinator"),
        pytest.param("a", slow_nodes(catching_up="a"), False, "abc", id="catching up"),
        pytest.param("x", slow_nodes(catching_up="a"), False, "abc", id="fallback coordinator"),
        pytest.param("x", slow_nodes(catching_up="xy"), False, "", id="all primaries current"),
        pytest.param("a", slow_nodes("", "a", too_late="c"), False, "ab", id="b is current"),
        pytest.param("a", slow_nodes("", "ab", too_late="c"), False, "abc", id="only c is current"),
    ],
)
def test_request_waits_until_a_current_primary_has_replied(
    coordinator, slow, is_bypassing, awaited
):
    assert find_awaited(coordinator, "abc", slow, is_bypassing=is_bypassing) == (*awaited,)
