"""The scenario file format, and validation that reports errors by step and line.

    title = "Both sides of a network partition accept writes"
    summary = "one line for the list of demos"
    keys = ["cart"]                      # $cart expands to an unused key

    [cluster]                            # the required cluster; all fields are optional
    nodes = 5
    mode = "sloppy"

    [[step]]
    say = "Find the key's replicas."
    run = "kvctl where $cart"
    check_json = true                    # show the table, but select from the JSON fields
    let = { a = "primaries[0]" }         # sets $a to the first primary replica

    [[step]]
    run = "kvctl faults"
    check_json = true
    within = "10s"                       # retry until the checks pass, for up to 10 seconds
    require = [{ claim = "messages were lost", value = "sum(faults[*].hits)", at_least = 1 }]

See `assertions` for `check` and `require`, and `output_selectors` for `value`. `exit` asserts the
exit code; without it, a nonzero code makes the scenario undecided. `[[finally]]` steps undo changes
to an existing cluster.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from pathlib import Path

import msgspec

from kvctl.cli.app import check_options
from kvctl.cli.registry import COMMANDS
from kvctl.demos.shell_syntax import find_shell_operator
from kvctl.demos.step import SHELL_HINT, Step, lower_first
from kvctl.demos.step_commands import is_endless
from kvctl.demos.variables import check_name, check_variables_defined
from kvctl.demos.workload_rules import WorkloadRules, check_cleanup_step
from kvctl.engine.node_selectors import nodes_by_dc
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.text.escaping import escape_unprintable
from kvctl_node.config import ClusterConfig, LimitsConfig, RepairConfig, StorageConfig, TimingConfig
from kvctl_node.config.loader import load_config
from kvctl_node.config.parsing import (
    DECODE_ERRORS,
    describe_decode_error,
    normalize_text,
    read_toml,
)
from kvctl_node.config.suggestions import simplify_reason, unknown_field_hint
from kvctl_node.errors import ConfigError, StoreError

STEPS_MAX = 200
SCENARIO_BYTES_MAX = 1024 * 1024
DIRECTORY = "scenario_dir"
"""The predefined variable that holds the directory of the scenario file."""
_SECTIONS = ("storage", "limits", "timing", "repair")
_HEADER = re.compile(r"^[ \t]*\[\[[ \t]*(step|finally)[ \t]*\]\]", re.MULTILINE)
_ERROR_PATH = re.compile(r" - at `\$\.(step|finally)\[(\d+)\](.*)`$")

_SYNONYMS = {**dict.fromkeys(("name", "title", "summary"), ("say", "claim")), "directory": ()}
"""The top-level fields that describe a step or a check when they appear in one."""


class ScenarioError(ConfigError):
    """A scenario file cannot be read, or contains an error."""


class ScenarioCluster(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The cluster that the scenario needs. See `kvctl help settings` for the subsections."""

    nodes: int = 5
    """Number of nodes (default: 5)."""
    replicas: int = 3
    """Replication factor N (default: 3)."""
    r: int = 2
    """Read quorum (default: 2)."""
    w: int = 2
    """Write quorum (default: 2)."""
    mode: str = "sloppy"
    """Quorum mode: `sloppy` (the default) or `strict`."""
    dc: dict[str, int] = {}
    """Number of nodes in each data center. Overrides `nodes`, `replicas`, `r` and `w`."""
    partitions: int = 1024
    """Number of token ranges in the ring (default: 1024)."""
    linearizable: list[str] = []
    """Prefixes of the linearizable keys. An empty prefix matches every key."""
    zone: dict[str, str] = {}
    """Zone of each node, by node name."""
    capacity: dict[str, float] = {}
    """Relative capacity of each node, by node name."""
    storage: StorageConfig = StorageConfig()
    """Storage engine settings."""
    limits: LimitsConfig = LimitsConfig()
    """Size and rate limits."""
    timing: TimingConfig = TimingConfig()
    """Timeouts and intervals."""
    repair: RepairConfig = RepairConfig()
    """Anti-entropy repair and tombstone GC settings."""
    config: str = ""
    """Configuration file to use instead of the other fields, relative to the scenario file."""

    @classmethod
    def from_file(cls, path: Path) -> ScenarioCluster:
        """Describe the cluster in a configuration file, or raise `ConfigError`."""
        config = load_config(path)
        return cls(
            nodes=len(config.nodes),
            replicas=config.quorum.n,
            r=config.quorum.r,
            w=config.quorum.w,
            mode=config.quorum.mode,
            dc={dc: len(names) for dc, names in nodes_by_dc(config).items()},
            partitions=config.partitions,
            linearizable=list(config.linearizable),
            config=str(path.absolute()),
            **{name: getattr(config, name) for name in _SECTIONS},
        )

    def to_config(self) -> ClusterConfig:
        """Return the configuration for a temporary cluster, or raise `ConfigError`."""
        options = msgspec.structs.asdict(self)
        if path := options.pop("config"):
            # A temporary cluster has its own name.
            file = msgspec.structs.replace(load_config(Path(path)), name="")
            return new_config("", UpOptions(config=file))[0]
        sections = {name: options.pop(name) for name in _SECTIONS}
        if self.dc:  # The data centers determine the node count and the quorums.
            options.update(nodes=None, replicas=None, r=None, w=None)
        config, _ = new_config("", UpOptions(**options))
        config = msgspec.structs.replace(config, **sections)
        config.validate()
        return config


