"""Tests for which samples and events make up an incident."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.client_runs import RUNS_MAX, extend_runs
from kvctl.analysis.cluster_view.snapshot import STALL_MS, LoadSample
from kvctl.analysis.timeline.failure_periods import Span, merge_reports
from kvctl.analysis.timeline.incidents import (
    BLACKOUT_MS_MIN,
    SLOW_FACTOR,
    SLOW_MS_MIN,
    VERY_SLOW_MS,
    blackouts,
    client_failures,
    client_link_cuts,
    client_slowdowns,
    failed_attempts,
    node_slowdowns,
)
from kvctl.processes.client_load import ClientLoad
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    node_response,
    put_observation,
    view_after,
)
from tests.unit.analysis.timeline.incidents import History, to_ms
from tests.unit.dashboard.scripted_load import (
    HEALTHY,
    IDLE,
    NAMES,
    SERVING,
    SETUP,
    ScriptedLoad,
    served,
)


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
        incident.span for incident in client_failures(view.client_runs.values(), view.at_ms)
    ] == [Span(to_ms(9), to_ms(10))]


@pytest.mark.parametrize(("first", "cuts"), [(0, 1), (3, 0)])
def test_a_reset_cuts_a_client_link_only_if_it_hits_every_message(first: int, cuts: int) -> None:
    fault = LinkFault(id="f1", kind="link", links=(("n1", "client"),), reset=True, first=first)
    view = view_after(*all_up(), node_response("n1", to_ms(2), faults=[fault]))
    assert len(client_link_cuts(view)) == cuts


@pytest.mark.parametrize(("outcome", "failed"), [("ok", []), ("unavailable", [300])])
def test_an_older_node_has_an_incident_only_if_attempts_failed(
    outcome: str, failed: list[int]
) -> None:
    at_ms = BEGAN_MS + 2000
    sampled = (replace(put_observation("k", at_ms), outcome=outcome),)
    response = replace(node_response("n1", at_ms), operations=sampled, answered=300)
    incidents = failed_attempts(view_after(*all_up(), response), at_ms)
    assert [incident.failed for incident in incidents] == failed


def test_a_logged_blackout_ends_when_the_operator_starts_a_node() -> None:
    load = ScriptedLoad().run(1, n1=IDLE).event("n1", "member_alive", member="n2")
    load.operator("killed", *NAMES).run(4).operator("wiped", "n1").run(5)
    view = load.operator("started", "n1").reopened().run(5, n1=IDLE).context().view
    assert [incident.span for incident in blackouts(view)] == [Span(to_ms(1), to_ms(10))]


def test_a_crash_of_every_node_is_a_blackout_without_any_action() -> None:
    view = ScriptedLoad().run(1, n1=IDLE).run(5).context().view
    assert [incident.span.ended_ms for incident in blackouts(view)] == [to_ms(6)]


def test_a_malformed_report_is_not_merged() -> None:
    history = History()
    history.add("n1", 1, "requests_failed", count=3)
    history.fail("n1", 1, 2, rejected=5)
    malformed, valid = history.events
    assert merge_reports(malformed, valid) is None
    assert merge_reports(valid, malformed) is None


def test_a_stall_that_ends_in_failures_is_dated_from_when_it_began() -> None:
    load = ScriptedLoad().run(9, n1=SERVING).clients(a={"oldest_waiting_ms": 1400}).run(1, n1=IDLE)
    view = load.clients(a={"unknown": 1}).run(1, n1=IDLE).context().view
    assert [
        incident.span for incident in client_failures(view.client_runs.values(), view.at_ms)
    ] == [Span(to_ms(9) - 400, to_ms(11))]


@pytest.mark.parametrize(
    ("usual_ms", "p99_ms", "seconds", "is_slow"),
    [
        (3, SLOW_MS_MIN, 3, True),
        (3, SLOW_MS_MIN - 1, 3, False),
        (3, SLOW_MS_MIN, 2, False),
        (20, 20 * SLOW_FACTOR, 3, True),
        (20, 20 * SLOW_FACTOR - 1, 3, False),
        (100, VERY_SLOW_MS, 1, True),
    ],
)
def test_a_slowdown_depends_on_the_usual_latency_and_on_how_long_it_lasts(
    usual_ms: int, p99_ms: int, seconds: int, is_slow: bool
) -> None:
    load = ScriptedLoad().clients(a={**HEALTHY, "p99_ms": usual_ms}).run(3, n1=SERVING)
    view = load.clients(a={**HEALTHY, "p99_ms": p99_ms}).run(seconds, n1=SERVING).context().view
    expected = [Span(to_ms(3), to_ms(3 + seconds))] if is_slow else []
    assert [incident.span for incident in client_slowdowns(view, BEGAN_MS, view.at_ms)] == expected
    assert client_slowdowns(view, to_ms(3 + seconds), view.at_ms) == []


@pytest.mark.parametrize(
    ("took_ms", "seconds", "peaks_ms"), [(120, 2, []), (120, 3, [100]), (20_000, 1, [10_000])]
)
def test_a_nodes_slowdown_must_last_or_be_severe_and_peaks_at_its_buckets_lower_bound(
    took_ms: int, seconds: int, peaks_ms: list[int]
) -> None:
    view = ScriptedLoad().run(3, n1=SERVING).run(seconds, n1=served(100, took_ms)).context().view
    assert [
        incident.peak_p99_ms for incident in node_slowdowns(view, BEGAN_MS, view.at_ms)
    ] == peaks_ms


def test_logged_and_estimated_failures_are_listed_in_time_order() -> None:
    sampled = (replace(put_observation("k", to_ms(2)), outcome="unavailable"),)
    response = replace(node_response("n1", to_ms(2)), operations=sampled, answered=300)
    history = History()
    history.fail("n2", 10, 11, rejected=5)
    incidents = failed_attempts(view_after(*all_up(), response, *history.events), to_ms(20))
    assert [incident.failed for incident in incidents] == [300, 5]


@pytest.mark.parametrize(("seconds", "count"), [(1, 0), (BLACKOUT_MS_MIN // 1000, 1)])
def test_a_brief_blackout_counts_only_while_it_lasts(seconds: int, count: int) -> None:
    load = ScriptedLoad().run(1, n1=IDLE).run(seconds)
    assert len(blackouts(load.context().view)) == 1
    assert len(blackouts(load.run(1, n1=IDLE).context().view)) == count


def test_a_logged_blackout_lasts_from_the_last_pause_until_a_node_reports_its_stall() -> None:
    load = ScriptedLoad().run(1, n1=IDLE).operator("paused", *NAMES).run(4)
    load.operator("killed", "n2").run(5).event("n1", "was_stalled", stalled_ms=9000)
    view = load.reopened().run(5, n1=IDLE).context().view
    assert [incident.span for incident in blackouts(view)] == [Span(to_ms(1), to_ms(10))]


def test_a_logged_blackout_without_a_logged_end_is_over_if_a_node_responds() -> None:
    load = ScriptedLoad().run(1, n1=IDLE).operator("killed", *NAMES).run(5, n1=IDLE)
    assert blackouts(load.context().view) == []


def test_a_slow_client_link_is_not_cut() -> None:
    fault = LinkFault(id="f1", kind="link", links=(("n1", "client"),), delay_ms=100)
    assert not client_link_cuts(
        view_after(*all_up(), node_response("n1", to_ms(2), faults=[fault]))
    )


@pytest.mark.parametrize(("slow", "count"), [(1, 0), (2, 1)])
def test_a_nodes_p99_ignores_the_slowest_percent(slow: int, count: int) -> None:
    counts = RequestCounts.total((served(100 - slow), served(slow, 2000)))
    view = ScriptedLoad().run(3, n1=SERVING).run(1, n1=counts).context().view
    assert len(node_slowdowns(view, BEGAN_MS, view.at_ms)) == count
