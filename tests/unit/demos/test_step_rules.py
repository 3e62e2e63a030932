"""Tests for steps that could block a run, run a program, or contain shell syntax."""

import signal
from collections.abc import Sequence
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from kvctl.demos.command_executor import CommandResult, Execute, run_in_process
from kvctl.demos.runner import FALLBACK_TIMEOUT_S, ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import ScenarioError, load_scenario
from kvctl.demos.shell_syntax import find_shell_operator
from kvctl.demos.transcript import build_transcript
from kvctl.errors import Terminated
from kvctl.schemas.demos import Verdict
from tests.support.demos import step, write_scenario
from tests.unit.demos.test_runner import FakeClock

CONFLICT = [step(f"put k {value} --blind -w 3") for value in "ab"]


def make_runner(path: Path, execute: Execute, clock: FakeClock | None = None) -> ScenarioRunner:
    clock = clock or FakeClock()
    scenario, reporter = load_scenario(path), ScenarioReporter()
    return ScenarioRunner(scenario, execute, reporter, keys={}, clock=clock, pause=clock.pause)


def run_in_lab(path: Path) -> CommandResult:
    return run_in_process("none", ["run", str(path), "--lab"], b"")


@pytest.mark.parametrize(
    "line",
    [
        *("watch", "watch --initial", "watch --timeout 1s", "watch -- --limit=1"),
        "metrics --listen=:9464",
        *("logs -qf", "logs -fn1", "events --follow", "status --watch", "node -q changes --watch"),
    ],
)
def test_an_endless_step_needs_a_timeout(tmp_path: Path, line: str) -> None:
    with pytest.raises(ScenarioError, match=r"step 1 .* never exit"):
        load_scenario(write_scenario(tmp_path, step(line, exit=0, within="1s")))
    load_scenario(write_scenario(tmp_path, step(line, timeout="1s")))


@pytest.mark.parametrize(
    "line",
    [
        *("watch --limit=1", "watch a --for 1s", "watch -h", "watch --version", "logs -qfh"),
        *("repair --watch", "put k -- -f", "exec -- sh -c 'x' -f --watch --cluster=a"),
    ],
)
def test_a_step_that_ends_is_accepted(tmp_path: Path, line: str) -> None:
    load_scenario(write_scenario(tmp_path, step(line)))


def test_endless_cleanup_is_rejected_only_if_it_would_run(tmp_path: Path) -> None:
    path = write_scenario(tmp_path, step("get k", exit=1), cleanup=["watch"])
    assert run_in_lab(path).code == 0
    result = run_in_process("none", ["run", str(path), "-c", "none"], b"")
    assert result.code == 2 and "finally 1" in result.stderr


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("check", "[{claim='false', value='exit', equals=9}]"),
        ("require", "[{claim='false', value='exit', equals=9}]"),
        ("within", "'1s'"),
        ("let", "{code='exit'}"),
        ("engine", "'cassandra'"),
    ],
)
def test_a_field_that_cleanup_would_ignore_is_rejected(
    tmp_path: Path, field: str, value: str
) -> None:
    path = write_scenario(tmp_path, step("get k", exit=1, within="1s"), cleanup=["heal"])
    path.write_text(f"{path.read_text()}\n{field} = {value}")
    result = run_in_lab(path)
    assert (result.code, result.stdout) == (2, b"")
    assert f"finally 1 (line 7): `{field}` cannot be used" in result.stderr


def test_a_command_that_could_block_forever_gets_a_timeout(tmp_path: Path) -> None:
    steps = step("get k", let={"flag": "stdout"}), step("logs $flag"), step("watch", exit=2)
    execute = Mock(return_value=CommandResult(0, b"-f", ""))
    runner = make_runner(write_scenario(tmp_path, *steps, cleanup=["exec -- ./undo"]), execute)
    runner.run()
    runner.clean_up()
    assert [call.args[2] for call in execute.mock_calls] == [None, *[FALLBACK_TIMEOUT_S] * 3]


def test_a_timeout_is_inconclusive_even_with_the_expected_code(tmp_path: Path) -> None:
    slow = step("exec -- ./test", exit=0, timeout="1s", within="1m")
    execute = Mock(return_value=CommandResult(0, b"", "", problem="too late"))
    runner = make_runner(write_scenario(tmp_path, slow, cleanup=["exec -- a", "heal"]), execute)
    assert runner.run().verdict is Verdict.UNDECIDED
    assert execute.call_count == 1
    assert len(runner.clean_up()) == 2


