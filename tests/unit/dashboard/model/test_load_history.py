"""Tests for load history, derived from node counters and sampled operations."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.analysis.cluster_view.snapshot import ClusterView, LoadSample
from kvctl.dashboard.model.throughput_history import (
    LoadSummary,
    bucket_load,
    percentile,
    summarize_recent_load,
)
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    no_response,
    node_response,
    view_after,
)

AT_MS = BEGAN_MS + 1000  # time of every node's first response


def load_response(after_ms: int, count: int, *took_ms: float, outcome: str = "ok") -> NodeResponse:
    """Return a response from n1 with `count` total operations and the given sampled latencies."""
    operations: list[dict[str, Any]] = [
        {"at_ms": AT_MS, "op": "put", "key": "k", "took_ms": latency_ms, "outcome": outcome}
        for latency_ms in took_ms
    ]
    return replace(node_response("n1", AT_MS + after_ms, operations=operations), answered=count)


def load_samples(view: ClusterView) -> list[tuple[float, int]]:
    return [(sample.operations_per_s, sample.failed) for sample in view.nodes["n1"].load]


def test_rate_is_derived_from_the_counter_delta() -> None:
    view = view_after(
        *all_up(), load_response(1000, 50), load_response(3000, 90, 2.0, outcome="unavailable")
    )
    assert load_samples(view) == [(50.0, 0), (20.0, 1)]


def test_counter_reset_after_restart_is_handled() -> None:
    view = view_after(*all_up(), load_response(1000, 500), load_response(2000, 30))
    assert load_samples(view)[-1] == (30.0, 0)


def test_operations_during_a_polling_gap_are_not_counted_as_a_burst() -> None:
    observations = [
        load_response(1000, 500),
        no_response("n1", AT_MS + 2000),
        load_response(60_000, 900),
        load_response(61_000, 910),
    ]
    assert load_samples(view_after(*all_up(), *observations)) == [(500.0, 0), (10.0, 0)]


def test_unresponsive_node_marks_other_nodes_samples_as_disturbed() -> None:
    view = view_after(
        *all_up(), load_response(1000, 1), no_response("n2", AT_MS + 1500), load_response(2000, 2)
    )
    assert [sample.is_disturbed for sample in view.nodes["n1"].load] == [False, True]


def test_buckets_combine_nodes_and_leave_gaps_without_samples() -> None:
    first_node = [
        LoadSample(2000, 10.0, (1.0,)),
        LoadSample(3000, 20.0, (9.0,)),
        LoadSample(6000, 7.0),
    ]
    second_node = [LoadSample(2500, 5.0, (2.0,), 0, True), LoadSample(8000, 99.0)]
    steps = bucket_load([first_node, second_node], 8000, 4)
    assert [step.rate is None for step in steps] == [True, False, True, False]
    assert steps[1] == (20.0, 9.0, True), "the mean of a node, the sum of all"
    assert steps[3].rate == 7.0, "the step that is not over is left out"


def test_recent_load_covers_the_last_ten_seconds() -> None:
    samples = [LoadSample(1000, 900.0, (500.0,), 3), LoadSample(14_000, 10.0, (1.0, 3.0), 1)]
    assert summarize_recent_load([samples], 15_000) == LoadSummary(10.0, 3.0, 3.0, 1)
    assert summarize_recent_load([[]], 15_000) == LoadSummary(0.0, None, None, 0)


def test_a_bucket_keeps_a_latency_below_a_millisecond() -> None:
    (bucket,) = bucket_load([[LoadSample(1000, 1.0, (0.25,))]], 2000, 1)
    assert bucket.slowest_ms == 0.25


def test_the_p99_of_recent_load_is_not_the_maximum() -> None:
    summary = summarize_recent_load([[LoadSample(1000, 1.0, tuple(range(200)))]], 2000)
    assert (summary.p50_ms, summary.p99_ms) == (100, 198)


@pytest.mark.parametrize(("share", "expected"), [(0.0, 1), (0.5, 51), (0.99, 100)])
def test_a_percentile_is_one_of_the_values(share: float, expected: int) -> None:
    assert percentile(range(1, 101), share) == expected
