"""Tests of the load samples, and of the rows that their failures get."""

import pytest

from kvctl.analysis.cluster_view.client_runs import RUNS_MAX, extend_runs
from kvctl.analysis.cluster_view.snapshot import STALL_MS, LoadSample
from kvctl.analysis.timeline.failure_periods import Span, merge_reports
from kvctl.analysis.timeline.timeline_rows import client_rows
from kvctl.engine.event_parsing import UnknownEvent
from kvctl.processes.client_load import ClientLoad
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS
from tests.unit.analysis.timeline.incidents import History, to_ms
from tests.unit.dashboard.scripted_load import HEALTHY, IDLE, SERVING, SETUP, ScriptedLoad


@pytest.mark.parametrize(("counts", "is_estimate"), [(IDLE, False), (SERVING, True)])
def test_only_a_busy_estimate_makes_a_total_inexact(
    counts: RequestCounts, is_estimate: bool
) -> None:
    samples = [LoadSample(0, 1000, SERVING), LoadSample(0, 1000, counts, is_estimate=True)]
    assert LoadSample.total(Span(0, 1000), samples).is_estimate == is_estimate


def test_a_stall_begins_at_its_threshold() -> None:
    assert LoadSample(0, 1000, IDLE, oldest_waiting_ms=STALL_MS).is_stalled
    assert not LoadSample(0, 1000, IDLE, oldest_waiting_ms=STALL_MS - 1).is_stalled


def test_a_cleanup_excludes_only_its_own_samples() -> None:
    load = ScriptedLoad().clients(a=HEALTHY).run(3, n1=SERVING)
    view = load.clients(a=SETUP).run(2, n1=SERVING).context().view
    kept = view.without_setup(view.nodes["n1"].load)
    assert [sample.at_ms for sample in kept] == [to_ms(1), to_ms(2), to_ms(3)]


def test_a_finished_preload_excludes_none_of_the_workload() -> None:
    load = ScriptedLoad().clients(a=SETUP).run(2, n1=SERVING)
    view = load.clients(a=HEALTHY).run(2, n1=SERVING).context().view
    kept = view.without_setup(view.nodes["n1"].load)
    assert [sample.at_ms for sample in kept] == [to_ms(3), to_ms(4)]


def test_the_run_that_reported_longest_ago_is_forgotten_first() -> None:
    runs = {}
    for age in range(RUNS_MAX + 1):
        runs = extend_runs(runs, ClientLoad(BEGAN_MS - age, 1000, f"run{age}", "bench"))
    assert set(runs) == {f"run{age}" for age in range(RUNS_MAX)}


def test_a_waiting_request_does_not_backdate_failures_while_others_succeed() -> None:
    row = {**HEALTHY, "rejected": 1, "oldest_waiting_ms": 5000}
    view = ScriptedLoad().run(9, n1=SERVING).clients(a=row).run(1, n1=SERVING).context().view
    assert [
        Span(row.at_ms, row.until_ms) for row in client_rows(view.client_runs.values(), view.at_ms)
    ] == [Span(to_ms(9), to_ms(10))]


def test_a_malformed_report_is_not_merged() -> None:
    history = History()
    history.events.append(UnknownEvent("requests_failed", {"count": 3}))
    history.fail("n1", 1, 2, rejected=5)
    malformed, valid = history.events
    assert merge_reports(malformed, valid) is None
    assert merge_reports(valid, malformed) is None


def test_a_stall_that_ends_in_failures_is_dated_from_when_it_began() -> None:
    load = ScriptedLoad().run(9, n1=SERVING).clients(a={"oldest_waiting_ms": 1400}).run(1, n1=IDLE)
    view = load.clients(a={"unknown": 1}).run(1, n1=IDLE).context().view
    assert [
        Span(row.at_ms, row.until_ms) for row in client_rows(view.client_runs.values(), view.at_ms)
    ] == [Span(to_ms(9) - 400, to_ms(11))]
