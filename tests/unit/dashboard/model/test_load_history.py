"""Tests for the load history, which is derived from the nodes' counters."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.dashboard.feeds.recorder import FeedRecorder
from kvctl.dashboard.feeds.replay import read_recording
from kvctl.dashboard.model.throughput_history import (
    Histories,
    LoadBucket,
    Window,
    bucket_load,
    recent_load,
    total_load,
)
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    node_response,
    put_observation,
    view_after,
)
from tests.unit.dashboard.scripted_load import (
    HEALTHY,
    IDLE,
    REJECTING,
    SERVING,
    ScriptedLoad,
    outage,
    served,
)


def buckets(load: ScriptedLoad, seconds: int, count: int = 0) -> list[LoadBucket]:
    histories = [node.load for node in load.context().view.nodes.values()]
    return bucket_load(histories, Window(load.now_ms, 1000 * seconds), count or seconds)


def charted(load: ScriptedLoad) -> tuple[Histories, Window]:
    context = load.context()
    return [node.load for node in context.view.nodes.values()], context.load_window


def test_an_outage_has_no_successes_and_no_latency() -> None:
    found = buckets(outage(), 30)
    assert [bucket.ok for bucket in found] == [300] * 15 + [0] * 10 + [300] * 5
    assert [bucket.failed for bucket in found] == [0] * 15 + [300] * 10 + [0] * 5
    assert all((bucket.p99_ms is None) == (bucket.ok == 0) for bucket in found)


@pytest.mark.parametrize("count", [7, 55, 113])
def test_a_steady_rate_is_flat_at_any_width(count: int) -> None:
    found = buckets(ScriptedLoad().run(41, n1=SERVING, n2=SERVING), 30, count)
    assert [bucket.ok for bucket in found] == pytest.approx([200] * count)


def test_a_window_can_end_at_any_millisecond() -> None:
    load, count = ScriptedLoad().run(41, n1=SERVING), 113
    histories = [node.load for node in load.context().view.nodes.values()]
    # These times span a whole bucket, whose boundaries fall between two milliseconds.
    for end_ms in range(load.now_ms - 300, load.now_ms):
        found = bucket_load(histories, Window(end_ms, 30_000), count)
        assert [bucket.ok for bucket in found] == pytest.approx([100] * count)


@pytest.mark.parametrize("state", [ProcessStatus.DEAD, ProcessStatus.PAUSED])
def test_a_time_without_responses_is_a_gap_and_idleness_is_zero(state: ProcessStatus) -> None:
    load = ScriptedLoad().run(1, n1=SERVING).run(2, n1=state).run(1, n1=served(500)).run(2, n1=IDLE)
    assert [bucket.ok for bucket in buckets(load, 6)] == [100, None, None, 500, 0, 0]


def test_the_counts_of_a_slow_node_are_spread_over_the_polls_that_it_missed() -> None:
    load = ScriptedLoad().run(2, n1=ProcessStatus.RUNNING).run(1, n1=REJECTING)
    assert [bucket.failed for bucket in buckets(load, 3)] == pytest.approx([100] * 3)


def test_the_rate_does_not_dip_while_a_poll_is_in_flight() -> None:
    load = outage()
    del load.observations[-1]
    assert recent_load(*charted(load)).ok == pytest.approx(300)


def test_percentiles_combine_the_histograms_of_the_nodes() -> None:
    load = ScriptedLoad().run(3, n1=served(90, 2), n2=served(10, 100), n3=REJECTING)
    found = recent_load(*charted(load))
    assert 1.5 < found.p50_ms <= 2 and 70 < found.p99_ms <= 100


def test_failures_stay_in_the_window_for_five_minutes() -> None:
    load = ScriptedLoad().run(10, n1=REJECTING).run(285, n1=SERVING)
    assert total_load(*charted(load)).failed == 3000
    assert total_load(*charted(load.run(15, n1=SERVING))).failed == 0
    assert load.context().load_window.span_ms == 120_000


@pytest.mark.parametrize(
    ("sampled", "expected"),
    [
        (["ok", "not found"], (300, 0, 0)),
        (["ok", "unavailable", "indeterminate"], (298, 1, 1)),
        (["unavailable", "overloaded"], (0, 300, 0)),
        (["indeterminate"], (0, 0, 300)),
    ],
)
def test_an_older_node_is_estimated(sampled: list[str], expected: tuple[int, int, int]) -> None:
    at_ms = BEGAN_MS + 2000
    rows = tuple(replace(put_observation("k", at_ms), outcome=outcome) for outcome in sampled)
    view = view_after(*all_up(), replace(node_response("n1", at_ms), operations=rows, answered=300))
    histories, window = [view.nodes["n1"].load], Window(at_ms, 30_000)
    recent, total = recent_load(histories, window), total_load(histories, window)
    assert total.is_estimate
    assert (recent.ok, total.counts.rejected, total.counts.unknown) == expected
    assert recent.p99_ms == (pytest.approx(3, abs=0.1) if recent.ok else None)


def test_a_crash_is_marked_but_not_attributed_to_the_operator() -> None:
    marks = outage().run(1, n2=IDLE, n3=IDLE).context().incident_marks
    assert [mark.label for mark in marks] == ["kill n2", "kill n3", "start n2,n3", "n1 exited"]


def test_a_recording_keeps_the_counts_of_the_nodes_and_the_clients(tmp_path: Path) -> None:
    load, path = outage().clients(a=HEALTHY).run(2, n1=SERVING), tmp_path / "outage.jsonl"
    with FeedRecorder(path, cluster="demo", began_ms=BEGAN_MS) as recorder:
        for observation in load.observations:
            recorder.record(observation)
    with path.open("a") as file:  # Release 0.17.0 recorded the errors of the traffic this way.
        file.write('{"type":"traffic_errors","at_ms":1,"duration_ms":800,"failed":2,"unknown":1}\n')
    replayed = read_recording(path).view_at(load.now_ms)
    assert replayed.nodes == load.context().view.nodes
    assert [sample.counts.ok for sample in replayed.client_runs["a"].samples] == [100, 100]


def test_the_failure_rates_of_the_nodes_add_up() -> None:
    load = ScriptedLoad().run(3, n1=REJECTING, n2=RequestCounts(rejected=20, unknown=5))
    assert recent_load(*charted(load)).failures == pytest.approx({"rejected": 320, "unknown": 5})


def test_successes_without_a_histogram_have_no_latency() -> None:
    found = recent_load(*charted(ScriptedLoad().run(3, n1=RequestCounts(ok=5))))
    assert (found.ok, found.p50_ms, found.p99_ms) == (pytest.approx(5), None, None)


def test_the_window_covers_requests_that_only_the_clients_reported() -> None:
    load = ScriptedLoad().clients(a=HEALTHY).run(50, n1=IDLE, n2=IDLE, n3=IDLE)
    assert load.context().load_window.span_ms == 60_000


def test_frequent_polls_do_not_take_the_chart_from_a_run_that_is_late_to_report() -> None:
    load = ScriptedLoad().clients(a=HEALTHY).run(5, n1=SERVING).clients()
    for _ in range(8):
        load.now_ms -= 750
        load.run(1, n1=SERVING)
    assert len(load.context().charted_runs) == 1


def test_the_window_reaches_back_to_a_fault_that_cost_nothing() -> None:
    load = ScriptedLoad().run(1, n1=IDLE, n2=IDLE, n3=IDLE).operator("killed", "n3")
    assert load.run(50, n1=IDLE, n2=IDLE).context().load_window.span_ms == 60_000


def test_the_window_starts_at_the_traffic_and_not_at_older_faults() -> None:
    load = outage().run(100, n1=IDLE, n2=IDLE, n3=IDLE).clients(T=HEALTHY)
    assert load.run(8, n1=SERVING, n2=IDLE, n3=IDLE).context().load_window.span_ms == 10_000
    assert load.run(35, n1=SERVING, n2=IDLE, n3=IDLE).context().load_window.span_ms == 45_000


@pytest.mark.parametrize(("pause_s", "span_ms"), [(30, 60_000), (31, 10_000)])
def test_runs_in_quick_succession_share_the_window(pause_s: int, span_ms: int) -> None:
    load = ScriptedLoad().clients(a=HEALTHY).run(10, n1=SERVING).clients().run(pause_s, n1=IDLE)
    assert load.clients(b=HEALTHY).run(10, n1=SERVING).context().load_window.span_ms == span_ms
