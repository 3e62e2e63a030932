"""Load history, derived from node counters and sampled operations."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from kvctl.analysis.load_history import LoadSummary, bucket_load, percentile, summarize_recent_load
from kvctl.analysis.model.observation import NodeResponse
from kvctl.analysis.model.state import ClusterView, LoadSample
from tests.unit.analysis.model.scripted_cluster import (
    BEGAN_MS,
    all_up,
    answered,
    silent,
    view_after,
)

AT_MS = BEGAN_MS + 1000  # time of every node's first response


def worked(after_ms: int, count: int, *took_ms: float, outcome: str = "ok") -> NodeResponse:
    """Return a response from n1 with `count` total operations and the given sampled latencies."""
    operations: list[dict[str, Any]] = [
        {"at_ms": AT_MS, "op": "put", "key": "k", "took_ms": latency_ms, "outcome": outcome}
        for latency_ms in took_ms
    ]
    return replace(answered("n1", AT_MS + after_ms, operations=operations), answered=count)


def load_of(view: ClusterView) -> list[tuple[float, int]]:
    return [(sample.operations_per_s, sample.failed) for sample in view.nodes["n1"].load]


def test_the_rate_is_what_a_node_counted_more_than_before() -> None:
    view = view_after(*all_up(), worked(1000, 50), worked(3000, 90, 2.0, outcome="unavailable"))
    assert load_of(view) == [(50.0, 0), (20.0, 1)]


def test_the_count_of_a_restarted_node_begins_anew() -> None:
    view = view_after(*all_up(), worked(1000, 500), worked(2000, 30))
    assert load_of(view)[-1] == (30.0, 0)


def test_what_was_done_while_a_node_was_silent_is_not_counted_as_one_burst() -> None:
    observations = [
        worked(1000, 500),
        silent("n1", AT_MS + 2000),
        worked(60_000, 900),
        worked(61_000, 910),
    ]
    assert load_of(view_after(*all_up(), *observations)) == [(500.0, 0), (10.0, 0)]


def test_a_silent_node_disturbs_the_history_of_the_others() -> None:
    view = view_after(*all_up(), worked(1000, 1), silent("n2", AT_MS + 1500), worked(2000, 2))
    assert [sample.is_disturbed for sample in view.nodes["n1"].load] == [False, True]


def test_steps_join_nodes_and_leave_gaps_where_nobody_answered() -> None:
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


def test_recent_figures_are_of_the_last_ten_seconds() -> None:
    samples = [LoadSample(1000, 900.0, (500.0,), 3), LoadSample(14_000, 10.0, (1.0, 3.0), 1)]
    assert summarize_recent_load([samples], 15_000) == LoadSummary(10.0, 3.0, 3.0, 1)
    assert summarize_recent_load([[]], 15_000) == LoadSummary(0.0, None, None, 0)


@pytest.mark.parametrize(("share", "expected"), [(0.0, 1), (0.5, 51), (0.99, 100)])
def test_a_percentile_is_one_of_the_values(share: float, expected: int) -> None:
    assert percentile(range(1, 101), share) == expected
