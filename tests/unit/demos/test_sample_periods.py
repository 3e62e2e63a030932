"""Tests for the period of each sample, and for its wait for requests, on a virtual clock."""

import random
from collections.abc import Callable, Sequence
from pathlib import Path
from time import sleep
from typing import Any, NamedTuple
from unittest.mock import Mock

import pytest

from kvctl.bench.histogram import LatencyHistogram
from kvctl.bench.progress import Phase, Snapshot
from kvctl.demos import workload
from kvctl.demos.child_process import ChildResult
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import load_scenario
from kvctl.errors import KvctlError
from kvctl.schemas.demos import Result, Verdict
from tests.support.demos import equals, step, write_scenario

Steps = list[dict[str, Any]]
COMMAND_S = 2
KILL, START = step("kill n2 n3"), step("start n2 n3")


class VirtualCluster(ScenarioReporter):
    """A cluster on which each benchmark completes one request per second."""

    def __init__(self) -> None:
        self.failures: list[bool] = []
        """Whether the requests of each second so far have failed."""
        self.output: list[str] = []
        self.notes: list[str] = []
        self._is_down = False

    def pause(self, seconds: float) -> None:
        self.failures += [self._is_down] * int(seconds)
        if seconds < 1:
            sleep(0.0005)  # The runner is polling, perhaps for a workload's thread.

    def execute(self, arguments: Sequence[str], *_: object) -> CommandResult:
        self._is_down = {"kill": True, "start": False}.get(arguments[0], self._is_down)
        self.pause(COMMAND_S)
        return CommandResult(0, b"", "")

    def on_output(self, lines: Sequence[str]) -> None:
        self.output += lines

    def on_notes(self, notes: Sequence[str]) -> None:
        self.notes += notes

    @property
    def periods(self) -> list[str]:
        return [note for note in self.notes if note.startswith("period")]


class VirtualBench:
    """Both the control channel and the process of a benchmark on a `VirtualCluster`."""

    run_id, pass_fds = None, ()

    def __init__(self, cluster: VirtualCluster) -> None:
        self.environment: dict[str, str] = {}
        self._cluster, self._began_s = cluster, len(cluster.failures)
        self._is_running = True

    def snapshot(self) -> Snapshot:
        failures = self._cluster.failures[self._began_s :]
        writes, rejected = failures.count(False), failures.count(True)
        return Snapshot(Phase.MEASURING, len(failures), writes=writes, rejected=rejected)

    def is_measuring(self) -> bool:
        return self._is_running

    def stop(self) -> bool:
        was_running, self._is_running = self._is_running, False
        return was_running

    close = stop

    def has_exited(self) -> bool:
        return not self._is_running

    def wait(self, is_canceled: Callable[[], bool]) -> None:
        while self._is_running:
            sleep(0.0005)

    def wait_until(self, condition: Callable[[], bool], timeout_s: float) -> None:
        assert condition()

    def result(self, exceeded: str) -> ChildResult:
        return ChildResult(0, b"", b"", exceeded)


def play(
    steps: Steps, folder: Path, snapshots: Sequence[Snapshot | KvctlError] = ()
) -> tuple[Result, VirtualCluster]:
    """Run the steps. Any `snapshots` replace the responses of the benchmark."""
    cluster = VirtualCluster()
    benches: list[VirtualBench] = []

    def open_control() -> VirtualBench:
        benches.append(VirtualBench(cluster))
        return benches[-1]

    scenario = load_scenario(write_scenario(folder, *steps))
    with pytest.MonkeyPatch.context() as patch:
        if snapshots:
            patch.setattr(VirtualBench, "snapshot", Mock(side_effect=snapshots))
        patch.setattr(workload, "BenchControl", open_control)
        patch.setattr(workload, "ChildProcess", lambda *_: benches[-1])
        runner = ScenarioRunner(scenario, cluster.execute, cluster, keys={}, pause=cluster.pause)
        return runner.run(), cluster


def test_a_later_since_does_not_erase_the_errors_of_an_earlier_sample(tmp_path: Path) -> None:
    first = {"sample": "load", "check": equals(errors=0)}
    second = {"sample": "load", "sleep": "1s", "since": "command"}
    load, recover = step("bench", background="load"), step("wait converged")
    result, _ = play([load, KILL, START, recover, first, second, {"stop": "load"}], tmp_path)
    assert (result.verdict, result.steps, result.checks[-1].found) == (Verdict.NO, 5, COMMAND_S)


