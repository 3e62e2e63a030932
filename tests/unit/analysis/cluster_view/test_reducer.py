"""Tests for reducing observations into a cluster view."""

from typing import Any

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.analysis.cluster_view.observation import Observation, OperationObservation, ProcessStatus
from kvctl.analysis.cluster_view.reducer import reduce
from kvctl.analysis.cluster_view.snapshot import EVENTS_MAX, STATE_CHANGES_MAX, Rates
from kvctl.analysis.timeline.failure_periods import Span
from kvctl_node.config import QuorumConfig
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    all_up,
    cluster_observation,
    cut_fault,
    event,
    no_response,
    node_response,
    put_observation,
    view_after,
)

LATER_MS = BEGAN_MS + 2000


def observations() -> st.SearchStrategy[Observation]:
    nodes, times = st.sampled_from(NAMES), st.integers(BEGAN_MS, BEGAN_MS + 10_000)
    hints = st.lists(st.builds(lambda n: {"target": "n3", "count": n}, st.integers(0, 9)))
    return st.one_of(
        st.builds(node_response, nodes, times, keys=st.integers(0, 9), hints=hints),
        st.builds(no_response, nodes, times, st.sampled_from(ProcessStatus)),
        st.builds(lambda *args: event(*args, "x"), nodes, st.integers(1, 6)),
        st.builds(put_observation, st.sampled_from("abc"), times),
    )


@given(st.lists(observations(), max_size=20))
def test_reduce_is_pure_and_idempotent(
    told: list[Observation],
) -> None:
    view = view_after(cluster_observation())
    for observation in told:
        before = repr(msgspec.structs.astuple(view))
        after = reduce(view, observation)
        assert repr(msgspec.structs.astuple(view)) == before, "views never change"
        assert reduce(after, observation) is after
        view = after


def test_stale_observations_are_ignored() -> None:
    view = view_after(*all_up(), node_response("n1", LATER_MS), event("n1", 4, "x"))
    late = (
        node_response("n1", LATER_MS - 1, keys=1),
        no_response("n1", LATER_MS - 1),
        event("n1", 3, "y"),
    )
    old_generation = event("n1", 9, "an earlier life", generation=0)
    for observation in (*late, old_generation, node_response("n9", LATER_MS)):
        assert reduce(view, observation) is view


def test_drained_hint_queue_stays_visible_for_a_minute() -> None:
    samples = [(1, 50, 0), (2, 100, 0), (3, 80, 20), (4, 0, 0)]
    view, states = view_after(cluster_observation()), []
    for second, count, delivered in samples:
        hints = [{"target": "n3", "count": count, "delivered": delivered}]
        view = reduce(view, node_response("n4", BEGAN_MS + second * 1000, hints=hints))
        queue = view.hints["n4", "n3"]
        states.append((queue.latest.count, queue.drained_per_s, queue.eta_s, queue.peak[1].count))
    assert states == [(50, 0, None, 50), (100, 0, None, 100), (80, 20, 4, 100), (0, 0, None, 100)]
    assert view.hints_total == 0
    assert reduce(view, node_response("n4", BEGAN_MS + 63_000)).hints == view.hints
    assert reduce(view, node_response("n4", BEGAN_MS + 65_000)).hints == {}


def test_quorum_is_updated_from_the_first_node_that_reports_it() -> None:
    reported = {"n": 3, "r": 1, "w": 3, "mode": "strict"}
    view = view_after(*all_up(), node_response("n1", LATER_MS, quorum=reported))
    assert view.quorum == QuorumConfig(**reported)


# ------------------------------------------------------------------ events


def test_the_timeline_is_bounded() -> None:
    view = view_after(*all_up())
    for seq in range(1, EVENTS_MAX + 50):
        view = reduce(view, event("n1", seq, "x"))
    assert 0.9 * EVENTS_MAX <= len(view.events) <= EVENTS_MAX
    assert view.events[-1].seq == EVENTS_MAX + 49


# ------------------------------------------------------------------ metrics


