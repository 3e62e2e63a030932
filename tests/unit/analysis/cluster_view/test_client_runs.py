"""Tests for the history of a load generator's run."""

from collections.abc import Iterable
from functools import reduce
from typing import Any

import pytest

from kvctl.analysis.cluster_view.client_runs import extend_runs
from kvctl.analysis.cluster_view.snapshot import LOAD_MAX, ClientRun, ClusterView, LoadSample
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.processes.client_load import SILENCE_MS, ClientLoad
from kvctl_node.protocol.request_counts import RequestCounts


def row(at_s: int, *, is_workload: bool = True, **fields: Any) -> ClientLoad:
    """Return the report on the second before `at_s`."""
    return ClientLoad(1000 * at_s, 1000, "a", "bench", is_workload, **fields)


def run_after(rows: Iterable[ClientLoad]) -> ClientRun:
    return reduce(extend_runs, rows, {})["a"]


def test_a_repeated_or_outdated_row_is_not_counted() -> None:
    run = run_after([row(1, ok=5), row(2, ok=7), row(2, ok=7), row(1, ok=5)])
    assert [(sample.counts.ok, sample.oldest_waiting_ms) for sample in run.samples] == [
        (5, 0),
        (7, 0),
    ]


@pytest.mark.parametrize(
    ("is_last", "elapsed_ms", "is_running", "is_silent"),
    [
        (False, SILENCE_MS, True, False),
        (False, SILENCE_MS + 1, False, True),
        (True, 0, False, False),
        (True, SILENCE_MS + 1, False, False),
    ],
)
def test_a_run_that_ends_differs_from_one_that_stops_reporting(
    is_last: bool, elapsed_ms: int, is_running: bool, is_silent: bool
) -> None:
    run, now_ms = run_after([row(1, is_last=is_last)]), 1000 + elapsed_ms
    assert (run.is_running(now_ms), run.is_silent(now_ms)) == (is_running, is_silent)


def test_the_preload_and_the_cleanup_are_separate_phases() -> None:
    run = run_after(row(at_s, is_workload=at_s in (3, 4)) for at_s in range(1, 7))
    assert run.setup == (Span(0, 2000), Span(4000, 6000))


@pytest.mark.parametrize(("is_last", "kept_s"), [(False, [1, 6, 7]), (True, [1, 3, 4, 5, 6, 7])])
def test_an_unfinished_setup_also_excludes_the_samples_that_the_run_has_yet_to_report_on(
    is_last: bool, kept_s: list[int]
) -> None:
    view = ClusterView(client_runs={"a": run_after([row(2, is_workload=False, is_last=is_last)])})
    samples = [LoadSample(1000 * s, 1000 * (s + 1), RequestCounts(ok=1)) for s in range(7)]
    assert [sample.at_ms // 1000 for sample in view.without_setup(samples)] == kept_s


def test_an_old_stall_is_still_a_stall_after_its_samples_are_merged() -> None:
    run = run_after(row(at_s, oldest_waiting_ms=1000 * at_s) for at_s in range(1, LOAD_MAX + 2))
    assert len(run.samples) == LOAD_MAX
    assert run.samples[0].span == Span(0, 2000)
    assert run.samples[0].is_stalled


def test_samples_are_dropped_rather_than_merged_across_gaps() -> None:
    times_s = range(1, 2 * (LOAD_MAX + 1), 2)
    run = run_after(row(at_s, ok=1) for at_s in times_s)
    assert [sample.span for sample in run.samples] == [
        Span(1000 * (at_s - 1), 1000 * at_s) for at_s in times_s[1:]
    ]