class Question(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A review question and its answer, shown after the conclusion."""

    ask: str
    answer: str


class Scenario(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A scenario requires only `title` and `step`."""

    title: str
    """Heading printed at the start of the run."""
    steps: list[Step] = msgspec.field(name="step")
    """Steps to run, in order (at most 200)."""
    summary: str = ""
    """One-line description for the list of demos."""
    question: str = ""
    """Question that the scenario answers, printed below the title."""
    conclusion: str = ""
    """Text printed at the end if all checks pass."""
    quiz: list[Question] = []
    """Review questions printed after the conclusion, each with `ask` and `answer`."""
    keys: list[str] = []
    """Variables that expand to unused keys. On an existing cluster, each gets a random suffix."""
    own_cluster_only: bool = False
    """Whether to reject `-c`. Set this if the scenario destroys data or needs a fresh cluster."""
    cluster: ScenarioCluster = ScenarioCluster()
    """Cluster size and settings."""
    finally_: list[Step] = msgspec.field(name="finally", default_factory=list)
    """Cleanup steps for `-c`, which run even after a failure or signal. A command that already
    passed is skipped, unless it is `exec`, clears faults or restores settings."""
    name: str = ""
    """Set by kvctl to the file name without its extension."""
    directory: str = ""
    """Set by kvctl to the absolute path of the file's directory, which is `$scenario_dir`."""

    @property
    def other_engines(self) -> list[str]:
        """The engines that need a cluster in addition to the main one."""
        return sorted({step.engine for step in (*self.steps, *self.finally_) if step.engine})


def parse_scenario(text: str, *, source: str, name: str = "", folder: Path = Path()) -> Scenario:
    """Decode and validate a scenario. Raise `ScenarioError`, naming `source`, if it is invalid.

    `folder` is the value of `$scenario_dir`, and a configuration file is relative to it.
    """
    try:
        scenario = read_toml(text.encode(), Scenario)
    except DECODE_ERRORS as error:
        reason = describe_decode_error(error, text.encode())
        hint = unknown_field_hint(error, Scenario, _SYNONYMS)
        raise ScenarioError(_locate_error(reason, text, source), hint=hint) from error
    for section, steps in (("step", scenario.steps), ("finally", scenario.finally_)):
        if len(steps) > STEPS_MAX:
            raise ScenarioError(
                f"{source}: too many steps ({len(steps)}); the limit is {STEPS_MAX}"
            )
        known = {DIRECTORY, *scenario.keys} if section == "step" else _all_variables(scenario)
        _check_steps(section, steps, text, source, partial(Step.validate, known=known))
    workloads = WorkloadRules()
    _check_steps("step", scenario.steps, text, source, workloads.check)
    _check_steps("finally", scenario.finally_, text, source, check_cleanup_step)
    _check_steps("step", scenario.steps, text, source, workloads.check_finished)
    if not scenario.steps:
        raise ScenarioError(f"{source}: the scenario has no steps", hint="add a [[step]] section")
    try:
        if "\0" in scenario.cluster.config:
            raise ConfigError("`cluster.config` must not contain a null character")
        if scenario.cluster.config:
            _check_config_is_alone(text)
            cluster = ScenarioCluster.from_file(folder / scenario.cluster.config)
            scenario = msgspec.structs.replace(scenario, cluster=cluster)
        scenario.cluster.to_config()
        for key in scenario.keys:
            check_name(key, "key")
        check_variables_defined((scenario.conclusion,), _all_variables(scenario))
    except ConfigError as error:
        raise ScenarioError(f"{source}: {error.message}", hint=error.hint) from error
    return msgspec.structs.replace(scenario, name=name or source, directory=str(folder.absolute()))


def load_scenario(path: Path, *, runs_cleanup: bool = False) -> Scenario:
    """Load a scenario file. Raise `ScenarioError` if it is unreadable or invalid.

    Set `runs_cleanup` if the `[[finally]]` steps will run.
    """
    try:
        with path.open("rb") as file:
            data = file.read(SCENARIO_BYTES_MAX + 1)
    except OSError as error:
        raise ScenarioError(f"cannot read {path}: {error.strerror}") from error
    if len(data) > SCENARIO_BYTES_MAX:
        raise ScenarioError(f"scenario file {path} is larger than {SCENARIO_BYTES_MAX} bytes")
    try:
        text = normalize_text(data).decode("utf-8")
    except DECODE_ERRORS as error:
        raise ScenarioError(
            f"invalid scenario file {path}: {describe_decode_error(error, data)}"
        ) from error
    name = escape_unprintable(path.stem)
    scenario = parse_scenario(text, source=str(path), name=name, folder=path.parent)
    for section, steps in (("step", scenario.steps), ("finally", scenario.finally_)):
        _check_steps(section, steps, text, str(path), _check_shell_syntax)
        _check_steps(section, steps, text, str(path), _check_options)
        if section == "step" or runs_cleanup:
            _check_steps(section, steps, text, str(path), _check_ends)
    return scenario


def _check_shell_syntax(step: Step) -> None:
    """Raise `ConfigError` if the step has a shell operator, which its command would get as text."""
    if operator := find_shell_operator(step.run):
        raise ConfigError(
            f"unexpected {operator!r}: steps do not run in a shell",
            hint=f"{SHELL_HINT}, or quote the argument if you mean the text",
        )


def _check_config_is_alone(text: str) -> None:
    """Raise `ConfigError` if `[cluster]` has another field besides `config`."""
    for field in read_toml(text.encode(), dict)["cluster"]:
        if field != "config":
            raise ConfigError(
                f"`cluster.{field}` cannot be combined with `cluster.config`",
                hint="move the setting to the configuration file",
            )


def _check_steps(
    section: str, steps: list[Step], text: str, source: str, check: Callable[[Step], None]
) -> None:
    """Apply `check` to every step, and raise the first error as a located `ScenarioError`."""
    for index, step in enumerate(steps):
        try:
            check(step)
        except StoreError as error:
            location = _step_location(section, index, text)
            raise ScenarioError(
                f"{source}, {location}: {error.message}", hint=error.hint
            ) from error


def _check_ends(step: Step) -> None:
    """Raise `ConfigError` if the step could never pass, because its command would not exit.

    A step that expects an error can pass, and the runner gives it a timeout.
    """
    if step.run and not (step.timeout or step.exit) and is_endless(step.arguments):
        name = step.arguments[0]
        flags = [f"--{option.rstrip('_')}" for option in COMMANDS[name].endless_without]
        remedy = f"add {' or '.join(flags)}" if flags else "poll with `within = '10s'` instead"
        raise ConfigError(
            f"this `kvctl {name}` command may never exit",
            hint=f"{remedy}, or set `timeout = '10s'` on the step",
        )


def _check_options(step: Step) -> None:
    """Raise `InvalidRequestError` if the step uses an option that its command does not accept."""
    check_options(step.arguments if step.run else ["version"])


def _all_variables(scenario: Scenario) -> set[str]:
    selected = (name for step in scenario.steps for name in step.selectors)
    return {DIRECTORY, *scenario.keys, *selected}


def _locate_error(message: str, text: str, source: str) -> str:
    """Rewrite a msgspec error message to give the step and line instead of a JSON path."""
    match = _ERROR_PATH.search(message)
    if match is None:
        return f"{source}: {lower_first(simplify_reason(message))}"
    location = _step_location(match[1], int(match[2]), text)
    field = match[3].lstrip(".")
    sentence = lower_first(simplify_reason(message[: match.start()]))
    return f"{source}, {location}: {f'{field}: ' if field else ''}{sentence}"


def _step_location(section: str, index: int, text: str) -> str:
    headers = [match for match in _HEADER.finditer(text) if match[1] == section]
    location = f"{section} {index + 1}"
    if index < len(headers):
        location += f" (line {text.count(chr(10), 0, headers[index].start()) + 1})"
    return location