def generate_steps(rng: random.Random) -> Steps:
    """Return a scenario with two workloads, whose samples all pass and report their counts."""
    counts = [{"claim": name, "value": name, "at_least": 0} for name in ("ops", "errors")]
    steps, running = [step("bench", background="a")], ["a"]
    for _ in range(12):
        pause = {"sleep": f"{rng.randint(1, 3)}s"} if rng.random() < 0.6 else {}
        kind = rng.random()
        if kind < 0.3:
            steps.append(rng.choice([KILL, START, step("wait converged")]) | pause)
        elif kind < 0.4:
            steps.append({"say": "Look."} | pause)
        elif kind < 0.55 and "b" not in running:
            steps.append(step("bench", background="b") | pause)
            running.append("b")
        else:
            since = rng.choice(["", "command", "command", "step" if pause else ""])
            steps.append({"sample": rng.choice(running), "since": since, "check": counts} | pause)
    return [*steps, *({"stop": name} for name in running)]


class Period(NamedTuple):
    """The bounds of a sample, and the start of its workload, in seconds of the scenario."""

    start_s: int
    end_s: int
    origin_s: int


def documented_periods(steps: Steps) -> list[Period]:
    """Return the period of each sample, which depends only on the steps up to it."""
    periods = []
    now_s = command_s = 0
    origins_s: dict[str, int] = {}
    previous_s: dict[str, int] = {}
    for fields in steps:
        step_s = now_s
        now_s += int(fields.get("sleep", "0s")[:-1])
        if name := fields.get("background"):
            command_s = origins_s[name] = previous_s[name] = now_s
        elif "run" in fields:
            command_s, now_s = now_s, now_s + COMMAND_S
        elif name := fields.get("sample"):
            since_s = {"": 0, "step": step_s, "command": command_s}[fields["since"]]
            periods.append(Period(max(previous_s[name], since_s), now_s, origins_s[name]))
            previous_s[name] = now_s
    return periods


@pytest.mark.slow
def test_each_sample_counts_exactly_the_requests_of_its_period(tmp_path: Path) -> None:
    for seed in range(25):
        steps = generate_steps(random.Random(seed))
        result, cluster = play(steps, tmp_path)
        counts, bounds = [], []
        for start_s, end_s, origin_s in documented_periods(steps):
            failures = cluster.failures[start_s:end_s]
            counts += [failures.count(False), failures.count(True)]
            bounds.append(f"period: {start_s - origin_s}.0s to {end_s - origin_s}.0s")
        assert [check.found for check in result.checks] == counts, seed
        assert [note.partition(",")[0] for note in cluster.periods] == bounds, seed


def test_the_transcript_names_the_start_of_each_period(tmp_path: Path) -> None:
    def sample(since: str) -> dict[str, Any]:
        return {"sample": "load", "sleep": "1s", "since": since}

    load, stop = step("bench", background="load"), {"stop": "load"}
    steps = [load, sample(""), KILL, sample("command"), sample("command"), sample("step"), stop]
    assert play(steps, tmp_path)[1].periods == [
        "period: 0.0s to 1.0s, since the measurement began",
        "period: 1.0s to 4.0s, since the last command began",
        "period: 4.0s to 5.0s, since the previous sample",
        "period: 5.0s to 6.0s, since this step began",
    ]


def totals(
    elapsed_s: float, phase: Phase = Phase.MEASURING, *, is_waiting: bool = False, **counts: int
) -> Snapshot:
    """Return the totals of a benchmark, in which a request may be waiting since the start."""
    ages = LatencyHistogram()
    if is_waiting:
        ages.record(elapsed_s)
    return Snapshot(phase, elapsed_s, reads=9, waiting_ages=dict(ages), **counts)


WAITING = totals(1, is_waiting=True)
SILENCE = KvctlError("the benchmark does not respond")


