"""The bypass rule as pure functions, for a key whose primaries are a, b and c."""

from __future__ import annotations

import pytest

from kvctl_node.membership.bypass import (
    assign_prompt_slots,
    can_bypass,
    find_avoided,
    find_awaited,
    is_straggler,
)
from kvctl_node.membership.pace import Pace
from kvctl_node.membership.slow_nodes import Slowness, SlowNodes
from kvctl_node.protocol.peer_messages import Lag
from kvctl_node.ring.preference_list import PreferenceList

PREFERENCE = PreferenceList(tuple("abc"), tuple("xyz"))
DC_BY_NODE = dict.fromkeys("aby", "east") | dict.fromkeys("cxz", "west")


def slow_nodes(stragglers="", catching_up="", late="", too_late=""):
    paces = dict.fromkeys(late, Pace.LATE) | dict.fromkeys(too_late + stragglers, Pace.TOO_LATE)
    lags = dict.fromkeys(catching_up, Lag.CATCHING_UP) | dict.fromkeys(stragglers, Lag.STRAGGLER)
    return SlowNodes(
        {
            node: Slowness(paces.get(node, Pace.PROMPT), lags.get(node, Lag.NONE))
            for node in (*paces, *lags)
        }
    )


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
        pytest.param("a", slow_nodes("", "a", late="c"), False, "ab", id="c is late"),
        pytest.param("a", slow_nodes("", "a", late="bc"), False, "abc", id="both are late"),
        pytest.param("a", slow_nodes("", "a", "b", too_late="c"), False, "ab", id="c is slower"),
    ],
)
def test_request_waits_until_a_current_primary_has_replied(
    coordinator, slow, is_bypassing, awaited
):
    assert find_awaited(coordinator, "abc", slow, is_bypassing=is_bypassing) == (*awaited,)


@pytest.mark.parametrize(
    ("unreachable", "slow", "planned", "avoided"),
    [
        pytest.param("", slow_nodes("a"), "ybc", "a", id="straggler"),
        pytest.param("", slow_nodes("c"), "abc", "", id="only primary of its data center"),
        pytest.param("a", slow_nodes(), "ybc", "", id="unreachable primary"),
        pytest.param("a", slow_nodes("z"), "ybc", "", id="unrelated straggler"),
    ],
)
def test_each_data_center_replaces_its_own_primaries(unreachable, slow, planned, avoided):
    slots = assign_prompt_slots(PREFERENCE, {*unreachable}, slow, DC_BY_NODE)
    assert [slot.node for slot in slots] == [*planned]
    assert find_avoided(PREFERENCE, {*unreachable}, planned, DC_BY_NODE) == [*avoided]


def test_straggler_that_still_seems_prompt_does_not_replace_another():
    slow = SlowNodes(slow_nodes("a").by_node | {"x": Slowness(lag=Lag.STRAGGLER)})
    assert [slot.node for slot in assign_prompt_slots(PREFERENCE, (), slow)] == [*"ybc"]


def test_straggler_is_awaited_if_its_data_center_has_no_current_primary():
    assert find_awaited("b", "abc", slow_nodes("ac"), DC_BY_NODE, is_bypassing=True) == ("b", "c")


def test_empty_slot_is_not_an_avoided_node():
    assert not find_avoided(PREFERENCE, {*"axyz"}, "bc")


@pytest.mark.parametrize(
    ("members", "w", "is_sloppy", "expected"),
    [(4, 2, True, True), (3, 2, True, False), (4, 1, True, False), (4, 2, False, False)],
)
def test_bypass_needs_a_sloppy_quorum_a_spare_node_and_w_above_one(members, w, is_sloppy, expected):
    assert can_bypass(members, 3, w, is_sloppy=is_sloppy) == expected


@pytest.mark.parametrize(
    ("too_late", "has_slow_disk", "is_outpaced", "expected"),
    [
        ("bc", False, True, True),
        ("b", False, True, False),
        ("", True, True, True),
        ("bc", True, False, False),
    ],
)
def test_straggler_is_slow_toward_everyone_while_others_are_not(
    too_late, has_slow_disk, is_outpaced, expected
):
    flags = {"has_slow_disk": has_slow_disk, "is_outpaced": is_outpaced}
    assert is_straggler({*"bc"}, {*too_late}, **flags) == expected
