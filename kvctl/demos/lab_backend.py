"""A play without processes: the scenario's commands are steps in a run of the lab.

The clock is that of the run, so nobody waits: a demo takes a tenth of a second. On a terminal the
story stands below the lab, and the reader can look at each message, go back, and try something
else.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import msgspec

from kvctl.demos.executor import CommandResult, run_here
from kvctl.demos.runner import Audience, Runner
from kvctl.demos.scenario import Scenario, ScenarioCluster
from kvctl.lab.cli_emulator.commands import LabShell
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.settings import read_settings
from kvctl.text.command_hints import wants_json
from kvctl_node.errors import ConfigError, InvalidRequestError

PAUSE = "settle 500ms"
"""What happens before a command is repeated."""
WITHOUT_CLUSTER = ("config", "explain")
"""The one command of the demos that asks no cluster."""
_NAMES = {"replicas": "n"}


def run_of(scenario: Scenario) -> Run:
    """A run on the cluster that a scenario wants, before its first step. Raises `ConfigError`."""
    wanted, usual = (msgspec.to_builtins(one) for one in (scenario.cluster, ScenarioCluster()))
    centers = scenario.cluster.dc
    if any(len(name) > 1 for name in centers):
        raise ConfigError(
            "the lab supports only single-letter data center names",
            hint="omit --lab to run the scenario on real nodes",
        )
    words = [f"dc={''.join(name * count for name, count in centers.items())}"]
    if not centers:
        words = [f"nodes={wanted['nodes']}"]
    for name, value in wanted.items():
        if isinstance(value, dict) and name != "dc":
            words += [
                f"{name}.{field}={one}"
                for field, one in value.items()
                if one != usual[name].get(field)
            ]
        elif value != usual[name] and name not in ("nodes", "dc"):
            words.append(f"{_NAMES.get(name, name)}={value}")
    return Run(read_settings(words))


def runner_in(
    run: Run,
    scenario: Scenario,
    audience: Audience,
    take: Callable[[str], Any] | None = None,
) -> Runner:
    """Plays a scenario in a run. `take` takes a step, if the run is on a screen.

    Raises `InvalidRequestError` if the scenario has a command that the lab lacks.
    """
    take = take or run.take
    shell = LabShell(run, take)
    commands = [step.arguments for step in scenario.steps if step.run]
    lacking = shell.lacks(one[0] for one in commands if tuple(one[:2]) != WITHOUT_CLUSTER)
    if lacking:
        raise InvalidRequestError(
            f"scenario {scenario.name!r} uses `kvctl {lacking[0]}`, which the lab does not support",
            hint="omit --lab to run the scenario on real nodes",
        )
    return Runner(
        scenario,
        partial(_execute, shell),
        audience,
        keys={key: key for key in scenario.keys},
        clock=lambda: run.cluster.time_s,
        pause=lambda _: take(PAUSE) and None,
        simulated=True,
    )


def _execute(shell: LabShell, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    if tuple(arguments[:2]) == WITHOUT_CLUSTER:
        return run_here("", arguments, stdin)
    outcome = shell(arguments, stdin)
    stdout = outcome.stdout(as_json=wants_json(list(arguments)))
    return CommandResult(outcome.code, stdout, outcome.stderr)
