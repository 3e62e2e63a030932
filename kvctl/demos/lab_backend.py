"""A backend that runs a scenario's commands as lab steps instead of on real processes.

Time is simulated, so a demo takes about a tenth of a second. On a terminal, the narration appears
below the lab, where the user can inspect messages, undo steps and try alternatives.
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
"""The step to take before retrying a command."""
WITHOUT_CLUSTER = ("config", "explain")
"""The only command in the demos that needs no cluster."""
_NAMES = {"replicas": "n"}


def run_of(scenario: Scenario) -> Run:
    """Return a new run with the scenario's cluster settings, or raise `ConfigError`."""
    settings, defaults = (
        msgspec.to_builtins(item) for item in (scenario.cluster, ScenarioCluster())
    )
    dcs = scenario.cluster.dc
    if any(len(name) > 1 for name in dcs):
        raise ConfigError(
            "the lab supports only single-letter data center names",
            hint="omit --lab to run the scenario on real nodes",
        )
    assignments = [f"dc={''.join(name * count for name, count in dcs.items())}"]
    if not dcs:
        assignments = [f"nodes={settings['nodes']}"]
    for name, value in settings.items():
        if isinstance(value, dict) and name != "dc":
            assignments += [
                f"{name}.{field}={item}"
                for field, item in value.items()
                if item != defaults[name].get(field)
            ]
        elif value != defaults[name] and name not in ("nodes", "dc"):
            assignments.append(f"{_NAMES.get(name, name)}={value}")
    return Run(read_settings(assignments))


def runner_in(
    run: Run,
    scenario: Scenario,
    audience: Audience,
    take: Callable[[str], Any] | None = None,
) -> Runner:
    """Return a runner that executes a scenario in a lab run.

    If a UI displays the run, pass its step function as `take`. Raise `InvalidRequestError` if the
    scenario uses a command that the lab does not support.
    """
    take = take or run.take
    emulator = LabShell(run, take)
    commands = [step.arguments for step in scenario.steps if step.run]
    missing = emulator.lacks(argv[0] for argv in commands if tuple(argv[:2]) != WITHOUT_CLUSTER)
    if missing:
        raise InvalidRequestError(
            f"scenario {scenario.name!r} uses `kvctl {missing[0]}`, which the lab does not support",
            hint="omit --lab to run the scenario on real nodes",
        )
    return Runner(
        scenario,
        partial(_execute, emulator),
        audience,
        keys={key: key for key in scenario.keys},
        clock=lambda: run.cluster.time_s,
        pause=lambda _: take(PAUSE) and None,
        simulated=True,
    )


def _execute(shell: LabShell, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    if tuple(arguments[:2]) == WITHOUT_CLUSTER:
        return run_here("", arguments, stdin)
    result = shell(arguments, stdin)
    stdout = result.stdout(as_json=wants_json(list(arguments)))
    return CommandResult(result.code, stdout, result.stderr)
