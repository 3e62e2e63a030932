"""Tests for the rows that a benchmark publishes for the dashboard."""

import json
import time
from itertools import pairwise
from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.progress import Phase, Snapshot
from kvctl.bench.publisher import LoadPublisher
from kvctl.errors import KvctlError
from kvctl.processes import client_load
from kvctl.processes.client_load import SILENCE_MS, ClientLoad, parse_rows
from kvctl.processes.log_tail import read_lines


class Run:
    """A publisher without its thread, with a scripted clock and measurement."""

    def __init__(self, path: Path) -> None:
        self.path, self.now_ms, self.totals = path, 1, Snapshot()
        self.publisher = LoadPublisher(path, "bench", clock=lambda: self.now_ms)

    def tick(self, at_s: float, phase: Phase = Phase.MEASURING, **totals) -> None:
        self.now_ms, self.totals = round(1000 * at_s), Snapshot(phase, **totals)
        self.publisher.publish()

    @property
    def rows(self) -> list[ClientLoad]:
        return list(parse_rows(read_lines(self.path)))

    @property
    def figures(self) -> list[tuple[int, int, bool, int, int]]:
        return [
            (row.at_ms - row.duration_ms, row.at_ms, row.is_workload, row.ok, row.rejected)
            for row in self.rows
        ]


@pytest.fixture
def run(tmp_path: Path) -> Run:
    return Run(tmp_path / "client-load.jsonl")


def test_the_rows_tell_the_workload_from_the_preload_and_the_verification(run: Run) -> None:
    with run.publisher.following(lambda: run.totals):
        run.tick(1, Phase.STARTING)
        run.tick(2, elapsed_s=0.3, writes=30)
        run.tick(3, elapsed_s=1.3, writes=90, rejected=40)
        run.tick(4, Phase.ENDED, elapsed_s=1.8, writes=90, rejected=90)
        run.tick(5, Phase.ENDED, elapsed_s=1.8, writes=90, rejected=90)
    assert run.figures == [
        (0, 1000, False, 0, 0),
        (1000, 1700, False, 0, 0),
        (1700, 2000, True, 30, 0),
        (2000, 3000, True, 60, 40),
        (3000, 3500, True, 0, 50),
        (3500, 5000, False, 0, 0),
    ]


def test_a_row_has_each_figure_of_its_interval_under_the_name_in_recordings(run: Run) -> None:
    latencies, ages = LatencyHistogram(), LatencyHistogram()
    latencies.record(0.02)
    ages.record(0.7)
    counts = {"reads": 5, "rejected": 2, "indeterminate": 3, "wrong": 4}
    with run.publisher.following(lambda: run.totals):
        run.tick(1, elapsed_s=1, reads=1, rejected=1, indeterminate=1, wrong=1)
        run.tick(2, elapsed_s=2, histogram=latencies, waiting_ages=ages, **counts)
    row = json.loads(run.path.read_text().splitlines()[-1])
    expected = {
        "ok": 4,
        "rejected": 1,
        "unknown": 2,
        "wrong": 3,
        "p99_ms": 20,
        "oldest_waiting_ms": 700,
    }
    assert {name: row[name] for name in expected} == pytest.approx(expected, rel=0.05)


def test_a_row_tells_reads_from_writes(run: Run) -> None:
    with run.publisher.following(lambda: run.totals):
        run.tick(1, elapsed_s=1, reads=1, writes=1, rejected=2, failed_writes=1, stale=1)
        run.tick(2, elapsed_s=2, reads=9, writes=3, rejected=9, failed_writes=7, stale=4)
    row = json.loads(run.path.read_text().splitlines()[-1])
    assert (row["reads"], row["writes"], row["stale"]) == ([8, 1], [2, 6], 3)


def test_a_suspension_leaves_a_gap_and_loses_no_failure(run: Run) -> None:
    with run.publisher.following(lambda: run.totals):
        run.tick(1, elapsed_s=1, writes=100)
        run.tick(11, elapsed_s=11, writes=105, rejected=3)
        run.tick(12, elapsed_s=12, writes=205, rejected=4)
    assert run.figures == [(0, 1000, True, 100, 0), (11_000, 12_000, True, 100, 4)]


def test_a_row_that_is_late_but_not_overdue_covers_the_whole_wait(run: Run) -> None:
    with run.publisher.following(lambda: run.totals):
        run.tick(SILENCE_MS / 1000, elapsed_s=2, writes=100)
    start_ms = SILENCE_MS - 2000
    assert run.figures == [(0, start_ms, False, 0, 0), (start_ms, SILENCE_MS, True, 100, 0)]


