"""Tests for the scenario runner's verdicts, using scripted commands and a fake clock."""

import json
from collections.abc import Sequence
from typing import Any
from unittest.mock import Mock

import pytest

from kvctl.demos.command_executor import CommandResult
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import ScenarioError, parse_scenario
from kvctl.engine.faults import unknown_fault_error
from kvctl.errors import ExitCode
from kvctl.schemas.demos import CleanupFailure, Result, Verdict

READ = """
title = "t"
[[step]]
run = "kvctl faults -o json"
require = [{ claim = "the fault hit", value = "sum(faults[*].hits)", at_least = 1 }]
[[step]]
run = "kvctl get cart -o json"
check = [{ claim = "both are there", value = "siblings[*].value", any_order = ["a", "b"] }]
"""
HIT: dict[str, Any] = {"faults": [{"hits": 0}, {"hits": 2}]}
NO_HITS: dict[str, Any] = {"faults": [{"hits": 0}]}
TWO_SIBLINGS: dict[str, Any] = {"siblings": [{"value": "b"}, {"value": "a"}]}
ONE_SIBLING: dict[str, Any] = {"siblings": [{"value": "a"}]}


class ScriptedExecutor:
    """An executor that returns each command's scripted results in order, repeating the last."""

    def __init__(self, **scripts: list[CommandResult]) -> None:
        self._scripts = scripts
        self.lines: list[str] = []
        self.stdin: list[bytes] = []

    def __call__(
        self, arguments: Sequence[str], stdin: bytes, timeout_s: float | None
    ) -> CommandResult:
        self.lines.append(" ".join(arguments))
        self.stdin.append(stdin)
        script = self._scripts[arguments[0]]
        return script.pop(0) if len(script) > 1 else script[0]


class FakeClock:
    """A clock that advances only when `pause` is called."""

    def __init__(self) -> None:
        self.now_s = 100.0

    def __call__(self) -> float:
        return self.now_s

    def pause(self, seconds: float) -> None:
        assert seconds > 0
        self.now_s += seconds


def json_result(document: Any, code: int = 0) -> CommandResult:
    return CommandResult(code, json.dumps(document).encode() + b"\n", "")


def error_result(code: int, kind: str) -> CommandResult:
    error = {"error": {"code": code, "kind": kind, "message": "no.", "hint": ""}}
    return CommandResult(code, b"", json.dumps(error) + "\n")


def make_runner(
    text: str, executor: ScriptedExecutor, clock: FakeClock | None = None
) -> ScenarioRunner:
    clock = clock or FakeClock()
    return ScenarioRunner(
        parse_scenario(text, source="s", name="s"),
        executor,
        ScenarioReporter(),
        keys={"cart": "cart-1"},
        clock=clock,
        pause=clock.pause,
    )


def run_scenario(text: str, **scripts: list[CommandResult]) -> Result:
    return make_runner(text, ScriptedExecutor(**scripts)).run()


@pytest.mark.parametrize(
    ("faults", "answer", "verdict", "reason"),
    [
        (HIT, json_result(TWO_SIBLINGS), Verdict.HOLDS, "all 2 checks passed"),
        (
            HIT,
            json_result(ONE_SIBLING),
            Verdict.NO,
            'check failed in step 2: both are there; expected ["a","b"] in any order, got a',
        ),
        (
            NO_HITS,
            json_result(TWO_SIBLINGS),
            Verdict.UNDECIDED,
            "check inconclusive in step 1: the fault hit; expected at least 1, got 0",
        ),
        # The read failed, so there is nothing to check.
        (HIT, error_result(3, "unavailable"), Verdict.UNDECIDED, "check inconclusive in step 2: "),
        (HIT, error_result(5, "unreachable"), Verdict.UNDECIDED, "check inconclusive in step 2: "),
        (HIT, error_result(124, "timeout"), Verdict.UNDECIDED, "check inconclusive in step 2: "),
        (
            HIT,
            CommandResult(0, b"not JSON\n", ""),
            Verdict.UNDECIDED,
            "check inconclusive in step 2: ",
        ),
        (HIT, json_result({"other": 1}), Verdict.UNDECIDED, "check inconclusive in step 2: "),
    ],
)
def test_scenario_stops_at_the_first_check_that_does_not_pass(
    faults: dict[str, Any], answer: CommandResult, verdict: Verdict, reason: str
) -> None:
    executor = ScriptedExecutor(faults=[json_result(faults)], get=[answer])
    result = make_runner(READ, executor).run()
    assert result.verdict is verdict
    assert result.reason.startswith(reason)
    assert len(executor.lines) == result.steps == (1 if faults is NO_HITS else 2)


def test_unexpected_command_failure_is_inconclusive() -> None:
    text = "title='t'\n[[step]]\nrun='kvctl kill n9'\n[[step]]\nrun='kvctl ls'\nexit=0"
    result = run_scenario(
        text, kill=[CommandResult(2, b"", "error: there is no node.\n")], ls=[json_result({})]
    )
    assert result.verdict is Verdict.UNDECIDED
    assert result.reason == (
        "check inconclusive in step 1: `kvctl kill n9` succeeds; "
        "expected exit code 0, got 2 (usage error)"
    )


