"""Deriving node conditions from process status and liveness views, and routing keys."""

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
    observers = ("n1", "n2", "n4")
    responses = [answered(name, LATER_MS, members=beliefs(n3="down")) for name in observers]
    dead = [silent(name, LATER_MS + 1000) for name in observers]
    for observations, condition in (
        (responses[:2], Condition.UP),
        (responses, Condition.SUSPECT),
        ([*responses, *dead], Condition.UP),  # dead nodes' liveness views are ignored
    ):
        assert node_conditions(view_after(*all_up(), *observations))["n3"] is condition


@pytest.mark.parametrize("is_injected", [True, False])
def test_a_node_that_is_cut_off_stands_out_and_the_others_are_up(is_injected: bool) -> None:
    links = [link for peer in NAMES if peer != "n2" for link in (("n2", peer), (peer, "n2"))]
    faults = [cut_fault(*links)] * is_injected
    liveness = {name: beliefs(n2="down") for name in NAMES}
    liveness["n2"] = beliefs(**{name: "down" for name in NAMES if name != "n2"})
    responses = [answered(name, LATER_MS, members=liveness[name], faults=faults) for name in NAMES]
    view = view_after(*all_up(), *responses)
    expected = Condition.CUT if is_injected else Condition.SUSPECT
    assert node_conditions(view) == {**dict.fromkeys(NAMES, Condition.UP), "n2": expected}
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


# ------------------------------------------------------------------ key routing


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
def test_a_key_walks_to_its_owners_and_past_those_that_are_down(mode: str) -> None:
    quorum = {"n": 3, "r": 2, "w": 2, "mode": mode}
    observations = [
        cluster_seen(mode=mode),
        *(answered(name, LATER_MS, quorum=quorum) for name in NAMES),
    ]
    walk = walk_key(view_after(*observations), "user:1")
    assert walk is not None and walk_key(ClusterView(), "user:1") is None
    assert [slot.node for slot in walk.slots] == list(walk.primaries)
    assert sorted(walk.primaries + walk.fallbacks) == list(NAMES)
    down_node = walk.primaries[0]
    degraded_walk = walk_key(view_after(*observations, silent(down_node, LATER_MS + 1)), "user:1")
    assert degraded_walk is not None and degraded_walk.slots[0].primary == down_node
    assert degraded_walk.slots[0].node == (walk.fallbacks[0] if mode == "sloppy" else None)


def test_a_stand_in_is_of_the_same_data_center() -> None:
    cluster = cluster_seen()
    dcs = {name: "b" if name in ("n4", "n5") else "a" for name in NAMES}
    nodes = tuple(replace(entry, dc=dcs[entry.name]) for entry in cluster.nodes)
    up = [replace(cluster, nodes=nodes), *all_up()[1:]]
    for key in map(str, range(20)):
        walk = walk_key(view_after(*up), key)
        assert walk is not None
        down_node = walk.primaries[0]
        degraded_walk = walk_key(view_after(*up, silent(down_node, LATER_MS)), key)
        assert degraded_walk is not None
        [slot] = [entry for entry in degraded_walk.slots if entry.primary == down_node]
        assert slot.node is None or dcs[slot.node] == dcs[down_node]
