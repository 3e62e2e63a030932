"""How the scenario runner reaches its verdict, with scripted commands and a fake clock."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import pytest

from kvctl.demos.executor import CommandResult
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import parse_scenario
from kvctl.schemas.demos import Result, Verdict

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
UNHIT: dict[str, Any] = {"faults": [{"hits": 0}]}
BOTH: dict[str, Any] = {"siblings": [{"value": "b"}, {"value": "a"}]}
ONE: dict[str, Any] = {"siblings": [{"value": "a"}]}


class ScriptedExecutor:
    """An executor that returns each command's scripted results in order, repeating the last."""

    def __init__(self, **scripts: list[CommandResult]) -> None:
        self._scripts = scripts
        self.lines: list[str] = []
        self.stdin: list[bytes] = []

    def __call__(self, arguments: Sequence[str], stdin: bytes) -> CommandResult:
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


def said(document: Any, code: int = 0) -> CommandResult:
    return CommandResult(code, json.dumps(document).encode() + b"\n", "")


def refused(code: int, kind: str) -> CommandResult:
    error = {"error": {"code": code, "kind": kind, "message": "no.", "hint": ""}}
    return CommandResult(code, b"", json.dumps(error) + "\n")


def runner_of(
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


def play(text: str, **scripts: list[CommandResult]) -> Result:
    return runner_of(text, ScriptedExecutor(**scripts)).run()


@pytest.mark.parametrize(
    ("faults", "answer", "verdict", "reason"),
    [
        (HIT, said(BOTH), Verdict.HOLDS, "all 2 checks passed"),
        (
            HIT,
            said(ONE),
            Verdict.NO,
            'check failed in step 2: both are there; expected ["a","b"] in any order, got a',
        ),
        (
            UNHIT,
            said(BOTH),
            Verdict.UNDECIDED,
            "check inconclusive in step 1: the fault hit; expected at least 1, got 0",
        ),
        # The read failed, so there is nothing to check.
        (HIT, refused(3, "unavailable"), Verdict.UNDECIDED, "check inconclusive in step 2: "),
        (HIT, refused(5, "unreachable"), Verdict.UNDECIDED, "check inconclusive in step 2: "),
        (HIT, refused(124, "timeout"), Verdict.UNDECIDED, "check inconclusive in step 2: "),
        (
            HIT,
            CommandResult(0, b"not JSON\n", ""),
            Verdict.UNDECIDED,
            "check inconclusive in step 2: ",
        ),
        (HIT, said({"other": 1}), Verdict.UNDECIDED, "check inconclusive in step 2: "),
    ],
)
def test_a_play_ends_at_the_first_claim_that_does_not_hold(
    faults: dict[str, Any], answer: CommandResult, verdict: Verdict, reason: str
) -> None:
    executor = ScriptedExecutor(faults=[said(faults)], get=[answer])
    result = runner_of(READ, executor).run()
    assert result.verdict is verdict
    assert result.reason.startswith(reason)
    assert len(executor.lines) == result.steps == (1 if faults is UNHIT else 2)


def test_a_command_that_fails_without_an_expectation_leaves_it_undecided() -> None:
    text = "title='t'\n[[step]]\nrun='kvctl kill n9'\n[[step]]\nrun='kvctl ls'\nexit=0"
    result = play(text, kill=[CommandResult(2, b"", "error: there is no node.\n")], ls=[said({})])
    assert result.verdict is Verdict.UNDECIDED
    assert result.reason == (
        "check inconclusive in step 1: `kvctl kill n9` succeeds; "
        "expected exit code 0, got 2 (usage error)"
    )


@pytest.mark.parametrize(("code", "conclusion"), [(0, "cart-1 is at n2, for $1."), (3, "")])
def test_a_conclusion_has_its_variables_written_out_and_is_drawn_only_if_all_holds(
    code: int, conclusion: str
) -> None:
    text = """
    title = "t"
    keys = ["cart"]
    conclusion = "$cart is at $who, for $$1."
    step = [{ run = "kvctl put $cart milk -o json", exit = 0, let = { who = "coordinator" } }]
    """
    runner = runner_of(text, ScriptedExecutor(put=[said({"coordinator": "n2"}, code)]))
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
def test_an_exit_code_that_is_claimed_is_a_check(
    command: str, claimed: int, code: int, verdict: Verdict
) -> None:
    result = play(EXIT.format(command, claimed), **{command: [said({}, code)]})
    assert result.verdict is verdict
    assert len(result.checks) == 1


def test_the_error_of_a_refused_command_can_be_checked() -> None:
    text = EXIT.format("put", 3) + (
        "\ncheck=[{claim='c', value='error.kind', equals='unavailable'}]"
    )
    assert play(text, put=[refused(3, "unavailable")]).verdict is Verdict.HOLDS
    assert play(text, put=[refused(3, "overloaded")]).verdict is Verdict.NO


def test_a_step_is_repeated_until_it_is_as_wanted_and_no_longer() -> None:
    clock = FakeClock()
    executor = ScriptedExecutor(
        faults=[said(UNHIT), refused(5, "unreachable"), said(HIT)], get=[said(BOTH)]
    )
    text = READ.replace("require =", "within = '10s'\nrequire =")
    result = runner_of(text, executor, clock).run()
    assert result.verdict is Verdict.HOLDS
    assert executor.lines.count("faults -o json") == 3
    assert clock.now_s < 101


def test_repeating_ends_when_its_time_is_over() -> None:
    clock = FakeClock()
    text = READ.replace("require =", "within = '2s'\nrequire =")
    executor = ScriptedExecutor(faults=[said(UNHIT)], get=[said(BOTH)])
    assert runner_of(text, executor, clock).run().verdict is Verdict.UNDECIDED
    assert 102 <= clock.now_s < 102.5


def test_a_value_that_is_not_there_to_be_named_leaves_it_undecided() -> None:
    text = "title='t'\n[[step]]\nrun='kvctl where a -o json'\nlet={a='primaries[0]'}"
    result = play(text, where=[said({"primaries": []})])
    assert result.verdict is Verdict.UNDECIDED
    assert "cannot set variable 'a'" in result.reason


def test_a_scenario_without_claims_tests_nothing() -> None:
    result = play("title='t'\n[[step]]\nrun='kvctl ls'", ls=[said({})])
    assert result.verdict is Verdict.UNDECIDED


def test_lines_of_json_may_be_none() -> None:
    step = (
        "run = 'kvctl events -o jsonl'\ncheck = [{ claim = 'c', value = 'count([*])', equals = 0 }]"
    )
    result = play(f"title = 't'\n[[step]]\n{step}\n", events=[CommandResult(0, b"", "")])
    assert result.verdict is Verdict.HOLDS


TIDY = """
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


def test_tidying_up_undoes_what_the_play_left() -> None:
    executor = ScriptedExecutor(
        partition=[said({"id": "f1"})],
        put=[said({}, 3)],
        heal=[said({})],
        start=[CommandResult(124, b"", "")],
    )
    runner = runner_of(TIDY, executor)
    assert runner.run().verdict is Verdict.NO
    assert runner.clean_up() == ["cleanup command `kvctl start --all` exited with code 124"]
    assert executor.lines[2:] == ["heal f1", "start --all"]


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
    [(said({"name": "n1"}), [b"n1 1\nn1 2\n"]), (said({}, 5), [])],
    ids=["variable set", "variable never set"],
)
def test_a_cleanup_step_receives_its_input(
    status: CommandResult, cleanup_input: list[bytes]
) -> None:
    executor = ScriptedExecutor(load=[said({})], status=[status])
    runner = runner_of(CLEANUP_WITH_INPUT, executor)
    runner.run()
    assert runner.clean_up() == []
    assert executor.stdin[2:] == cleanup_input


def test_tidying_up_leaves_out_what_never_happened_or_was_undone_already() -> None:
    scripts = {"put": [said({})], "heal": [said({})], "start": [said({})]}
    undone = ScriptedExecutor(partition=[said({"id": "f1"})], **scripts)
    runner = runner_of(TIDY, undone)
    runner.run()
    runner.clean_up()
    assert undone.lines.count("heal f1") == 1
    never = ScriptedExecutor(partition=[CommandResult(2, b"", "")], **scripts)
    runner = runner_of(TIDY, never)
    runner.run()
    runner.clean_up()
    assert never.lines == ["partition n1 n2 -o json", "start --all"]