@pytest.mark.parametrize(("code", "conclusion"), [(0, "cart-1 is at n2, for $1."), (3, "")])
def test_conclusion_expands_variables_and_requires_all_checks_to_pass(
    code: int, conclusion: str
) -> None:
    text = """
    title = "t"
    keys = ["cart"]
    conclusion = "$cart is at $who, for $$1."
    step = [{ run = "kvctl put $cart milk -o json", exit = 0, let = { who = "coordinator" } }]
    """
    runner = make_runner(text, ScriptedExecutor(put=[json_result({"coordinator": "n2"}, code)]))
    runner.run()
    assert runner.conclusion() == conclusion


EXIT = "title='t'\n[[step]]\nrun='kvctl {} cart -o json'\nexit = {}"


@pytest.mark.parametrize(
    ("command", "claimed", "code", "verdict"),
    [
        ("put", 3, 3, Verdict.HOLDS),
        ("put", 3, 0, Verdict.NO),
        ("put", 3, 4, Verdict.NO),
        ("put", 3, 2, Verdict.UNDECIDED),
        ("put", 3, 5, Verdict.UNDECIDED),
        ("get", 3, 0, Verdict.NO),
        ("get", 6, 0, Verdict.NO),
        ("get", 6, 3, Verdict.UNDECIDED),  # the read failed
    ],
)
def test_expected_exit_code_counts_as_a_check(
    command: str, claimed: int, code: int, verdict: Verdict
) -> None:
    result = run_scenario(EXIT.format(command, claimed), **{command: [json_result({}, code)]})
    assert result.verdict is verdict
    assert len(result.checks) == 1


def test_error_of_a_rejected_command_can_be_checked() -> None:
    text = EXIT.format("put", 3) + (
        "\ncheck=[{claim='c', value='error.kind', equals='unavailable'}]"
    )
    assert run_scenario(text, put=[error_result(3, "unavailable")]).verdict is Verdict.HOLDS
    assert run_scenario(text, put=[error_result(3, "overloaded")]).verdict is Verdict.NO


def test_step_is_retried_only_until_it_passes() -> None:
    clock = FakeClock()
    executor = ScriptedExecutor(
        faults=[json_result(NO_HITS), error_result(5, "unreachable"), json_result(HIT)],
        get=[json_result(TWO_SIBLINGS)],
    )
    text = READ.replace("require =", "within = '10s'\nrequire =")
    result = make_runner(text, executor, clock).run()
    assert result.verdict is Verdict.HOLDS
    assert executor.lines.count("faults -o json") == 3
    assert clock.now_s < 101


def test_retries_stop_at_the_deadline() -> None:
    clock = FakeClock()
    text = READ.replace("require =", "within = '2s'\nrequire =")
    executor = ScriptedExecutor(faults=[json_result(NO_HITS)], get=[json_result(TWO_SIBLINGS)])
    assert make_runner(text, executor, clock).run().verdict is Verdict.UNDECIDED
    assert 102 <= clock.now_s < 102.5


def test_missing_value_for_a_variable_is_inconclusive() -> None:
    text = "title='t'\n[[step]]\nrun='kvctl where a -o json'\nlet={a='primaries[0]'}"
    result = run_scenario(text, where=[json_result({"primaries": []})])
    assert result.verdict is Verdict.UNDECIDED
    assert "cannot set variable 'a'" in result.reason


def test_scenario_without_checks_is_inconclusive() -> None:
    result = run_scenario("title='t'\n[[step]]\nrun='kvctl ls'", ls=[json_result({})])
    assert result.verdict is Verdict.UNDECIDED


def test_jsonl_output_may_be_empty() -> None:
    step = (
        "run = 'kvctl events -o jsonl'\ncheck = [{ claim = 'c', value = 'count([*])', equals = 0 }]"
    )
    result = run_scenario(f"title = 't'\n[[step]]\n{step}\n", events=[CommandResult(0, b"", "")])
    assert result.verdict is Verdict.HOLDS


CLEANUP = """
title = "t"
[[step]]
run = "kvctl partition n1 n2 -o json"
let = { fault = "id" }
[[step]]
run = "kvctl put a b"
exit = 0
[[step]]
run = "kvctl heal $fault"
[[finally]]
run = "kvctl heal $fault"
[[finally]]
run = "kvctl start --all"
"""


@pytest.mark.parametrize("has_ended", [True, False])
def test_cleanup_ignores_only_the_usage_error_for_a_fault_that_has_ended(has_ended: bool) -> None:
    message = unknown_fault_error("f1", []).message if has_ended else "unknown option -x"
    executor = ScriptedExecutor(
        partition=[json_result({"id": "f1"})],
        put=[json_result({}, 3)],
        heal=[CommandResult(2, b"", f"error: {message}\n")],
        start=[json_result({})],
    )
    runner = make_runner(CLEANUP, executor)
    runner.run()
    assert (runner.clean_up() == []) == has_ended


