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
from collections.abc import Callable, Iterable
from functools import partial
from itertools import chain, takewhile
from pathlib import Path

import msgspec

from kvctl.cli.app import check_options
from kvctl.cli.guesses.commands import hint_for_command
from kvctl.cli.registry import COMMANDS
from kvctl.demos.assertions import Check
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.output_selectors import validate_pattern, validate_selector
from kvctl.demos.shell_syntax import find_shell_operator
from kvctl.demos.step_commands import is_endless, runs_program
from kvctl.demos.variables import NAME, Variables, variable_names
from kvctl.engine.node_selectors import nodes_by_dc
from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.text.command_hints import wants_json
from kvctl.text.durations import parse_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.shell_split import split_posix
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
LINES_MAX = 100_000
COUNTER = "n"
DIRECTORY = "scenario_dir"
"""The predefined variable that holds the directory of the scenario file."""
FORBIDDEN_COMMANDS = tuple(name for name in COMMANDS if COMMANDS[name].step_kind == "forbidden")
RECORDED_COMMANDS = (
    *(
        "get",
        "put",
        "del",
        "resolve",
        "where",
        "inspect",
        "ring",
        "status",
        "gossip",
        "events",
        "scan",
        "bench",
    ),
    *("partition", "isolate", "link", "clock", "disk", "faults"),
    *("hints", "merkle", "repair", "node"),
)
"""Commands that support `check_json`, because they report their results to `Output.record`."""

_SHELL_HINT = "use `exec -- sh -c 'SCRIPT'` for shell syntax"
_SECTIONS = ("storage", "limits", "timing", "repair")
_HEADER = re.compile(r"^[ \t]*\[\[[ \t]*(step|finally)[ \t]*\]\]", re.MULTILINE)
_ERROR_PATH = re.compile(r" - at `\$\.(step|finally)\[(\d+)\](.*)`$")


class ScenarioError(ConfigError):
    """A scenario file cannot be read, or contains an error."""


