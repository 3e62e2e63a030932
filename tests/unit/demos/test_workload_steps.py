"""Tests for the validation and verdicts of steps that sleep or use a background workload."""

from pathlib import Path
from typing import Any

import msgspec
import pytest

from kvctl.demos.command_executor import CommandResult
from kvctl.demos.scenario import ScenarioError, load_scenario, parse_scenario
from kvctl.demos.step import Step
from kvctl.demos.step_checks import Observation, check_step
from kvctl.demos.variables import Variables
from tests.support.demos import equals, step, write_scenario
from tests.unit.demos.test_runner import FakeClock
from tests.unit.demos.test_step_rules import make_runner, run_in_lab

BENCH = step("bench", background="load")
PROGRAM = step("exec -- ./app", background="load")
STOP: dict[str, Any] = {"stop": "load"}


@pytest.mark.parametrize(
    ("steps", "error"),
    [
        ([BENCH, {"sample": "load"}], "step 1 .* no step finishes"),
        ([BENCH, STOP, BENCH], "step 3 .* no step finishes"),
        ([BENCH, STOP, STOP], "step 3 .* not running"),
        ([BENCH, PROGRAM, STOP], "step 2 .* already running"),
        ([step("kill n1", background="load"), STOP], "`kvctl bench` or `kvctl exec`"),
        ([step("bench --compare", background="load"), STOP], "cannot run in the background"),
        ([BENCH | {"exit": 0}, STOP], "`exit` cannot be used with `background`"),
        ([BENCH | {"ready": "up"}, STOP], "`ready` applies only"),
        ([PROGRAM | {"ready": "("}, STOP], "invalid pattern"),
        ([PROGRAM, {"sample": "load"}, STOP], "is a program"),
        ([PROGRAM, STOP | {"check_json": True}], "`check_json` does not apply"),
        ([BENCH, {"sample": "load", "within": "1s"}, STOP], "also needs `sleep`"),
        ([BENCH, {"sample": "load", "exit": 0}, STOP], "`exit` cannot be used with `sample`"),
        ([BENCH, STOP | {"since": "step"}], "`since` applies only"),
        ([BENCH, {"sample": "load", "since": "fault"}, STOP], "unknown value 'fault'"),
        ([BENCH, {"sample": "load", "since": "step"}, STOP], "also needs `sleep`"),
        ([BENCH, STOP | {"within": "1s"}], "`within` cannot be used"),
        ([BENCH, STOP | step("heal")], "both `run` and `stop`"),
        ([{"sleep": "1s", "exit": 0}], "must also have `run`"),
        ([{"sleep": "soon"}], "sleep"),
    ],
)
def test_a_mistake_is_found_when_the_file_is_loaded(
    tmp_path: Path, steps: list[dict[str, Any]], error: str
) -> None:
    with pytest.raises(ScenarioError, match=error):
        load_scenario(write_scenario(tmp_path, *steps))


def test_cleanup_cannot_finish_a_workload() -> None:
    text = "title='t'\nstep=[{say='x'}]\nfinally=[{stop='load'}]"
    with pytest.raises(ScenarioError, match=r"finally 1 .*: `stop` cannot be used"):
        parse_scenario(text, source="s")


def test_the_lab_refuses_a_workload_before_the_first_step(tmp_path: Path) -> None:
    result = run_in_lab(write_scenario(tmp_path, step("put k a"), BENCH, STOP))
    assert (result.code, result.stdout) == (2, b"")
    assert "omit --lab" in result.stderr


def test_a_step_sleeps_before_each_attempt(tmp_path: Path) -> None:
    clock, times = FakeClock(), []
    began_s = clock()

    def execute(*_: object) -> CommandResult:
        times.append(clock() - began_s)
        return CommandResult(1, b"", "")

    path = write_scenario(tmp_path, {"sleep": "1m"}, step("get k", sleep="2s", within="3s"))
    make_runner(path, execute, clock).run()
    assert times == [62, 64, 66]


@pytest.mark.parametrize(("pause", "code"), [("100ms", 0), ("3s", 1)])
def test_the_lab_sleeps_in_simulated_time(tmp_path: Path, pause: str, code: int) -> None:
    steps = step("put k a --ttl 2s"), {"sleep": pause}, step("get k", exit=code)
    assert run_in_lab(write_scenario(tmp_path, *steps)).code == 0