def test_a_late_fault_finishes_and_is_healed(tmp_path: Path) -> None:
    clock, calls = FakeClock(), []

    def execute(arguments: Sequence[str], stdin: bytes, timeout_s: float | None) -> CommandResult:
        clock.pause(2)
        calls.append((*arguments[:2], timeout_s))
        return CommandResult(0, b'{"id": "f1"}', "")

    fault = step("isolate n1 -o json", exit=0, timeout="1s", let={"fault": "id"})
    runner = make_runner(write_scenario(tmp_path, fault, cleanup=["heal $fault"]), execute, clock)
    assert runner.run().verdict is Verdict.UNDECIDED
    assert runner.clean_up() == []
    assert calls == [("isolate", "n1", None), ("heal", "f1", None)]


def test_a_terminated_command_ends_the_run(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("kvctl.demos.command_executor.main", lambda _: 128 + signal.SIGTERM)
    with pytest.raises(Terminated):
        run_in_process("none", ["wait", "ready"], b"")


def test_a_failed_program_shows_all_of_its_output() -> None:
    result = CommandResult(1, b"ok\n" * 50 + b"FAILED\n", "", is_from_program=True)
    assert build_transcript(result, ["exec"], None).output[-1] == "FAILED"


def test_the_errors_of_a_program_are_not_parsed() -> None:
    result = CommandResult(1, b"", '{"error": oops', is_from_program=True)
    assert build_transcript(result, ["exec", "-o", "json"], ["a"]).output == [result.stderr]


@pytest.mark.parametrize(
    "refused",
    [
        step("exec -- true"),
        step("update k -- cat"),
        step("load --merge cat --target URL"),
        step("resolve k --merge cat", timeout="1s"),
        step("status --watch", timeout="1s"),
    ],
    ids=lambda refused: refused["run"],
)
def test_the_lab_refuses_before_the_first_step(tmp_path: Path, refused: dict[str, Any]) -> None:
    result = run_in_lab(write_scenario(tmp_path, step("put k a"), refused))
    assert (result.code, result.stdout) == (2, b"")
    assert "omit --lab" in result.stderr


def test_the_lab_runs_a_merge_command(tmp_path: Path) -> None:
    read = step("get k", check=[{"claim": "merged", "value": "stdout", "equals": 2}])
    path = write_scenario(tmp_path, *CONFLICT, step("resolve k --merge 'grep -c .'"), read)
    assert run_in_lab(path).code == 0


@pytest.mark.parametrize(("timeout", "code"), [("1s", 7), ("1h", 0)])
def test_the_lab_times_a_step_in_simulated_time(tmp_path: Path, timeout: str, code: int) -> None:
    wait = step("wait 'seen n3=down'", exit=0, timeout=timeout)
    assert run_in_lab(write_scenario(tmp_path, step("kill n3"), wait)).code == code


@pytest.mark.parametrize(
    ("line", "operator"),
    [
        ("conflicts 2>/dev/null", "2>"),
        ("put photo <photo.jpg", "<"),
        ("get 'k'>>out", ">>"),
        ("scan|wc", "|"),
        ("get a && kvctl get b", "&&"),
        ("get a; kvctl get b", ";"),
        ("exec -- ./server &", "&"),
        ("exec -- sh -c 'a' | b", "|"),
        ("put link a>b", ">"),
        ("link n1>n2 --drop 2>errors", "2>"),
        ("link n1>n2 --drop >id", ">"),
        ("link n1>n2 n2<>* @a>@b client>n1 $a>$b --drop", None),
        ("exec -- kvctl link n1>n2 --drop", None),
        ("""put '<a>' "b \\" | c" \\>""", None),
        ("exec -- sh -c 'a | b && c >d'", None),
    ],
)
def test_only_unquoted_shell_syntax_is_found(line: str, operator: str | None) -> None:
    assert find_shell_operator(f"kvctl {line}") == operator


def test_shell_syntax_is_rejected_before_anything_runs_unless_it_is_quoted(tmp_path: Path) -> None:
    read = step("get k", check=[{"claim": "text", "value": "stdout", "contains": "<photo.jpg"}])
    assert run_in_lab(write_scenario(tmp_path, step("put k '<photo.jpg'"), read)).code == 0
    result = run_in_lab(write_scenario(tmp_path, step("put k <photo.jpg"), read))
    assert (result.code, result.stdout) == (2, b"")
    assert "step 1 (line 4)" in result.stderr and "exec -- sh -c" in result.stderr
