"""Tests that no command ends or blocks a scenario. A new command needs a line here.

If it runs a program, injects a fault or may never exit, also classify it in `kvctl.cli.registry`.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from kvctl.cli.app import find_command
from kvctl.cli.parsing import Command
from kvctl.cli.registration import all_commands
from kvctl.cli.registry import COMMANDS
from kvctl.demos.scenario import ScenarioError, load_scenario
from tests.cluster.command_process import start_kvctl
from tests.support.demos import leftovers_in, step, write_scenario
from tests.support.ports import free_ports
from tests.support.waiting import DEADLINE_S

FORBIDDEN = ("up", "down", "demo", "run", "dashboard")
HOST_DEPENDENT = ("doctor", "check --time 1s")
"""Commands whose exit code depends on the host's other processes or on its load."""


def succeeding(*lines: str) -> list[dict[str, Any]]:
    return [step(line, exit=0) for line in lines]


def allowed_steps(redis_port: int = 0, http_port: int = 0) -> list[dict[str, Any]]:
    return [
        *succeeding("status", "ls", "config show", "config get r", "config set r=2"),
        *succeeding("config edit", "config explain", "version", "schema get", "help scenarios"),
        step("config check missing.toml", exit=2),
        *succeeding("put k a", "put k b --blind", "conflicts", "resolve k --merge 'echo c'"),
        *succeeding("get k", "scan", "incr n", "set add s a", "set rm s a", "del n", "dump"),
        step("load", input={"count": 1, "line": '{"key": "a", "value": "b"}'}),
        step("update k -- tr a-z A-Z"),
        step("batch", input={"count": 2, "line": "put k$n v"}),
        *succeeding("batch", "get k2 --wait 1m"),
        step("get absent --wait 0.1s", exit=124),
        *succeeding(
            "where k", "inspect k", "why k", "ring", "gossip", "logs", "events", "timeline"
        ),
        *succeeding("watch --initial --for 0.1s", "metrics", "hints", "handoff", "repair --watch"),
        *succeeding("merkle n1 n2", "backup saved", "restore saved --replace", "flush", "compact"),
        *succeeding("salvage n1", "recover", "exec -- true", "bench --time 0.2s"),
        step("nodetool n1 -- status", exit=2),
        *succeeding(f"gateway redis --port {redis_port}", f"gateway http --port {http_port}"),
        *succeeding("gateway status", "gateway off"),
        *succeeding("autoscale on --dry-run", "autoscale status", "autoscale off"),
        *succeeding("node add --plan", "node replace n1 --plan", "node set n1 --capacity 2 --plan"),
        step("node cancel", exit=2),
        *succeeding("node changes", "node rm n1 --plan"),
        *succeeding("partition n1", "isolate n2", "link n1>n2 --drop", "clock n1 --skew 1s"),
        *succeeding("disk n1 --delay 1ms", "faults", "heal", "pause n1", "resume n1", "kill n1"),
        *succeeding("stop n2", "start --all", "restart n1", "wipe n1", "reset", "wait ready"),
        *succeeding("lab open", "lab puzzles", "lab find 'acked(cart) > 0'"),
        step("lab check missing.lab", exit=2),
        step("lab grade missing.lab mine.lab", exit=2),
        *succeeding("completion show bash", "completion install bash", "completion offer"),
    ]


def test_every_command_is_accepted_or_forbidden(tmp_path: Path) -> None:
    scenario = load_scenario(write_scenario(tmp_path, *allowed_steps(), *map(step, HOST_DEPENDENT)))
    found = (find_command(item.arguments, {})[0] for item in scenario.steps)
    tested = {command.path for command in found if isinstance(command, Command)}
    assert {*tested, *FORBIDDEN} == {command.path for command in all_commands()}
    for name in FORBIDDEN:
        with pytest.raises(ScenarioError, match="not allowed"):
            load_scenario(write_scenario(tmp_path, step(name, timeout="1s")))


def test_the_registry_classifies_the_parameters_that_commands_have() -> None:
    parameters: dict[str, set[str]] = {name: set() for name in COMMANDS}
    for command in all_commands():
        parameters[command.path.split()[0]].update(option.name for option in command.parameters)
    parameters["repair"].remove("watch")  # It ends with the repair.
    for name, entry in COMMANDS.items():
        classified = {*entry.endless_with, *entry.endless_without, *entry.runs_program_with}
        suspicious = parameters[name] & {"follow", "watch", "listen", "merge"}
        assert suspicious <= classified <= parameters[name], name


def run_to_the_verdict(home: Path, *steps: dict[str, Any]) -> dict[str, Any]:
    arguments = ("run", str(write_scenario(home, *steps)), "--timing", "fast", "-o", "json")
    with start_kvctl(home, *arguments, cwd=home) as process:
        try:
            out, errors = process.communicate(timeout=DEADLINE_S)
        finally:
            process.terminate()
    assert out and not errors
    assert leftovers_in(home) == []
    return json.loads(out)


@pytest.mark.long
def test_a_scenario_with_every_command_holds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("VISUAL", "true")
    monkeypatch.setenv("HOME", str(tmp_path))  # `completion install` writes there.
    steps = allowed_steps(*free_ports(2))
    result = run_to_the_verdict(tmp_path, *steps)
    assert (result["verdict"], result["steps"]) == ("holds", len(steps)), result["reason"]


@pytest.mark.long
@pytest.mark.parametrize("line", HOST_DEPENDENT)
def test_a_host_dependent_command_reaches_a_verdict(tmp_path: Path, line: str) -> None:
    assert len(run_to_the_verdict(tmp_path, step(line, exit=0))["checks"]) == 1