def test_cleanup_runs_after_a_failed_check() -> None:
    executor = ScriptedExecutor(
        partition=[json_result({"id": "f1"})],
        put=[json_result({}, 3)],
        heal=[json_result({})],
        start=[CommandResult(124, b"", "")],
    )
    runner = make_runner(CLEANUP, executor)
    assert runner.run().verdict is Verdict.NO
    assert runner.clean_up() == [CleanupFailure("kvctl start --all", "exited with code 124")]
    assert executor.lines[2:] == ["heal f1", "start --all"]


def test_a_failed_cleanup_command_can_be_repeated_on_its_cluster_from_any_shell() -> None:
    text = "title='t'\nstep=[{say='s'}]\nfinally=[{run='kvctl start n1'}, {run='kvctl doctor'}]"
    failure = CommandResult(1, b"", "")
    executor = ScriptedExecutor(start=[failure], doctor=[failure])
    scenario = parse_scenario(text, source="s")
    runner = ScenarioRunner(scenario, executor, ScenarioReporter(), keys={}, cluster="mine")
    commands = [failure.command for failure in runner.clean_up()]
    assert commands == ["kvctl -c mine start n1", "kvctl doctor"]


CLEANUP_WITH_INPUT = """
title = "t"
keys = ["cart"]
[[step]]
run = "kvctl load -"
input = { count = 1, line = "first" }
[[step]]
run = "kvctl status -o json"
let = { node = "name" }
[[finally]]
run = "kvctl load -"
input = { count = 1, line = "first" }
[[finally]]
run = "kvctl load -"
input = { count = 2, line = "$node $n" }
"""


@pytest.mark.parametrize(
    ("status", "cleanup_input"),
    [(json_result({"name": "n1"}), [b"n1 1\nn1 2\n"]), (json_result({}, 5), [])],
    ids=["variable set", "variable never set"],
)
def test_a_cleanup_step_receives_its_input(
    status: CommandResult, cleanup_input: list[bytes]
) -> None:
    executor = ScriptedExecutor(load=[json_result({})], status=[status])
    runner = make_runner(CLEANUP_WITH_INPUT, executor)
    runner.run()
    assert runner.clean_up() == []
    assert executor.stdin[2:] == cleanup_input


def test_cleanup_skips_steps_that_are_not_needed() -> None:
    scripts = {"put": [json_result({})], "heal": [json_result({})], "start": [json_result({})]}
    undone = ScriptedExecutor(partition=[json_result({"id": "f1"})], **scripts)
    runner = make_runner(CLEANUP, undone)
    runner.run()
    runner.clean_up()
    assert undone.lines.count("heal f1") == 1
    never = ScriptedExecutor(partition=[CommandResult(2, b"", "")], **scripts)
    runner = make_runner(CLEANUP, never)
    runner.run()
    runner.clean_up()
    assert never.lines == ["partition n1 n2 -o json", "start --all"]


TOKENS = r"""
title = "t"
[[step]]
run = "kvctl put lock a"
extract = { revision = 'revision (\d+)' }
let = { first = "revision" }
[[step]]
run = "kvctl put lock b"
extract = { revision = 'revision (\d+)' }
check = [{ claim = "the revision grew", value = "revision", exceeds = "$first" }]
"""


@pytest.mark.parametrize(
    ("second", "verdict"),
    [("revision 10", Verdict.HOLDS), ("revision 9", Verdict.NO), ("stored", Verdict.UNDECIDED)],
)
def test_a_number_extracted_from_text_can_be_compared(second: str, verdict: Verdict) -> None:
    execute = ScriptedExecutor(put=[CommandResult(0, b"", text) for text in ("revision 9", second)])
    scenario = parse_scenario(TOKENS, source="s")
    assert ScenarioRunner(scenario, execute, ScenarioReporter(), keys={}).run().verdict is verdict


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        (r"(\d+)", "(", "invalid pattern"),
        (r"(\d+)", "1", "must have one group"),
        ('"$first"', '"first"', "must be a number or a variable"),
        ("put lock a", "put lock a -o json", "needs text output"),
    ],
)
def test_an_invalid_pattern_or_bound_is_rejected(old: str, new: str, message: str) -> None:
    with pytest.raises(ScenarioError, match=message):
        parse_scenario(TOKENS.replace(old, new), source="s")


@pytest.mark.parametrize(("timed", "expected"), [("true", ["took 250ms"]), ("false", [])])
def test_a_timed_step_shows_the_duration_of_its_last_attempt(
    timed: str, expected: list[str]
) -> None:
    clock, reporter = FakeClock(), Mock(ScenarioReporter)
    attempts = iter([(2.0, ExitCode.NO), (0.25, ExitCode.DONE)])

    def execute(arguments: Sequence[str], stdin: bytes, timeout_s: float | None) -> CommandResult:
        seconds, code = next(attempts)
        clock.pause(seconds)
        return CommandResult(code, b"", "")

    text = f'title = "t"\n[[step]]\nrun = "kvctl get a"\nwithin = "5s"\ntimed = {timed}'
    scenario = parse_scenario(text, source="s", name="s")
    ScenarioRunner(scenario, execute, reporter, keys={}, clock=clock, pause=clock.pause).run()
    assert [note for call in reporter.on_notes.mock_calls for note in call.args[0]] == expected
