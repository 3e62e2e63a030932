"""Tests for the benchmark's run order, its results table, and how it updates the manual page."""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from tests.benchmarks.__main__ import run_rounds
from tests.benchmarks.loads import Result
from tests.benchmarks.report import PAGE, format_report, replace_report


@dataclass
class RecordingLoad:
    name: str
    calls: list[str]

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
    report = format_report({("put", "etcd"): runs}, 3, 5, 1)
    assert "| put | etcd | 2,000 | 2.0 | 30.0 | 5 | 10 |\n" in report


def test_writing_replaces_only_the_previous_report() -> None:
    page = PAGE.read_text()
    updated = replace_report(replace_report(page, "stale table\n"), "new table\n")
    assert "stale table" not in updated
    before, after = updated.split("new table\n")
    assert before == page[: page.index("## Results")] + "## Results\n\n"
    assert after == page[page.index("\n## Method") :]


def test_writing_fails_without_a_results_section() -> None:
    with pytest.raises(ValueError, match="Results section"):
        replace_report("# Performance\n", "table\n")