class Lines(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """Generates lines to pass to the command's standard input."""

    count: int
    """Number of lines, from 1 to 100,000."""
    line: str
    """Template for each line. `$n` is the line number, starting at 1."""

    def render(self, variables: Variables) -> bytes:
        return b"".join(
            Variables(variables | {COUNTER: number}).expand(self.line).encode() + b"\n"
            for number in range(1, self.count + 1)
        )


class Step(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A step has narration, a command with optional checks, or both."""

    say: str = ""
    """Narration to print before the command runs."""
    run: str = ""
    """Command to run, starting with `kvctl`. For shell syntax, use `kvctl exec -- sh -c`."""
    exit: int | None = None
    """Expected exit code. If omitted, a nonzero exit code makes the run inconclusive."""
    extract: dict[str, str] = {}
    """Fields to extract from text output, as `name = "regular expression"` pairs."""
    let: dict[str, str] = {}
    """Variables to set from the output, as `name = "selector"` pairs."""
    check: list[Check] = []
    """Assertions about the output. If one fails, the scenario fails."""
    require: list[Check] = []
    """Preconditions for the checks. If one is not met, the run is inconclusive."""
    within: str = ""
    """How long to retry the command until the step passes, such as `10s` (default: no retries)."""
    show: list[str] | None = None
    """Selectors for JSON fields to summarize in place of the output. `[]` hides the output."""
    input: Lines | None = None
    """Lines to send to the command's standard input."""
    engine: str | None = None
    """Set to `cassandra` to run the command on a second temporary cluster, of Cassandra nodes."""
    check_json: bool = False
    """Whether selectors use the command's JSON fields, although it prints its normal output."""
    save_context: str = ""
    """Variable to set to the causal context that a `get` or `put` with `-o json` prints."""
    timed: bool = False
    """Whether to show how long the command took, including the time to start it and connect."""
    dashboard: str = ""
    """View that `--dashboard` shows until the next narration, and optionally a node to select, such
    as `vnodes n5` (default: chosen by each command)."""
    slow_motion: bool = False
    """Whether `--dashboard` keeps the cluster in slow motion from this step until the next one."""
    timeout: str = ""
    """Time limit for each attempt, such as `30s`. Reaching it makes the run inconclusive."""

    @property
    def selectors(self) -> dict[str, str]:
        """The selector of each variable that the step sets."""
        return self.let | ({self.save_context: "context"} if self.save_context else {})

    @property
    def arguments(self) -> list[str]:
        """The unexpanded arguments after `kvctl`. Raises `ConfigError` if `run` is invalid."""
        try:
            tokens = split_posix(self.run)
        except ValueError as error:
            raise ConfigError(
                f"cannot parse command {self.run!r}: {_lower_first(str(error))}"
            ) from error
        if tokens[:1] != ["kvctl"] or len(tokens) < 2:
            raise ConfigError(
                f"{self.run!r} is not a kvctl command",
                hint="write the full command, such as `kvctl get $cart`",
            )
        return tokens[1:]

    @property
    def within_s(self) -> float:
        """The retry period in seconds, or 0 if the command runs only once."""
        return parse_duration(self.within, option="within") if self.within else 0.0

    @property
    def timeout_s(self) -> float | None:
        """The time limit in seconds, or None if the step sets none."""
        return parse_duration(self.timeout, option="timeout") if self.timeout else None

    def validate(self, known: set[str]) -> None:
        """Add the step's variables to `known`, or raise `ConfigError` if the step is invalid."""
        if self.engine not in (None, "cassandra"):
            raise ConfigError(
                f"unknown engine {self.engine!r}",
                hint="use `cassandra`, or omit `engine` to use the scenario's main cluster",
            )
        if not self.run:
            if not self.say:
                raise ConfigError("a step must have `say` or `run`")
            if self.let or self.check or self.require or self.exit is not None:
                raise ConfigError(
                    "a step with `let`, `check`, `require` or `exit` must also have `run`"
                )
        else:
            _check_command(self)
        self._check_output_fields()
        checks = (*self.check, *self.require)
        _check_variables_defined((self.say, self.run, self.dashboard), known)
        if self.dashboard:
            parse_view(self.dashboard)
        templates = [
            *self.let.values(),
            *(self.show or ()),
            *chain(*(check.templates() for check in checks)),
        ]
        _check_variables_defined(templates, known | self.selectors.keys())
        for name, selector in self.selectors.items():
            _check_name(name, "variable")
            validate_selector(selector.replace("$", ""))
        for name, pattern in self.extract.items():
            _check_name(name, "field")
            validate_pattern(pattern)
        for selector in self.show or ():
            validate_selector(selector.replace("$", ""))
        for check in checks:
            check.validate()
        if self.input is not None:
            _check_variables_defined((self.input.line,), known | {COUNTER})
            if not 1 <= self.input.count <= LINES_MAX:
                raise ConfigError(f"`input.count` must be between 1 and {LINES_MAX}")
        _ = self.within_s, self.timeout_s  # Accessing the properties validates the durations.
        known.update(self.selectors)

    def _check_output_fields(self) -> None:
        """Raise `ConfigError` if a field needs a kind of output that the command lacks."""
        command = self.arguments[0] if self.run else ""
        prints_json = bool(command) and wants_json(self.arguments)
        if self.extract and (not command or prints_json or self.check_json):
            raise ConfigError(
                "`extract` needs text output",
                hint="run a command without -o json or `check_json`, or use `let`",
            )
        if self.check_json and (prints_json or command not in RECORDED_COMMANDS):
            raise ConfigError(
                "`check_json` does not apply to this command",
                hint=f"use it without -o json, on one of: {', '.join(RECORDED_COMMANDS)}",
            )
        if self.save_context and not (prints_json and command in ("get", "put")):
            raise ConfigError(
                "`save_context` needs a causal context",
                hint="run a command such as `kvctl get KEY -o json`",
            )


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
        raise ScenarioError(
            _locate_error(reason, text, source), hint=unknown_field_hint(error, Scenario)
        ) from error
    for section, steps in (("step", scenario.steps), ("finally", scenario.finally_)):
        if len(steps) > STEPS_MAX:
            raise ScenarioError(
                f"{source}: too many steps ({len(steps)}); the limit is {STEPS_MAX}"
            )
        known = {DIRECTORY, *scenario.keys} if section == "step" else _all_variables(scenario)
        _check_steps(section, steps, text, source, partial(Step.validate, known=known))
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
            _check_name(key, "key")
        _check_variables_defined((scenario.conclusion,), _all_variables(scenario))
    except ConfigError as error:
        raise ScenarioError(f"{source}: {error.message}", hint=error.hint) from error
    return msgspec.structs.replace(scenario, name=name or source, directory=str(folder.absolute()))


def load_scenario(
    path: Path,
    *,
    runs_cleanup: bool = False,
    warn: Callable[[str, str], None] = lambda message, hint: None,
) -> Scenario:
    """Load a scenario file. Raise `ScenarioError` if it is unreadable or invalid.

    Set `runs_cleanup` if the `[[finally]]` steps will run. `warn` receives a message and a hint for
    each step that contains shell syntax.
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
        _warn_of_shell_syntax(section, steps, text, str(path), warn)
        _check_steps(section, steps, text, str(path), _check_options)
        if section == "step" or runs_cleanup:
            _check_steps(section, steps, text, str(path), _check_ends)
    return scenario


def _warn_of_shell_syntax(
    section: str, steps: list[Step], text: str, source: str, warn: Callable[[str, str], None]
) -> None:
    for index, step in enumerate(steps):
        if operator := find_shell_operator(step.run):
            warn(
                f"{source}, {_step_location(section, index, text)}: {operator!r} is passed to the "
                "command as text, because steps do not run in a shell",
                f"{_SHELL_HINT}, or quote the argument if you mean the text",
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


def _check_command(step: Step) -> None:
    arguments = step.arguments
    if arguments[0] in FORBIDDEN_COMMANDS:
        raise ConfigError(
            f"`kvctl {arguments[0]}` is not allowed in a scenario",
            hint="remove this step; a scenario cannot create or shut down its cluster, "
            "run another scenario, or run indefinitely",
        )
    if arguments[0].startswith(("-", "$")):
        raise ConfigError(
            f"expected a command name after `kvctl`, got {arguments[0]!r}",
            hint="put options and variables after the command name",
        )
    if arguments[0] not in COMMANDS:
        raise ConfigError(f"unknown command {arguments[0]!r}", hint=hint_for_command(arguments[0]))
    for argument in takewhile(lambda word: word != "--", arguments):
        if argument in ("-c", "--cluster") or argument.startswith("--cluster="):
            hint = "pass -c to `kvctl run` instead"
            if runs_program(arguments):
                hint = f"put -- before the program and its options, or {hint}"
            elif find_shell_operator(step.run):
                hint = _SHELL_HINT
            raise ConfigError(
                f"{argument} is not allowed in a step: all steps run on the same cluster", hint=hint
            )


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


def _check_variables_defined(texts: Iterable[str], known: set[str]) -> None:
    for text in texts:
        for name in variable_names(text):
            if name not in known:
                hint = f'define it in an earlier step with `let = {{ {name} = "SELECTOR" }}`'
                if known:
                    hint += f", or use one of: {', '.join(sorted(known))}"
                raise ConfigError(f"undefined variable ${name}", hint=hint)


def _check_name(name: str, what: str) -> None:
    if not NAME.match(name):
        raise ConfigError(
            f"invalid {what} name {name!r}",
            hint="use lowercase letters, digits and underscores, starting with a letter",
        )


def _all_variables(scenario: Scenario) -> set[str]:
    selected = (name for step in scenario.steps for name in step.selectors)
    return {DIRECTORY, *scenario.keys, *selected}


def _locate_error(message: str, text: str, source: str) -> str:
    """Rewrite a msgspec error message to give the step and line instead of a JSON path."""
    match = _ERROR_PATH.search(message)
    if match is None:
        return f"{source}: {_lower_first(simplify_reason(message))}"
    location = _step_location(match[1], int(match[2]), text)
    field = match[3].lstrip(".")
    sentence = _lower_first(simplify_reason(message[: match.start()]))
    return f"{source}, {location}: {f'{field}: ' if field else ''}{sentence}"


def _lower_first(sentence: str) -> str:
    return sentence[:1].lower() + sentence[1:]


def _step_location(section: str, index: int, text: str) -> str:
    headers = [match for match in _HEADER.finditer(text) if match[1] == section]
    location = f"{section} {index + 1}"
    if index < len(headers):
        location += f" (line {text.count(chr(10), 0, headers[index].start()) + 1})"
    return location
