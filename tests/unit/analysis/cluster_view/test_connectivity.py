"""Tests for deriving node conditions from process status and liveness views, and routing keys."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.connectivity import median_phis
from kvctl.analysis.cluster_view.observation import NodeResponse, ProcessStatus
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.dashboard.feeds.base import STALE_AFTER_MS, FeedKind, is_stale
from kvctl.dashboard.model.ring_walk import walk_key
from kvctl.health.node_states import Condition
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    cluster_observation,
    cut_fault,
    liveness_view,
    no_response,
    node_response,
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
def test_unresponsive_node_condition_follows_its_process_status(
    word: ProcessStatus, condition: Condition
) -> None:
    assert {*view_after(cluster_observation()).assessment.conditions.values()} == {
        Condition.UNKNOWN
    }
    conditions = view_after(*all_up(), no_response("n2", LATER_MS, word)).assessment.conditions
    assert (conditions["n2"], conditions["n1"]) == (condition, Condition.UP)


@pytest.mark.parametrize("state", ["suspect", "down"])
def test_node_is_suspect_if_most_live_peers_mark_it_down(state: str) -> None:
    observers = ("n1", "n2", "n4")
    responses = [
        node_response(name, LATER_MS, members=liveness_view(n3=state)) for name in observers
    ]
    dead = [no_response(name, LATER_MS + 1000) for name in observers]
    for observations, condition in (
        (responses[:2], Condition.UP),
        (responses, Condition.SUSPECT),  # a node that responds is never down
        ([*responses, no_response("n3", LATER_MS, ProcessStatus.RUNNING)], Condition(state)),
        ([*responses, *dead], Condition.UP),  # dead nodes' liveness views are ignored
    ):
        assert view_after(*all_up(), *observations).assessment.conditions["n3"] is condition


@pytest.mark.parametrize("is_injected", [True, False])
def test_isolated_node_is_flagged_and_the_others_stay_up(is_injected: bool) -> None:
    links = [link for peer in NAMES if peer != "n2" for link in (("n2", peer), (peer, "n2"))]
    faults = [cut_fault(*links)] * is_injected
    liveness = {name: liveness_view(n2="down") for name in NAMES}
    liveness["n2"] = liveness_view(**{name: "down" for name in NAMES if name != "n2"})
    responses = [
        node_response(name, LATER_MS, members=liveness[name], faults=faults) for name in NAMES
    ]
    view = view_after(*all_up(), *responses)
    assert view.assessment.conditions == {**dict.fromkeys(NAMES, Condition.UP), "n2": Condition.CUT}
    assert median_phis(view) == {**dict.fromkeys(NAMES, 0.2), "n2": 9.0}


def test_reports_about_a_previous_process_do_not_isolate_a_restarted_node() -> None:
    reports = [node_response(name, LATER_MS, members=liveness_view(n3="down")) for name in NAMES]
    view = view_after(*all_up(), *reports, node_response("n3", LATER_MS + 1, generation=2))
    assert set(view.assessment.conditions.values()) == {Condition.UP}
    assert view.assessment.sides == (frozenset(NAMES),)


def reports_of_n3_down(at_ms: int) -> list[NodeResponse]:
    members = liveness_view(n3="down", age_ms=4000)
    return [node_response(name, at_ms, members=members) for name in NAMES if name != "n3"]


def test_a_node_whose_poll_has_not_timed_out_yet_is_not_partitioned() -> None:
    last_response = node_response("n3", LATER_MS)
    view = view_after(*all_up(), last_response, *reports_of_n3_down(LATER_MS + 3500))
    assert view.assessment.sides == (frozenset(NAMES),)


def test_a_node_that_responds_again_is_not_partitioned_while_its_peers_catch_up() -> None:
    view = view_after(
        *all_up(),
        no_response("n3", LATER_MS, ProcessStatus.RUNNING),
        node_response("n3", LATER_MS + 5000),
        *reports_of_n3_down(LATER_MS + 5300),
    )
    assert len(view.assessment.sides) == 1


def test_only_live_node_is_up_and_has_no_phi() -> None:
    view = view_after(*all_up(), *(no_response(name, LATER_MS) for name in NAMES[1:]))
    assert view.assessment.conditions["n1"] is Condition.UP
    assert median_phis(view).keys() == {*NAMES[1:]}


def test_live_view_goes_stale_but_replay_does_not() -> None:
    view = view_after(*all_up())
    late_ms = view.at_ms + STALE_AFTER_MS + 1
    assert is_stale(FeedKind.LIVE, view, late_ms)
    assert not is_stale(FeedKind.LIVE, view, late_ms - 1)
    assert not is_stale(FeedKind.REPLAY, view, late_ms)
    assert not is_stale(FeedKind.LIVE, ClusterView(), late_ms), "nothing was shown yet"


# ------------------------------------------------------------------ key routing


@pytest.mark.parametrize("mode", ["sloppy", "strict"])
def test_key_walk_skips_replicas_that_are_down(mode: str) -> None:
    quorum = {"n": 3, "r": 2, "w": 2, "mode": mode}
    observations = [
        cluster_observation(mode=mode),
        *(node_response(name, LATER_MS, quorum=quorum) for name in NAMES),
    ]
    walk = walk_key(view_after(*observations), "user:1")
    assert walk is not None and walk_key(ClusterView(), "user:1") is None
    assert [slot.node for slot in walk.slots] == list(walk.primaries)
    assert sorted(walk.primaries + walk.fallbacks) == list(NAMES)
    down_node = walk.primaries[0]
    degraded_walk = walk_key(
        view_after(*observations, no_response(down_node, LATER_MS + 1)), "user:1"
    )
    assert degraded_walk is not None and degraded_walk.slots[0].primary == down_node
    assert degraded_walk.slots[0].node == (walk.fallbacks[0] if mode == "sloppy" else None)


def test_fallback_node_is_in_the_same_data_center() -> None:
    cluster = cluster_observation()
    dcs = {name: "b" if name in ("n4", "n5") else "a" for name in NAMES}
    nodes = tuple(replace(entry, dc=dcs[entry.name]) for entry in cluster.nodes)
    up = [replace(cluster, nodes=nodes), *all_up()[1:]]
    for key in map(str, range(20)):
        walk = walk_key(view_after(*up), key)
        assert walk is not None
        down_node = walk.primaries[0]
        degraded_walk = walk_key(view_after(*up, no_response(down_node, LATER_MS)), key)
        assert degraded_walk is not None
        [slot] = [entry for entry in degraded_walk.slots if entry.primary == down_node]
        assert slot.node is None or dcs[slot.node] == dcs[down_node]
