"""A backend that runs a scenario's commands as lab steps instead of on real processes.

Time is simulated, so a demo takes about a tenth of a second. On a terminal, the narration appears
below the lab, where the user can inspect messages, undo steps and try alternatives.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

import msgspec

from kvctl.demos.executor import CommandResult, run_in_process
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import Scenario, ScenarioCluster
from kvctl.lab.cli_emulator.commands import CliEmulator
from kvctl.lab.steps.session import Run
from kvctl.lab.steps.settings import parse_settings
from kvctl.text.command_hints import wants_json
from kvctl_node.errors import ConfigError, InvalidRequestError

PAUSE = "settle 500ms"
"""The step to take before retrying a command."""
WITHOUT_CLUSTER = ("config", "explain")
"""The only command in the demos that needs no cluster."""
_SETTING_NAMES = {"replicas": "n"}


def create_lab_run(scenario: Scenario) -> Run:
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
            assignments.append(f"{_SETTING_NAMES.get(name, name)}={value}")
    return Run(parse_settings(assignments))


def create_lab_runner(
    run: Run,
    scenario: Scenario,
    reporter: ScenarioReporter,
    take: Callable[[str], Any] | None = None,
) -> ScenarioRunner:
    """Return a runner that executes a scenario in a lab run.

    If a UI displays the run, pass its step function as `take`. Raise `InvalidRequestError` if the
    scenario uses a command that the lab does not support.
    """
    take = take or run.take
    emulator = CliEmulator(run, take)
    commands = [step.arguments for step in scenario.steps if step.run]
    missing = emulator.unsupported(
        argv[0] for argv in commands if tuple(argv[:2]) != WITHOUT_CLUSTER
    )
    if missing:
        raise InvalidRequestError(
            f"scenario {scenario.name!r} uses `kvctl {missing[0]}`, which the lab does not support",
            hint="omit --lab to run the scenario on real nodes",
        )
    return ScenarioRunner(
        scenario,
        partial(_execute, emulator),
        reporter,
        keys={key: key for key in scenario.keys},
        clock=lambda: run.cluster.time_s,
        pause=lambda _: take(PAUSE) and None,
        simulated=True,
    )


def _execute(emulator: CliEmulator, arguments: Sequence[str], stdin: bytes) -> CommandResult:
    if tuple(arguments[:2]) == WITHOUT_CLUSTER:
        return run_in_process("", arguments, stdin)
    result = emulator(arguments, stdin)
    stdout = result.stdout(as_json=wants_json(list(arguments)))
    return CommandResult(result.code, stdout, result.stderr)