def verdicts(fields: dict[str, Any], code: int = 0, **metrics: object) -> set[str]:
    """Return the verdicts other than `holds` of a step on the given output of `bench`."""
    document = {"ops": 9, "errors": 0} | metrics
    observation = Observation(["bench"], CommandResult(code, b"", ""), document)
    attempt = check_step(1, msgspec.convert(fields, Step), observation, Variables(), "")
    return {result.verdict.value for result in attempt.results} - {"holds"}


@pytest.mark.parametrize("action", [STOP, step("bench -o json")])
@pytest.mark.parametrize(
    ("claimed", "lost", "unchecked", "expected"),
    [
        (0, 0, 0, set()),
        (0, 0, 5, {"undecided"}),
        (0, 1, 5, {"no"}),
        (3, 1, 5, {"undecided"}),
        (0, None, None, {"undecided"}),
    ],
)
def test_a_claim_about_losses_depends_on_the_unchecked_keys(
    action: dict[str, Any],
    claimed: int,
    lost: int | None,
    unchecked: int | None,
    expected: set[str],
) -> None:
    fields = action | {"exit": 1, "check": equals(lost=claimed)}
    assert verdicts(fields, 1, lost=lost, unchecked=unchecked) == expected


def test_the_exit_code_for_unchecked_keys_is_inconclusive() -> None:
    assert verdicts(STOP | {"exit": 0}, 7) == {"undecided"}


def test_the_checks_of_bench_follow_its_requirements_and_do_not_apply_to_a_program() -> None:
    fields = STOP | {"require": equals(errors=0), "check": equals(lost=0)}
    document = {"ops": 9, "errors": 0, "lost": 0, "unchecked": 5}
    for command, verdict in (("bench", "undecided"), ("exec", "holds")):
        observation = Observation([command], CommandResult(0, b"", ""), document)
        attempt = check_step(4, msgspec.convert(fields, Step), observation, Variables(), "")
        assert [(item.step, item.claim, item.verdict.value) for item in attempt.results[1:]] == [
            (4, "errors", "holds"),
            (4, "lost", verdict),
        ]


def test_a_workload_is_checked_despite_its_exit_code() -> None:
    assert "no" in verdicts(STOP | {"check": equals(errors=0)}, 3, errors=5)


def test_a_stall_does_not_pass_as_the_absence_of_errors() -> None:
    assert verdicts({"sample": "load", "check": equals(errors=0)}, ops=0) == {"undecided"}
    assert verdicts({"sample": "load", "check": equals(errors=0, ops=0)}, ops=0) == set()
    assert verdicts({"sample": "load", "require": equals(errors=0)}, ops=0) == {"undecided"}
    assert verdicts(STOP | {"exit": 0}, ops=0) == {"undecided"}
    assert verdicts({"sample": "load"}, ops=0) == set()


def test_an_interval_of_bench_meets_a_limit_on_waiting_and_keeps_its_null() -> None:
    checks = [
        {"claim": "c", "value": "[0].oldest_waiting_ms", limit: 100}
        for limit in ("at_most", "at_least")
    ]
    fields = msgspec.convert(step("bench --interval 1s -o jsonl", check=checks), Step)
    lines = [{"waiting": 0, "oldest_waiting_ms": None}, {"ops": 9}]
    observation = Observation(["bench"], CommandResult(0, b"", ""), lines)
    _, upper, lower = check_step(1, fields, observation, Variables(), "").results
    assert (upper.verdict.value, upper.found, upper.problem) == ("holds", None, "")
    assert (lower.verdict.value, lower.found) == ("no", None)
    assert "no request is waiting" in lower.problem


def test_a_count_that_was_extracted_as_text_is_compared_as_it_is() -> None:
    assert verdicts(step("bench", check=equals(lost=0)), lost=0, unchecked="1,200") == set()


@pytest.mark.parametrize(
    ("fields", "problem"),
    [({"check": equals(errors=0)}, "cannot evaluate"), ({"let": {"n": "ops"}}, "cannot set")],
)
def test_a_bench_without_a_summary_is_inconclusive(fields: dict[str, Any], problem: str) -> None:
    observation = Observation(["bench"], CommandResult(0, b"", ""), None)
    attempt = check_step(4, msgspec.convert(STOP | fields, Step), observation, Variables(), "")
    last = attempt.results[-1]
    assert (last.step, last.verdict.value, last.found) == (4, "undecided", None)
    assert last.claim and problem in last.problem


def test_a_field_is_extracted_from_output_that_is_not_utf_8() -> None:
    fields = STOP | {"extract": {"n": r"(\d+)"}, "check": equals(n=7)}
    observation = Observation(["exec"], CommandResult(0, b"\xff 7", ""), {})
    assert check_step(1, msgspec.convert(fields, Step), observation, Variables(), "").passed
