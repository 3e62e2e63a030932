"""Tests that a scenario undoes its faults on an existing cluster, however it ends."""

import signal
from collections.abc import Callable, Sequence

import pytest

from kvctl.demos import play
from kvctl.demos.cluster_fixture import ClusterFixture
from kvctl.demos.command_executor import CommandResult
from kvctl.demos.library import load_bundled_scenario, scenario_names
from kvctl.demos.scenario import parse_scenario
from kvctl.terminal.output import Output, OutputFormat
from kvctl.terminal.streams import ReaderGoneError

SCENARIO = """
title = "t"
[[step]]
run = "kvctl isolate n1 -o json"
let = { fault = "id" }
[[step]]
run = "kvctl get k"
[[finally]]
run = "kvctl heal $fault"
[[finally]]
run = "kvctl start --all"
"""
CLEANUP = ["heal f1", "start --all"]
UNDONE_BY = {
    **dict.fromkeys(("partition", "isolate", "link", "clock", "disk"), "heal"),
    **dict.fromkeys(("stop", "kill"), "start"),
    "pause": "resume",
    "hints hold": "hints release",
    "config set": "config set",
    "autoscale on": "autoscale off",
}


class Player:
    """A scenario's run on a fake existing cluster, where every command succeeds."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.completed: list[str] = []
        self.during: dict[str, Callable[[], object]] = {}
        """What happens while a command runs, by command name."""
        fixture = ClusterFixture("mine", {}, [], needs_cleanup=True)
        monkeypatch.setattr(play, "existing_fixture", lambda *_: fixture)
        monkeypatch.setattr(play, "run_on_cluster", self._execute)

    def play(self, text: str) -> None:
        scenario, out = parse_scenario(text, source="s"), Output(OutputFormat.TABLE)
        play.run_scenario(
            scenario, out, cluster="mine", timing="real", by_step=False, start_timeout_s=1
        )

    def _execute(
        self, cluster: str, arguments: Sequence[str], stdin: bytes, timeout_s: float | None
    ) -> CommandResult:
        self.during.get(arguments[0], lambda: None)()
        self.completed.append(" ".join(arguments))
        return CommandResult(0, b'{"id": "f1"}\n', "")


@pytest.fixture
def player(monkeypatch: pytest.MonkeyPatch) -> Player:
    return Player(monkeypatch)


def send(number: signal.Signals) -> None:
    assert callable(signal.getsignal(number)), "the signal would kill the process"
    signal.raise_signal(number)


@pytest.mark.parametrize(
    ("line", "runs"),
    [
        *((line, 2) for line in ("heal", "start --all", "resume n1", "hints release")),
        *((line, 2) for line in ("config set r=2", "autoscale off", "exec -- ./undo")),
        *((line, 1) for line in ("incr k", "heal f1", "hints hold")),
    ],
)
def test_only_a_step_that_undoes_a_change_is_repeated(player: Player, line: str, runs: int) -> None:
    player.play(f"title='t'\n[[step]]\nrun='kvctl {line}'\n[[finally]]\nrun='kvctl {line}'")
    assert player.completed == [line] * runs


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGQUIT])
@pytest.mark.parametrize("command", ["isolate", "get", "heal"])
def test_a_signal_at_any_point_leaves_no_fault(
    player: Player, command: str, number: signal.Signals
) -> None:
    if signal.getsignal(number) is signal.SIG_IGN:
        pytest.skip("the test run ignores this signal")
    player.during[command] = lambda: send(number)
    with pytest.raises(KeyboardInterrupt):
        player.play(SCENARIO)
    assert player.completed[-2:] == CLEANUP
    assert ("get k" in player.completed) == (command == "heal")


def test_a_closed_output_leaves_no_fault(player: Player, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(*_: object) -> None:
        raise ReaderGoneError

    player.during["isolate"] = lambda: monkeypatch.setattr(Output, "write", fail)
    with pytest.raises(ReaderGoneError):
        player.play(SCENARIO)
    assert player.completed[1:] == CLEANUP


@pytest.mark.parametrize("name", scenario_names())
def test_a_demo_has_a_cleanup_step_for_each_fault_and_setting(name: str) -> None:
    scenario = load_bundled_scenario(name)
    needed = {
        undo
        for step in scenario.steps
        for change, undo in UNDONE_BY.items()
        if step.run.startswith(f"kvctl {change}") and not scenario.own_cluster_only
    }
    cleanup = [step.run for step in scenario.finally_]
    assert {undo for undo in needed if not any(f"kvctl {undo}" in run for run in cleanup)} == set()