@pytest.mark.parametrize(
    ("later", "rates"),
    [
        ({"cpu_s": 1.5, "turns": 300}, Rates(0.25, 100.0)),
        ({"cpu_s": 0.2, "turns": 10, "generation": 2}, Rates()),
        ({"cpu_s": 0.2, "turns": 9500, "generation": 2}, Rates()),
    ],
    ids=["goes on", "restarted", "restarted and busy"],
)
def test_rates_are_computed_from_consecutive_responses(later: dict[str, Any], rates: Rates) -> None:
    earlier = [node_response("n1", BEGAN_MS + 1000, cpu_s=1.0, turns=100)]
    view = view_after(
        cluster_observation(), *earlier, node_response("n1", BEGAN_MS + 3000, **later)
    )
    assert view.nodes["n1"].rates == rates


def test_fault_hits_and_links_are_merged_across_nodes() -> None:
    view = view_after(
        *all_up(),
        node_response("n1", LATER_MS, faults=[cut_fault(("n1", "n2"), hits=3)]),
        node_response("n2", LATER_MS, faults=[cut_fault(("n1", "n2"), ("n2", "n1"), hits=4)]),
    )
    fault = view.faults["f1"]
    assert (fault.hits, {*fault.links}) == (7, {("n1", "n2"), ("n2", "n1")})
    healed = [node_response(name, LATER_MS + 1) for name in ("n1", "n2")]
    assert reduce(reduce(view, healed[0]), healed[1]).faults == {}


def test_operations_are_sorted_by_time_and_deduplicated() -> None:
    reported = {"at_ms": BEGAN_MS + 5, "op": "get", "key": "k", "asked": ["n1", "n2"]}
    view = view_after(
        cluster_observation(),
        put_observation("k", BEGAN_MS + 9),
        OperationObservation(BEGAN_MS + 9, "put", "k", "n1", ("n1", "n2")),  # client's report
        node_response("n1", LATER_MS, operations=[reported]),
        node_response("n1", LATER_MS + 1, operations=[reported]),
    )
    assert [(operation.op, operation.coordinator) for operation in view.operations] == [
        ("get", "n1"),
        ("put", "n1"),
    ]


def test_conflict_count_uses_only_responding_nodes() -> None:
    """A dead node's count is stale, and the other two replicas still hold its keys."""
    conflicts = {"n1": {"n1 n2 n3": 5, "n1 n4 n5": 9}, "n2": {"n1 n2 n3": 3}, "n4": {"n1 n4 n5": 2}}
    responses = [
        node_response(name, LATER_MS, conflicts_of=groups) for name, groups in conflicts.items()
    ]
    assert view_after(cluster_observation(), *responses).conflicts == 14
    assert (
        view_after(cluster_observation(), *responses, no_response("n1", LATER_MS + 1000)).conflicts
        == 5
    )


def test_new_cluster_with_the_same_name_resets_the_view() -> None:
    view = view_after(cluster_observation(cluster_id="a"), put_observation("k", 1))
    assert reduce(view, cluster_observation(cluster_id="a", w=3)).operations, "the same, changed"
    assert reduce(view, cluster_observation(cluster_id="b")) == view_after(
        cluster_observation(cluster_id="b")
    )


def test_only_the_latest_state_changes_are_kept() -> None:
    view = view_after(cluster_observation(("n1",), n=1, r=1, w=1), node_response("n1", BEGAN_MS))
    outages = [Span(LATER_MS + 10 * i, LATER_MS + 10 * i + 5) for i in range(STATE_CHANGES_MAX + 3)]
    for began_ms, ended_ms in outages:
        view = reduce(reduce(view, no_response("n1", began_ms)), node_response("n1", ended_ms))
    times_ms = [at_ms for outage in outages for at_ms in outage]
    assert [change.at_ms for change in view.state_changes] == times_ms[-STATE_CHANGES_MAX:]


def test_a_blackout_begins_only_when_every_node_has_been_polled() -> None:
    view = view_after(cluster_observation(), *(no_response(name, BEGAN_MS) for name in NAMES[1:]))
    assert not view.is_blacked_out
    view = reduce(view, no_response("n1", LATER_MS))
    assert view.is_blacked_out
