"""Tests for how the tables of nodes show lateness."""

import pytest

from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.node_rows import gossip_table, state_text
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    cluster_observation,
    cut_fault,
    liveness_view,
    node_response,
    view_after,
)


def behind_slow_links(pace: str, state: str = "up") -> RenderContext:
    """Return a cluster in which a fault delays n2's links, and its peers measure this pace."""
    links = [link for peer in NAMES if peer != "n2" for link in (("n2", peer), (peer, "n2"))]
    fault = {**cut_fault(*links), "kind": "link", "drop": False, "delay_ms": 700}
    responses = []
    for name in NAMES:
        peers = {peer: {"reachable": True, "pace": "prompt"} for peer in NAMES if peer != name}
        if name != "n2":
            peers["n2"].update(pace=pace, round_trip_ms=1400)
        members = liveness_view(n2=state)
        if pace != "prompt":
            members["n2"].update(pace=pace, round_trip_ms=1400)
        responses.append(
            node_response(name, BEGAN_MS, peers=peers, members=members, faults=[fault])
        )
    return RenderContext(view_after(cluster_observation(), *responses), BEGAN_MS, FeedKind.LIVE)


def n1_about_n2(context: RenderContext, width: int) -> str:
    _, rows = gossip_table(context, width)
    return rows[0].cells[2].text


@pytest.mark.parametrize(("pace", "state"), [("late", "up late 1.4s"), ("prompt", "up slow")])
def test_a_measured_round_trip_replaces_the_name_of_the_fault(pace: str, state: str) -> None:
    context = behind_slow_links(pace)
    assert state_text(context, "n2").plain.endswith(state)
    assert state_text(context, "n1").plain.endswith("up")


def test_the_lag_in_an_old_recording_is_ignored() -> None:
    peers = {"n2": {"reachable": True, "pace": "prompt", "lag": "catching up"}}
    responses = [node_response("n1", BEGAN_MS, peers=peers), node_response("n2", BEGAN_MS)]
    context = RenderContext(view_after(cluster_observation(), *responses), BEGAN_MS, FeedKind.LIVE)
    assert state_text(context, "n2").plain == state_text(context, "n1").plain


def test_a_late_peer_has_as_much_of_its_round_trip_as_fits() -> None:
    context = behind_slow_links("late")
    assert [n1_about_n2(context, width) for width in (120, 60, 40)] == ["late 1.4s", "L 1.4s", "L"]


@pytest.mark.parametrize(("pace", "state"), [("prompt", "up"), ("late", "down")])
def test_a_peer_that_is_prompt_or_not_up_has_its_state_instead(pace: str, state: str) -> None:
    assert n1_about_n2(behind_slow_links(pace, state), 120).split()[0] == state
