"""Tests of when a scenario waits for its presenter, with and without `--from`."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from kvctl.dashboard.widgets.narration_pane import Narration
from kvctl.demos import play
from kvctl.demos.cluster_fixture import ClusterFixture
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.console_reporter import ConsoleReporter
from kvctl.demos.dashboard_reporter import DashboardReporter
from kvctl.demos.runner import ScenarioRunner
from kvctl.demos.scenario import parse_scenario
from tests.cli.cli_run import Command

LECTURE = """
title = "t"
step = [
  { say = "First.", run = "kvctl put one v", exit = 0, slow_motion = true },
  { say = "Will it work?" },
  { run = "kvctl put three v" },
  { run = "kvctl put four v" },
  { say = "Last.", run = "kvctl put five v", slow_motion = true },
]
"""
DONE = CommandResult(0, b"", "")


@pytest.mark.parametrize(
    ("first_step", "expected"),
    [
        (1, "one, step 1, steps 2-4, three, four, steps 2-4, five"),
        (2, "one, steps 2-4, three, four, steps 2-4, five"),
        (3, "one, three, four, steps 3-4, five"),
        (5, "one, three, four, five"),
    ],
)
def test_the_dashboard_waits_after_a_page_or_a_question(first_step: int, expected: str) -> None:
    events, narration = [], Narration()
    narration.wait_for_reader = lambda: events.append(narration.title[3:].removesuffix(" of 5)"))

    def execute(arguments, *_):
        events.append(arguments[1])
        return DONE

    scenario = parse_scenario(LECTURE, source="s").narrated_from(first_step)
    reporter = DashboardReporter(narration, scenario, first_step=first_step)
    ScenarioRunner(scenario, execute, reporter, keys={}).run()
    assert ", ".join(events) == expected
    assert [step.slow_motion for step in scenario.steps[::4]] == [first_step == 1, True]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Return a function that runs the lecture, with the same result for every command."""

    def run(result: CommandResult, *options: str):
        monkeypatch.setattr(play, "run_on_cluster", Mock(return_value=result))
        return Command(monkeypatch)("run", str(tmp_path / "s.toml"), "-c", "mine", *options)

    (tmp_path / "s.toml").write_text(LECTURE)
    fixture = ClusterFixture("mine", {}, [], needs_cleanup=False)
    monkeypatch.setattr(play, "existing_fixture", Mock(return_value=fixture))
    monkeypatch.setattr(ConsoleReporter, "_wait_for_enter", lambda self: self._line("ENTER"))
    return run


def test_the_console_narrates_and_prompts_only_from_the_given_step(run) -> None:
    result = run(DONE, "--step", "--from", "4")
    shown = [line.split()[0] for line in result.text.splitlines() if line[:1].strip()]
    assert (result.code, shown[-6:-1]) == (0, ["1/5", "3/5", "4/5", "ENTER", "5/5"])
    assert "Last." in result.text
    assert "First." not in result.text


def test_a_failed_check_in_an_earlier_step_stops_the_run(run) -> None:
    result = run(CommandResult(3, b"", "error: no quorum"), "--from", "5")
    assert (result.code, "no quorum" in result.text, "five" in result.text) == (1, True, False)


@pytest.mark.parametrize("step", ["0", "6"])
def test_the_step_must_exist(run, step: str) -> None:
    assert run(DONE, "--from", step)[:2] == (2, b"")


def test_a_missing_variable_does_not_contradict_the_exit_code_check() -> None:
    text = "title = 't'\nstep = [{ run = 'kvctl get k -o json', let = { x = 'absent' } }]"
    execute = Mock(return_value=CommandResult(0, b"{}", ""))
    result = ScenarioRunner(parse_scenario(text, source="s"), execute, Mock(), keys={}).run()
    assert [check.verdict for check in result.checks] == ["holds", "undecided"]
    assert len({check.claim for check in result.checks}) == 2


@pytest.mark.slow
@pytest.mark.parametrize(("line", "code"), [("get $k --frob", 0), ("frob", 0), ("get k --$k", 2)])
def test_the_lab_runs_a_step_that_expects_a_usage_error(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, line: str, code: int
) -> None:
    file = tmp_path / "s.toml"
    file.write_text(f"title = 't'\nkeys = ['k']\nstep = [{{ run = 'kvctl {line}', exit = 2 }}]")
    assert Command(monkeypatch)("run", str(file), "--lab").code == code
