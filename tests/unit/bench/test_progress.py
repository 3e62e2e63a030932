"""Tests for a benchmark's intervals and its longest time without a write, on a manual clock."""

from itertools import pairwise
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl.bench.interval_table import format_interval
from kvctl.bench.meter import Meter
from kvctl.bench.progress import Phase, Snapshot, intervals, merge_snapshots, reporting_intervals
from kvctl.bench.schedule import Schedule
from kvctl.bench.write_times import WriteTimes, longest_gap_ms
from kvctl.errors import OutputError
from kvctl.schemas.reports import BenchInterval
from kvctl_node.errors import IndeterminateError, OverloadedError, StoreError


def rows_of(outcomes: dict[float, float | StoreError | str]) -> list[BenchInterval]:
    """Measure from time 0 to 3. At each given time, a request ends with a latency or a problem."""
    now_s = -1.0
    meter = Meter(lambda: now_s)
    meter.start(warm_up_s=1, seconds=3)

    def wait(seconds: float) -> bool:
        nonlocal now_s
        wakes_s = now_s + seconds
        while outcomes and min(outcomes) <= wakes_s:
            now_s = min(outcomes)
            if isinstance(outcome := outcomes.pop(now_s), float):
                meter.count_success(Mock(started_at=now_s - outcome, finished_at=now_s), True)
            else:
                meter.count_failure(Mock(finished_at=now_s), outcome, is_write=True)
        if not outcomes:
            meter.finish()
        now_s = wakes_s
        return False

    return list(intervals(meter, 1, wait))


def test_each_row_has_only_the_requests_that_completed_in_its_interval() -> None:
    warm_up = {-0.6: 0.3, -0.5: OverloadedError("full")}
    failures = {2.1: OverloadedError("full"), 2.2: IndeterminateError("late"), 2.3: "stale"}
    rows = rows_of(warm_up | {0.5: 0.2, 0.6: 0.1} | failures | {3.01: 0.05})
    assert [(row.elapsed_s, row.ops, row.errors) for row in rows] == [
        (1, 2, 0),
        (2, 0, 0),
        (3.01, 1, 3),
    ]
    assert (rows[2].rejected, rows[2].indeterminate, rows[2].wrong) == (1, 1, 1)
    assert [row.max_ms for row in rows] == [pytest.approx(200, 0.01), None, pytest.approx(50, 0.01)]


def test_rows_continue_during_a_stall_across_the_end() -> None:
    rows = rows_of({4.5: 4.0})
    assert [row.elapsed_s for row in rows] == pytest.approx([1, 2, 3, 4, 4.5], abs=0.1)
    assert [row.ops for row in rows] == [0, 0, 0, 0, 1]


@pytest.mark.parametrize("other", Phase)
def test_several_clients_are_measuring_only_while_all_of_them_are(other: Phase) -> None:
    phase = merge_snapshots([Snapshot(Phase.MEASURING), Snapshot(other)]).phase
    assert phase is (Phase.DRAINING if other is Phase.ENDED else other)


def test_the_backlogs_of_several_clients_add_up_however_long_they_are() -> None:
    snapshots = []
    for seconds in (2, 500):
        meter = Meter(iter((0.0, seconds)).__next__)
        meter.start(warm_up_s=0, seconds=1000)
        meter.schedule = Schedule(1_000_000, 0, lambda: 1000, phase=0.5)
        snapshots.append(meter.snapshot())
    row = merge_snapshots(snapshots).since(Snapshot())
    assert (row.waiting, row.oldest_waiting_ms) == (502_000_000, pytest.approx(500_000, 0.01))


@pytest.mark.parametrize(("age_s", "lines"), [(0.01, 1), (0.7, 1), (0.8, 1), (3, 2)])
def test_a_row_mentions_waiting_requests_only_if_its_latencies_hide_them(
    age_s: float, lines: int
) -> None:
    meter = Meter(iter((0.0, 10.0)).__next__)
    meter.start(warm_up_s=0, seconds=60)
    meter.count_success(Mock(started_at=1, finished_at=1.8), is_write=False)
    meter.sent[b"key"] = 10 - age_s
    assert len(format_interval(meter.snapshot().since(Snapshot())).splitlines()) == lines