def test_requests_that_complete_while_the_clock_stands_still_get_the_shortest_row(run: Run) -> None:
    with run.publisher.following(lambda: run.totals):
        run.tick(1, elapsed_s=1, writes=100)
        run.tick(1, elapsed_s=1.0004, writes=101)
    assert run.figures[1:] == [(1000, 1001, True, 1, 0)]


def test_the_rows_are_in_wall_clock_time(run: Run) -> None:
    with LoadPublisher(run.path, "bench"):
        pass
    assert run.rows[-1].at_ms == pytest.approx(1000 * time.time(), abs=60_000)


def test_a_measurement_that_ends_between_two_rows_is_published(tmp_path: Path) -> None:
    path = tmp_path / "log"
    totals = Snapshot(Phase.ENDED, elapsed_s=0.0001, reads=1, wrong=2)
    with LoadPublisher(path, "bench") as publisher, publisher.following(lambda: totals):
        pass
    rows = list(parse_rows(read_lines(path)))
    assert [(row.ok, row.wrong) for row in rows if row.is_workload] == [(1, 2)]
    assert rows[-1].is_last and all(a.at_ms == b.at_ms - b.duration_ms for a, b in pairwise(rows))


def test_a_row_has_the_latencies_and_every_failure_since_the_previous_one(run: Run) -> None:
    two_seconds, failures = LatencyHistogram(), {"indeterminate": 2, "wrong": 3}
    two_seconds.record(2)
    with run.publisher.following(lambda: run.totals):
        run.tick(10, elapsed_s=10, **failures)  # The process was suspended.
        run.tick(11, elapsed_s=11, histogram=two_seconds, waiting_ages=two_seconds, **failures)
    [row] = run.rows
    assert (row.unknown, row.wrong, run.publisher.problem) == (2, 3, "")
    assert row.p50_ms == row.p99_ms == row.oldest_waiting_ms == pytest.approx(2000, 0.01)


def test_the_end_of_a_measurement_is_published_once_even_after_a_suspension(run: Run) -> None:
    with run.publisher.following(lambda: run.totals):
        run.tick(1, elapsed_s=1, writes=100)
        run.now_ms, run.totals = 11_000, Snapshot(Phase.ENDED, elapsed_s=11, rejected=3, writes=100)
    run.tick(12, elapsed_s=12, writes=999)
    run.tick(12)
    assert run.figures[1:] == [(1000, 11_000, True, 0, 3), (11_000, 12_000, False, 0, 0)]
    assert len(run.path.read_bytes().splitlines()) == 3


def test_the_thread_ends_each_row_on_a_second_of_the_clock(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    def wait(seconds: float) -> bool:
        """Let the time pass, and report the end of the run after two rows."""
        if run.now_ms >= 2000:
            return True
        run.now_ms += round(1000 * seconds)
        return False

    monkeypatch.setattr(run.publisher, "_closing", Mock(wait=wait))
    run.now_ms = 250
    with run.publisher:
        pass
    ends = [(row.at_ms, row.is_last) for row in run.rows]
    assert ends == [(250, False), (1000, False), (2000, False), (2001, True)]


def test_the_files_are_bounded(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(client_load, "FILE_BYTES_MAX", 500)
    for second in range(1, 100):
        run.tick(second)
    assert sum(file.stat().st_size for file in run.path.parent.iterdir()) <= 3 * 500
    assert run.rows[-1].at_ms == 99_000


def test_a_failure_to_write_is_noted_and_later_rows_are_written(run: Run) -> None:
    run.path.mkdir()
    run.tick(1)
    run.path.rmdir()
    run.tick(2)
    assert "cannot write" in run.publisher.problem and run.figures == [(1000, 2000, False, 0, 0)]


def test_an_unresponsive_worker_does_not_fail_the_run(run: Run) -> None:
    def time_out() -> Snapshot:
        raise KvctlError("the benchmark does not respond")

    with run.publisher.following(time_out):
        run.tick(1)
    assert "does not respond" in run.publisher.problem
    assert not any(row.is_workload for row in run.rows)


@pytest.mark.parametrize(
    "line",
    [
        b"\xff",
        b'{"type": "clients", "at_ms": 5',
        b'{"type": "clients", "at_ms": 5, "duration_ms": 0, "run": "a", "source": "T"}',
        b'{"type": "clients", "at_ms": 5, "duration_ms": 1, "run": "a", "source": "\\u001b"}',
    ],
)
def test_a_corrupt_line_is_skipped(run: Run, line: bytes) -> None:
    run.path.write_bytes(line)
    run.tick(1)
    assert [row.at_ms for row in run.rows] == [1000]