@pytest.mark.parametrize(
    ("snapshots", "fields", "verdict", "reason"),
    [
        ([WAITING, WAITING, WAITING, totals(3)], {}, Verdict.HOLDS, "passed"),
        ([WAITING, WAITING, totals(3, rejected=1)], {}, Verdict.NO, "got 1"),
        ([WAITING] * 9999, {"timeout": "1ms"}, Verdict.UNDECIDED, "1 request still waiting"),
        ([WAITING, totals(2, Phase.ENDED, is_waiting=True)], {}, Verdict.UNDECIDED, "for 2s"),
        ([totals(1, Phase.DRAINING)], {}, Verdict.UNDECIDED, "already ended"),
        ([WAITING, SILENCE], {}, Verdict.UNDECIDED, "does not respond"),
        ([SILENCE, totals(1), totals(1)], {"since": "step"}, Verdict.UNDECIDED, "does not respond"),
    ],
    ids=["succeeds", "fails", "timeout", "ends", "had ended", "silent", "unknown start"],
)
def test_a_sample_waits_for_its_requests_while_it_can(
    tmp_path: Path, snapshots: list[Any], fields: dict[str, str], verdict: Verdict, reason: str
) -> None:
    sample = {"sample": "load", "sleep": "1s", "check": equals(errors=0)} | fields
    steps = [step("bench", background="load"), sample, {"stop": "load"}]
    result, _ = play(steps, tmp_path, snapshots)
    assert (result.verdict, result.checks[0].step) == (verdict, 2)
    assert reason in result.reason


def test_each_attempt_of_a_sample_is_a_row_of_one_table(tmp_path: Path) -> None:
    sample = {"sample": "load", "sleep": "1s", "within": "1m", "check": equals(errors=0)}
    steps = [step("bench", background="load"), KILL, START, sample, {"stop": "load"}]
    result, cluster = play(steps, tmp_path)
    assert result.verdict is Verdict.HOLDS
    assert [line.split()[:3] for line in cluster.output] == [
        ["ELAPSED", "OK", "REJECTED"],
        ["5.0s", "3", "2"],
        ["6.0s", "1", "0"],
    ]


def test_wrong_responses_are_reported_despite_show_and_an_early_end(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    summary = {"wrong": 3, "lost": 1, "unchecked": 20}
    monkeypatch.setattr(workload.BenchWorkload, "summary", lambda _: summary)
    sample = {"sample": "load", "show": [], "check": equals(errors=0)}
    steps = [step("bench", background="load"), sample, {"stop": "load"}]
    _, cluster = play(steps, tmp_path, [totals(1, wrong=2)] * 2)
    warnings = [note for note in cluster.notes if note.startswith("warning: ")]
    assert [warning.split(":")[1] for warning in warnings] == [
        " 2 responses wrong",
        " 1 key lost",
        " 3 responses wrong",
    ]
    assert warnings[-1].endswith("(in `load`)")


def test_stop_checks_and_shows_the_summary(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    summary = {"ops": 77, "errors": 1, "unchecked": 20}
    monkeypatch.setattr(workload.BenchWorkload, "summary", lambda _: summary)
    stop = {"stop": "load", "show": ["ops"], "check": equals(errors=0)}
    result, cluster = play([step("bench", background="load"), stop], tmp_path)
    assert (result.verdict, result.checks[-1].step) == (Verdict.NO, 2)
    assert cluster.notes[-2].split() == ["ops", "77"]
    assert cluster.notes[-1].startswith("warning: 20 keys could not be checked")


@pytest.mark.parametrize(
    ("summary", "is_needed"),
    [({"cleanup_error": None}, False), ({"cleanup_error": "too few"}, True), (None, True)],
)
def test_keys_are_cleaned_up_unless_the_benchmark_is_known_to_have_deleted_them(
    monkeypatch: pytest.MonkeyPatch, summary: Any, is_needed: bool
) -> None:
    bench = VirtualBench(VirtualCluster())
    monkeypatch.setattr(bench, "run_id", 0x2A)
    monkeypatch.setattr(workload, "BenchControl", lambda: bench)
    monkeypatch.setattr(workload, "ChildProcess", lambda *_: bench)
    monkeypatch.setattr(workload.BenchWorkload, "summary", lambda _: summary)
    load = workload.BenchWorkload("mine", ["bench"])
    load.abort()
    assert load.cleanup_arguments() == ["bench", "--cleanup", "--run-id", "2a"] * is_needed
