"""Tests for the sentence that says what is wrong with a cluster."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ClusterObservation, ProcessStatus
from kvctl.analysis.cluster_view.verdict import verdict
from kvctl.engine.problems import ProblemKind
from kvctl.health.availability import ring_availability
from kvctl.health.request_model import AVAILABLE, UNAVAILABLE, RangeHealth
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    cut_fault,
    liveness_view,
    no_response,
    node_response,
    view_after,
)


def test_the_short_verdict_keeps_the_words_of_a_warning() -> None:
    problem = ProblemKind.NO_PROXY("n1")
    view = replace(view_after(*all_up()), reported_warnings=(problem,))
    texts = verdict(view, {"": (AVAILABLE,)}).texts
    assert set(texts) == {f"n1: {problem.summary}"}


def test_the_verdict_and_the_ring_account_for_allow_stale() -> None:
    view = view_after(
        *(
            replace(item, allow_stale=True) if isinstance(item, ClusterObservation) else item
            for item in all_up()
        )
    )
    model = view.assessment.preview(without=("n1", "n2")).model
    ranges = ring_availability(model)
    assert min(item.health for item in ranges) is RangeHealth.DEGRADED
    texts = verdict(view, {"": ranges}).texts
    assert all("may be stale" in text for text in texts)


def test_a_late_link_is_named() -> None:
    late = {"n2": {"reachable": True, "pace": "too late", "round_trip_ms": 3020}}
    view = view_after(*all_up(), node_response("n1", BEGAN_MS + 2000, peers=late))
    severity, texts = verdict(view, {"": (AVAILABLE,)})
    assert (severity, texts[-1]) == ("notice", "n1<>n2 is late (3s); requests may fail")


def test_a_dead_node_is_a_failure_although_all_keys_are_available() -> None:
    view = view_after(*all_up(), no_response("n2", BEGAN_MS + 2000))
    assert verdict(view, {"": (AVAILABLE,)}).severity == "failure"


@pytest.mark.parametrize(
    ("observers", "expected"),
    [(("n1", "n3", "n4"), "n2 is late (3s)"), (("n1",), "n2 is not responding")],
)
def test_a_node_that_misses_polls_is_late_if_most_peers_get_its_responses(
    observers: tuple[str, ...], expected: str
) -> None:
    peers = {
        "n2": {"reachable": True, "pace": "too late", "round_trip_ms": 3000},
        "n5": {"reachable": True, "pace": "prompt"},
    }
    at_ms = BEGAN_MS + 2000
    view = view_after(
        *all_up(),
        *(node_response(name, at_ms, peers=peers) for name in observers),
        no_response("n2", at_ms, ProcessStatus.RUNNING),
    )
    texts = verdict(view, {"": (AVAILABLE,)}).texts
    assert set(texts) == {f"{expected}; requests may fail"}


def test_the_shortest_verdict_tells_a_total_outage_from_a_partial_one() -> None:
    view = view_after(*all_up())
    total = verdict(view, {"": (UNAVAILABLE, UNAVAILABLE)})
    partial = verdict(view, {"": (UNAVAILABLE, AVAILABLE)})
    assert total.severity == partial.severity == "failure"
    assert total.texts[-1] == "all keys are unavailable"
    assert partial.texts[-1] == "some keys are unavailable"


def test_a_rebuilding_node_is_only_a_notice() -> None:
    view = view_after(*all_up(), node_response("n2", BEGAN_MS + 2000, state="rebuilding"))
    severity, texts = verdict(view, {"": (AVAILABLE,)})
    assert (severity, texts[0]) == ("notice", "n2 is rebuilding; all keys are available")


def test_several_late_links_are_counted() -> None:
    late = {"reachable": True, "pace": "late", "round_trip_ms": 1000}
    view = view_after(
        *all_up(), node_response("n1", BEGAN_MS + 2000, peers={"n2": late, "n3": late})
    )
    assert verdict(view, {"": (AVAILABLE,)}).texts[0].startswith("2 links")


def test_a_fault_is_counted_unless_a_partition_accounts_for_it() -> None:
    fault = cut_fault(("n1", "n2"))
    view = view_after(*all_up(), node_response("n1", BEGAN_MS + 2000, faults=[fault]))
    whole = verdict(view, {"": (AVAILABLE,)})
    split = verdict(view, {"A": (AVAILABLE,), "B": (AVAILABLE,)})
    assert whole.texts[0].startswith("n1 cannot reach n2, 1 active fault")
    assert not any("active fault" in text for text in split.texts)


def test_a_one_way_cut_is_named_without_its_fault() -> None:
    def waiting_for(peer: str, heard_ms: int) -> dict[str, object]:
        return {peer: {"reachable": False, "unanswered_ms": 3000, "heard_ms": heard_ms}}

    one_end = (*all_up(), node_response("n1", BEGAN_MS + 2000, peers=waiting_for("n2", 100)))
    assert not view_after(*one_end).assessment.links.severed, "n2 may have just resumed"
    view = view_after(*one_end, node_response("n2", BEGAN_MS + 2000, peers=waiting_for("n1", 3500)))
    assert view.assessment.links.severed == {("n1", "n2")}
    texts = verdict(view, {"": (AVAILABLE,)}).texts
    assert texts[0] == "n1 cannot reach n2; all keys are available"


def test_a_paused_node_is_not_merely_late() -> None:
    peers = {
        "n2": {"reachable": True, "pace": "too late", "round_trip_ms": 3000},
        "n5": {"reachable": True, "pace": "prompt"},
    }
    view = view_after(
        *all_up(),
        *(node_response(name, BEGAN_MS + 2000, peers=peers) for name in ("n1", "n3", "n4")),
        no_response("n2", BEGAN_MS + 2000, ProcessStatus.PAUSED),
    )
    severity, texts = verdict(view, {"": (AVAILABLE,)})
    assert (severity, texts[0]) == ("failure", "n2 is paused; all keys are available")


def test_no_availability_is_claimed_between_a_crash_and_the_poll_that_finds_it() -> None:
    members = liveness_view(n2="suspect")
    peers = (node_response(name, BEGAN_MS + 2000, members=members) for name in ("n1", "n3", "n4"))
    view = view_after(*all_up(), *peers)
    assert verdict(view, {"": (AVAILABLE,)}).texts[0] == "n2 is suspect; requests may fail"
    assert "at most 50% of keys" in verdict(view, {"": (AVAILABLE, UNAVAILABLE)}).texts[0]


def test_a_cut_that_explains_a_suspicion_leaves_the_prediction_exact() -> None:
    members, peers = liveness_view(n2="suspect"), ("n1", "n3", "n4")
    faults = [cut_fault(*(("n2", name) for name in peers))]
    polls = (node_response(name, BEGAN_MS + 2000, members=members, faults=faults) for name in peers)
    text = verdict(view_after(*all_up(), *polls), {"": (AVAILABLE,)}).texts[0]
    assert text.startswith("n2 is suspect") and text.endswith("all keys are available")