def test_a_row_counts_the_stale_responses_of_its_interval_from_all_clients() -> None:
    meter = Meter(lambda: 0.0)
    meter.start(warm_up_s=0, seconds=60)
    for _ in range(3):
        meter.count_success(Mock(started_at=1, finished_at=2), is_write=False, is_stale=True)
    row = merge_snapshots([meter.snapshot(), Snapshot(stale=4)]).since(Snapshot(stale=2))
    assert row.stale == 5
    assert "5 stale responses" in format_interval(row)


def test_a_row_without_latencies_reports_the_request_that_has_not_failed_yet() -> None:
    meter = Meter(iter((0.0, 10.0)).__next__)
    meter.start(warm_up_s=0, seconds=60)
    meter.sent = {b"failed": 1, b"waiting": 8}
    meter.count_failure(Mock(key=b"failed", finished_at=9), OverloadedError("full"), is_write=True)
    row = format_interval(meter.snapshot().since(Snapshot()))
    assert row.endswith("1 request still waiting, the oldest for 2s")


@pytest.mark.parametrize("outcome", ["waiting", "success", "failure"])
def test_the_measurement_has_the_request_that_is_due_at_its_start_but_no_earlier_one(
    outcome: str,
) -> None:
    meter = Meter(iter((0.0, 3.5)).__next__)
    meter.start(warm_up_s=1, seconds=60)
    meter.schedule = Schedule(1, meter.from_s, lambda: meter.until_s, phase=0)
    meter.scheduled = {b"warm-up": 0.0, b"first": 1.0}
    meter.count_failure(
        Mock(key=b"warm-up", finished_at=0.5), OverloadedError("full"), is_write=True
    )
    if outcome == "success":
        meter.count_success(Mock(key=b"first", finished_at=1.0), is_write=False)
    elif outcome == "failure":
        meter.count_failure(
            Mock(key=b"first", finished_at=1.0), OverloadedError("full"), is_write=True
        )
    row = meter.snapshot().since(Snapshot())
    expected = {"waiting": (3, 0, 0), "success": (2, 1, 0), "failure": (2, 0, 1)}
    assert (row.waiting, row.ops, row.errors) == expected[outcome]
    assert row.oldest_waiting_ms == pytest.approx(2500 if outcome == "waiting" else 1500, 0.01)


@pytest.mark.parametrize(
    ("finished_s", "ops", "latencies"), [(0.9, 0, 0), (1.0, 1, 1), (3.0, 1, 1), (3.1, 0, 1)]
)
def test_without_a_rate_the_throughput_includes_both_ends_of_the_measurement(
    finished_s: float, ops: int, latencies: int
) -> None:
    meter = Meter(lambda: 0.0)
    meter.start(warm_up_s=1, seconds=2)
    meter.count_success(Mock(started_at=0.5, finished_at=finished_s), is_write=False)
    meter.finish()
    assert (meter.measured.ops, sum(meter.measured.histogram.values())) == (ops, latencies)


@pytest.mark.parametrize(("due", "size"), [(10_003, 1), (12_500, 3)])
def test_a_backlog_is_split_into_the_smallest_groups_that_are_few_enough(
    due: int, size: int
) -> None:
    groups = list(Schedule(1, 0, lambda: 1e9, phase=0.5).backlog(10_000, due))
    assert (groups[0], sum(count for _, count in groups)) == ((10_000.5, size), due - 10_000)


def test_a_row_that_cannot_be_printed_fails_the_run() -> None:
    bench = Mock(snapshot=lambda: Snapshot(Phase.ENDED, elapsed_s=1))
    report = Mock(side_effect=OutputError("the disk is full"))
    with pytest.raises(OutputError), reporting_intervals(bench, 1, report):
        pass


@given(st.lists(st.lists(st.integers(1005, 1120)), min_size=1, max_size=3))
def test_the_longest_gap_is_one_in_which_no_client_wrote(times_ms: list[list[int]]) -> None:
    clients = [WriteTimes(1000 + number) for number in range(len(times_ms))]
    for client, times in zip(clients, times_ms, strict=True):
        for time_ms in times:
            client.record((time_ms + 0.5) / 1000)
    writes = sorted(time_ms for times in times_ms for time_ms in times)
    gaps = [later - earlier - 1 for earlier, later in pairwise([999, *writes, 1100])]
    assert longest_gap_ms(clients, 0.1) == max(gaps)
