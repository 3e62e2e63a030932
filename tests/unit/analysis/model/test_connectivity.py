"""One word per node, from facts and beliefs; and the way of a key."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.analysis.feeds.base import STALE_AFTER_MS, FeedKind, is_stale
from kvctl.analysis.model.connectivity import median_phis, node_conditions
from kvctl.analysis.model.observation import ProcessStatus
from kvctl.analysis.model.state import ClusterView, Condition
from kvctl.analysis.ring_walk import walk_key
from tests.unit.analysis.model.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    answered,
    beliefs,
    cluster_seen,
    cut_fault,
    silent,
    view_after,
)

LATER_MS = BEGAN_MS + 2000


@pytest.mark.parametrize(
    ("word", "condition"),
    [
        (ProcessStatus.PAUSED, Condition.PAUSED),
        (ProcessStatus.DEAD, Condition.DOWN),
        (ProcessStatus.STOPPED, Condition.DOWN),
        (ProcessStatus.RUNNING, Condition.SUSPECT),
    ],
)
def test_a_silent_node_is_what_its_process_shows(word: ProcessStatus, condition: Condition) -> None:
    assert {*node_conditions(view_after(cluster_seen())).values()} == {Condition.UNKNOWN}
    conditions = node_conditions(view_after(*all_up(), silent("n2", LATER_MS, word)))
    assert (conditions["n2"], conditions["n1"]) == (condition, Condition.UP)


def test_a_node_is_suspect_if_most_of_its_living_peers_doubt_it() -> None:
    doubting = ("n1", "n2", "n4")
    told = [answered(name, LATER_MS, members=beliefs(n3="down")) for name in doubting]
    dead = [silent(name, LATER_MS + 1000) for name in doubting]
    for seen, condition in (
        (told[:2], Condition.UP),
        (told, Condition.SUSPECT),
        ([*told, *dead], Condition.UP),  # what dead nodes believed counts no more
    ):
        assert node_conditions(view_after(*all_up(), *seen))["n3"] is condition


@pytest.mark.parametrize("is_injected", [True, False])
def test_a_node_that_is_cut_off_stands_out_and_the_others_are_up(is_injected: bool) -> None:
    links = [link for one in NAMES if one != "n2" for link in (("n2", one), (one, "n2"))]
    faults = [cut_fault(*links)] * is_injected
    sees = {name: beliefs(n2="down") for name in NAMES}
    sees["n2"] = beliefs(**{name: "down" for name in NAMES if name != "n2"})
    told = [answered(name, LATER_MS, members=sees[name], faults=faults) for name in NAMES]
    view = view_after(*all_up(), *told)
    ill = Condition.CUT if is_injected else Condition.SUSPECT
    assert node_conditions(view) == {**dict.fromkeys(NAMES, Condition.UP), "n2": ill}
    assert median_phis(view) == {**dict.fromkeys(NAMES, 0.2), "n2": 9.0}


def test_the_only_living_node_is_up_and_nobody_knows_its_phi() -> None:
    view = view_after(*all_up(), *(silent(name, LATER_MS) for name in NAMES[1:]))
    assert node_conditions(view)["n1"] is Condition.UP
    assert median_phis(view).keys() == {*NAMES[1:]}


def test_a_live_picture_grows_stale_and_a_replay_does_not() -> None:
    view = view_after(*all_up())
    late_ms = view.at_ms + STALE_AFTER_MS + 1
    assert is_stale(FeedKind.LIVE, view, late_ms)
    assert not is_stale(FeedKind.LIVE, view, late_ms - 1)
    assert not is_stale(FeedKind.REPLAY, view, late_ms)
    assert not is_stale(FeedKind.LIVE, ClusterView(), late_ms), "nothing was shown yet"


# ------------------------------------------------------------------ the way of a key


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
def test_a_key_walks_to_its_owners_and_past_those_that_are_down(mode: str) -> None:
    quorum = {"n": 3, "r": 2, "w": 2, "mode": mode}
    told = [cluster_seen(mode=mode), *(answered(one, LATER_MS, quorum=quorum) for one in NAMES)]
    walk = walk_key(view_after(*told), "user:1")
    assert walk is not None and walk_key(ClusterView(), "user:1") is None
    assert [slot.node for slot in walk.slots] == list(walk.primaries)
    assert sorted(walk.primaries + walk.fallbacks) == list(NAMES)
    away = walk.primaries[0]
    without = walk_key(view_after(*told, silent(away, LATER_MS + 1)), "user:1")
    assert without is not None and without.slots[0].primary == away
    assert without.slots[0].node == (walk.fallbacks[0] if mode == "sloppy" else None)


def test_a_stand_in_is_of_the_same_data_center() -> None:
    seen = cluster_seen()
    centers = {name: "b" if name in ("n4", "n5") else "a" for name in NAMES}
    nodes = tuple(replace(one, dc=centers[one.name]) for one in seen.nodes)
    up = [replace(seen, nodes=nodes), *all_up()[1:]]
    for key in map(str, range(20)):
        walk = walk_key(view_after(*up), key)
        assert walk is not None
        away = walk.primaries[0]
        without = walk_key(view_after(*up, silent(away, LATER_MS)), key)
        assert without is not None
        [slot] = [one for one in without.slots if one.primary == away]
        assert slot.node is None or centers[slot.node] == centers[away]
