"""Tests for the benchmark's run order, its results table, and how it updates the manual page."""

from collections.abc import Sequence
from dataclasses import dataclass
from math import ceil

import pytest

from tests.benchmarks.__main__ import run_rounds
from tests.benchmarks.loads import (
    REDIS_SECONDS_MIN,
    RedisBenchmarkLoad,
    Result,
    Row,
    RunFailedError,
    SerialLoad,
)
from tests.benchmarks.report import PAGE, format_report, update_page


@dataclass
class RecordingLoad:
    name: str
    calls: list[str]
    workloads: Sequence[str] = ("put", "get")
    in_flight = 1

    def run(self, workload: str, seconds: float) -> Result:
        self.calls.append(f"{self.name} {workload}")
        return Result(seconds, 0, 0, 0, 0)


def test_rounds_alternate_and_exclude_the_warm_up() -> None:
    calls: list[str] = []
    loads = [RecordingLoad(name, calls) for name in "ab"]
    results = run_rounds(loads, rounds=2, seconds=5, warm_up_s=1)
    assert calls[4:] == ["a put", "b put", "a get", "b get", "b put", "a put", "b get", "a get"]
    assert [[run.ops_per_s for run in runs] for runs in results.values()] == [[5, 5]] * 4


def test_each_column_is_its_own_median() -> None:
    runs = [Result(1000, 9, 30, 5, 70), Result(2000, 1, 90, 4, 10), Result(9000, 2, 20, 60, 8)]
    report = format_report({Row(256, "put", "etcd"): runs}, 3, 5, 1)
    assert "| put | etcd | 2,000 | 2.0 | 30.0 | 5 | 10 |\n" in report


def test_a_load_runs_only_its_own_workloads() -> None:
    calls: list[str] = []
    loads = [RecordingLoad("a", calls, ("put", "incr")), RecordingLoad("b", calls, ("put",))]
    run_rounds(loads, rounds=1, seconds=5, warm_up_s=1)
    assert calls == ["a put", "a incr", "b put", "a put", "b put", "a incr"]


def test_a_serial_load_detects_a_lost_write() -> None:
    stored: dict[str, bytes] = {}
    load = SerialLoad("first write wins", stored.setdefault, stored.get, [])
    load.run("get", 0)
    load.run("put", 0)
    with pytest.raises(RunFailedError):
        load.run("get", 0)


def test_the_tick_of_redis_benchmark_does_not_limit_a_clusters_result() -> None:
    true_rate, tick_s = 900_000, 0.25

    class TickingLoad(RedisBenchmarkLoad):
        def send(self, workload: str, requests: int) -> Result:
            return Result(requests / (ceil(requests / true_rate / tick_s) * tick_s), 0, 0, 0, 0)

    result = TickingLoad("Redis Cluster", 0, [], in_flight=256, masters=3).run("put", 0.5)
    assert result.ops_per_s >= true_rate * (1 - tick_s / REDIS_SECONDS_MIN)


def test_writing_changes_only_the_results_section() -> None:
    page = PAGE.read_text()
    updated = update_page(page, "table\n")
    assert "## Results\n\ntable\n\n## Method" in updated
    assert updated.startswith(page[: page.index("## Results")])
    assert updated.endswith(page[page.index("\n## Method") :])


def test_writing_rejects_a_page_without_results() -> None:
    with pytest.raises(ValueError, match="Results section"):
        update_page("# Performance\n", "")
