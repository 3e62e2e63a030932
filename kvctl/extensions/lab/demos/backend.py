"""A backend that runs a scenario's commands as lab steps instead of on real processes.

Time is simulated, so a demo never waits for a timer. On a terminal, the narration appears below the
lab, where the user can inspect messages, undo steps and try alternatives.
"""

import math
from collections.abc import Callable, Sequence
from typing import Any

import msgspec

from kvctl.cli.app import find_command
from kvctl.cli.parameters import RawValues
from kvctl.cli.parsing import Command
from kvctl.cli.registry import COMMANDS
from kvctl.demos.command_executor import CommandResult, run_on_engine
from kvctl.demos.command_rules import check_command_line, rejected_name
from kvctl.demos.mistakes import Mistakes
from kvctl.demos.runner import ScenarioReporter, ScenarioRunner
from kvctl.demos.scenario import Scenario, ScenarioCluster
from kvctl.demos.step import Step
from kvctl.demos.step_commands import is_endless, runs_program
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import UnsupportedError
from kvctl.extensions.lab.engine.cluster import LabEngine
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.steps.settings import parse_settings
from kvctl_node.config import ClusterConfig
from kvctl_node.errors import ConfigError, InvalidRequestError

WITHOUT_CLUSTER = "config explain"
"""The only command in the demos that needs no cluster."""
_OMIT_LAB_HINT = "omit --lab to run the scenario on real nodes"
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
            hint=_OMIT_LAB_HINT,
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
        elif name == "linearizable":
            assignments += [f"{name}={prefix}" for prefix in value]
        elif value != defaults[name] and name not in ("nodes", "dc", "config"):
            assignments.append(f"{_SETTING_NAMES.get(name, name)}={value}")
    lab = parse_settings(assignments)
    if scenario.cluster.config and _layout(lab.config) != _layout(scenario.cluster.to_config()):
        raise ConfigError(
            "the lab does not support a configuration file's zones, capacities, node names, "
            "consistency level or replicas per data center",
            hint=_OMIT_LAB_HINT,
        )
    return Run(lab)


def _layout(config: ClusterConfig) -> object:
    """Return the parts of a configuration that the lab's settings may be unable to express."""
    nodes = [(node.name, node.dc, node.zone, node.capacity) for node in config.nodes]
    return nodes, config.replicas, config.level


def create_lab_runner(
    run: Run,
    scenario: Scenario,
    reporter: ScenarioReporter,
    take: Callable[[str], Any] | None = None,
    before_command: Callable[[], None] = lambda: None,
) -> ScenarioRunner:
    """Return a runner that executes a scenario in a lab run.

    A UI that displays the run passes two callbacks: `take` executes a step, and `before_command`
    waits until the UI is open. Raise `UnsupportedError` if the scenario uses a command or option
    that the lab does not support.
    """
    take = take or run.take
    engine = LabEngine(run, take)
    try:
        for step in scenario.steps:
            if step.run:
                _check_supported(engine, step)
    except UnsupportedError as error:
        raise UnsupportedError(
            f"scenario {scenario.name!r} {error.message}",
            hint=_OMIT_LAB_HINT,
        ) from error

    def execute(arguments: Sequence[str], stdin: bytes, _: float | None) -> CommandResult:
        before_command()
        return run_on_engine(engine, arguments, stdin)

    return ScenarioRunner(
        scenario,
        execute,
        reporter,
        keys={key: key for key in scenario.keys},
        clock=lambda: run.cluster.time_s,
        pause=lambda seconds: take(f"settle {math.ceil(seconds * 1000)}ms") and None,
        simulated=True,
    )


def find_unsupported(scenario: Scenario, mistakes: Mistakes) -> None:
    """Record the cluster settings and the steps of a scenario that the lab cannot run."""
    if not mistakes.has("cluster"):
        with mistakes.at("cluster"):
            create_lab_run(scenario)
    engine = LabEngine(Run(parse_settings([])))
    for index, step in enumerate(scenario.steps):
        place = ("step", index, "run")
        if step.run and not mistakes.has(*place):
            with mistakes.at(*place):
                try:
                    _check_supported(engine, step)
                    check_command_line(step, scenario.constants(), will_run=True, engine=engine)
                except UnsupportedError as error:
                    error.advice = error.advice or _OMIT_LAB_HINT
                    raise


def _check_supported(engine: Engine, step: Step) -> None:
    """Raise `UnsupportedError` if a command cannot run in the lab.

    The engine must support the command, and the command must have no effects outside the engine.
    The exception is the shell command of `resolve --merge`. The lab cannot stop a command, so it
    compares a timeout with the simulated time after the command has ended.
    """
    arguments = step.arguments
    if step.background:
        raise engine.unsupported("background workloads", "`background`")
    if runs_program(arguments):
        raise engine.unsupported("running programs", f"`kvctl {arguments[0]}`")
    given: RawValues = {}
    try:
        command, rest = find_command(arguments, given)
        if not isinstance(command, Command) or command.path == WITHOUT_CLUSTER:
            return
        command.parse_options(rest, given)
    except InvalidRequestError as error:
        if step.expects_usage_error and "$" not in rejected_name(error):
            return  # No variable can avoid the error, so the command has no effect.
        raise
    if command.needs is None or command.unless in given:
        raise engine.unsupported("commands outside its cluster", f"`kvctl {command.path}`")
    command.check_capabilities(engine, given)
    runs_shell = given.keys() & COMMANDS[arguments[0]].runs_program_with
    if is_endless(arguments) or (step.timeout and runs_shell):
        raise engine.unsupported("stopping a command at a timeout", f"`kvctl {command.path}`")
