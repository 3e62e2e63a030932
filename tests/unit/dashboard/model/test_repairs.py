"""Tests for the list of repairs, and the duration of a recovery."""

from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import DivergenceReport, Observation, PairDifference
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.merkle.merkle_diff import TreeComparison
from kvctl.dashboard.model.repairs import (
    as_observed,
    as_of_comparison,
    current_repairs,
    list_repairs,
    recovery_duration_ms,
)
from kvctl_node.protocol.admin_messages import ComparisonRow, ComparisonsAnswer
from kvctl_node.protocol.status import StreamingStatus
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    cut_fault,
    event,
    no_response,
    node_response,
    view_after,
)
from tests.unit.cluster.membership.scripted_cluster import answer as membership_answer

NOW_MS = BEGAN_MS + 60_000
RUNNING = {"state": "repairing", "finished": False}


def exchange(pair: str, started_ms: int, keys: int, **fields: Any) -> ComparisonRow:
    """Return an exchange, by default a finished one that an operator started and that took 2 s."""
    a, b = pair.split()
    defaults = {"state": "repaired", "trigger": "command", "elapsed_ms": 2000}
    counts = {"keys_differing": keys, "keys_repaired": keys}
    return ComparisonRow(a=a, b=b, started_ms=BEGAN_MS + started_ms, **defaults | counts | fields)


def view_with(*exchanges: ComparisonRow, then: tuple[Observation, ...] = ()) -> ClusterView:
    responses = (
        node_response(name, NOW_MS, repair=[row for row in exchanges if row.a == name])
        for name in {row.a for row in exchanges}
    )
    return view_after(*all_up(), *responses, *then)


def test_active_repairs_come_first_and_then_the_newest() -> None:
    finished = (
        exchange("n1 n2", 1000, 1, trigger="background"),
        exchange("n2 n3", 9000, 2, trigger="background"),
        exchange("n3 n4", 5000, 4, read_only=True),
    )
    assert [repair.done for repair in current_repairs(view_with(*finished))] == [2]
    view = view_with(*finished, exchange("n4 n5", 0, 8, **RUNNING))
    assert [repair.done for repair in list_repairs(view)] == [8, 2, 4, 1]
    assert [repair.done for repair in current_repairs(view)] == [8]


def test_the_exchanges_of_the_latest_command_are_one_repair() -> None:
    finished = (exchange("n1 n2", 3999, 1), exchange("n2 n3", 4000, 2), exchange("n3 n4", 5000, 4))
    assert [repair.done for repair in list_repairs(view_with(*finished))] == [6]
    running = (exchange("n4 n5", 0, 8, **RUNNING), exchange("n5 n1", 4500, 16, **RUNNING))
    assert [repair.done for repair in list_repairs(view_with(*finished, *running))] == [31]


def test_an_exchange_is_interrupted_if_its_initiator_stops_responding() -> None:
    view = view_with(then=(no_response("n1", NOW_MS),))
    for initiator in ("n1", "removed"):
        observed = as_observed(view, exchange(f"{initiator} n2", 0, 1, **RUNNING))
        assert (observed.state, observed.finished) == ("interrupted", True)
        assert initiator in observed.reason
    for unaffected in (exchange("n1 n2", 0, 1), exchange("n2 n1", 0, 1, **RUNNING)):
        assert as_observed(view, unaffected) == unaffected


def test_a_recovery_lasts_as_long_as_its_longest_repair_or_its_hint_deliveries() -> None:
    exchanges = (
        exchange("n1 n2", 9000, 1, trigger="background", elapsed_ms=2500),
        exchange("n2 n3", 0, 1, trigger="background", elapsed_ms=5000),
        exchange("n3 n4", 9000, 0, elapsed_ms=7000),
        exchange("n4 n5", 9000, 1, read_only=True, elapsed_ms=8000),
        exchange("n5 n1", 9000, 1, trigger="background", state="interrupted", elapsed_ms=9000),
    )
    since_ms = BEGAN_MS + 5000
    assert recovery_duration_ms(view_with(*exchanges), since_ms) == 2500
    deliveries = tuple(
        event("n1", seq, "hint_delivered", at_ms=since_ms + at_ms)
        for seq, at_ms in enumerate((0, 100, 3100), 1)
    )
    other = event("n1", 4, "hint_stored", at_ms=since_ms + 9000)
    assert recovery_duration_ms(view_with(*exchanges, then=(*deliveries, other)), since_ms) == 4000


@pytest.mark.parametrize(
    "observation",
    [
        no_response("n5", NOW_MS),
        node_response("n5", NOW_MS, faults=[cut_fault(("n5", "n1"))]),
        node_response("n5", NOW_MS, hints=[{"target": "n1", "count": 1}]),
        node_response("n5", NOW_MS, repair=[exchange("n5 n4", 0, 1, **RUNNING)]),
        replace(node_response("n5", NOW_MS), changes=membership_answer(pending=True)),
    ],
    ids=["outage", "fault", "hints", "repair", "rebalance"],
)
def test_a_recovery_has_no_duration_until_it_has_ended(observation: Observation) -> None:
    view = view_with(exchange("n1 n2", 0, 1, trigger="background"), then=(observation,))
    assert recovery_duration_ms(view, BEGAN_MS) is None


@pytest.mark.parametrize(("slow_motion", "rebuilding"), [(None, ""), (True, ""), (False, "wiped")])
def test_a_comparison_updates_the_streaming_of_a_node_that_reports_it(
    slow_motion: bool | None, rebuilding: str
) -> None:
    before, after = StreamingStatus(keys_done=1), StreamingStatus(keys_done=2)
    response = node_response(
        "n1", NOW_MS, slow_motion=slow_motion, streaming=before, unproven_partitions=7
    )
    changes = replace(membership_answer(), streaming=before)
    view = view_with(then=(replace(response, changes=changes),))
    progress = {"n1": ComparisonsAnswer(rebuilding=rebuilding, streaming=after)}
    node = as_of_comparison(view, TreeComparison((), {}, progress=progress)).nodes["n1"]
    expected = before if slow_motion is None else after
    assert node.snapshot.streaming == node.answer.changes.streaming == expected
    assert node.snapshot.unproven_partitions == (0 if slow_motion else 7)


def test_a_comparison_updates_the_repairs_and_differences_of_the_nodes_that_respond() -> None:
    pairs = (PairDifference(("n1", "n2"), (1,)), PairDifference(("n1", "n3"), (2,)))
    view = view_with(then=(no_response("n4", NOW_MS), DivergenceReport(NOW_MS, (), pairs)))
    progress = {
        name: ComparisonsAnswer(pairs=(exchange(f"{name} n2", 0, keys),))
        for keys, name in enumerate(("removed", "n4", "n1"), 1)
    }
    roots_match = {("n1", "n2"): True, ("n1", "n3"): False}
    updated = as_of_comparison(view, TreeComparison((), roots_match, progress=progress))
    assert [repair.done for repair in list_repairs(updated)] == [3]
    assert updated.divergence.pairs == pairs[1:]
    assert as_of_comparison(view, TreeComparison((), roots_match)) == view
