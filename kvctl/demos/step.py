"""One step of a scenario file: its fields and their validation."""

from __future__ import annotations

from itertools import chain, takewhile

import msgspec

from kvctl.cli.guesses.commands import hint_for_command
from kvctl.cli.parsing import wants_json
from kvctl.cli.registry import COMMANDS
from kvctl.demos.assertions import Check
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.output_selectors import validate_pattern, validate_selector
from kvctl.demos.shell_syntax import find_shell_operator
from kvctl.demos.step_commands import runs_program
from kvctl.demos.variables import Variables, check_name, check_variables_defined
from kvctl.text.durations import parse_duration
from kvctl.text.shell_script import split_command_line
from kvctl_node.errors import ConfigError, InvalidRequestError

LINES_MAX = 100_000
COUNTER = "n"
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
        "timeline",
        "scan",
        "bench",
    ),
    *("partition", "isolate", "link", "clock", "disk", "faults"),
    *("hints", "merkle", "repair", "node"),
)
"""Commands that support `check_json`, because they report their results to `Output.record`."""

SHELL_HINT = "use `exec -- sh -c 'SCRIPT'` for shell syntax"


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
    """A step has narration, a pause, an action with optional checks, or any combination of them.

    The action is one of `run`, `sample`, `stop` and `wait`.
    """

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
    sleep: str = ""
    """How long to pause before the action and before each retry, such as `2s`."""
    background: str = ""
    """Name under which the `bench` or `exec` command keeps running as a workload."""
    ready: str = ""
    """Regular expression for what a background program prints when it is ready."""
    sample: str = ""
    """Background `bench` whose metrics since the previous sample to show and check."""
    since: str = ""
    """Later start for a sample: `step` for this step's `sleep`, or `command` for the last `run`."""
    stop: str = ""
    """Workload to stop and then check."""
    wait: str = ""
    """Workload to wait for and then check."""

    @property
    def workload(self) -> str:
        """The name of the workload that the step samples, stops or waits for, or else ""."""
        return self.sample or self.stop or self.wait

    @property
    def selectors(self) -> dict[str, str]:
        """The selector of each variable that the step sets."""
        return self.let | ({self.save_context: "context"} if self.save_context else {})

    @property
    def arguments(self) -> list[str]:
        """The unexpanded arguments after `kvctl`. Raises `ConfigError` if `run` is invalid."""
        try:
            tokens = split_command_line(self.run)
        except InvalidRequestError as error:
            raise ConfigError(
                f"cannot parse command {self.run!r}: {error.message}", hint=error.hint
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

    @property
    def sleep_s(self) -> float:
        """The pause in seconds, or 0 if the step has none."""
        return parse_duration(self.sleep, option="sleep") if self.sleep else 0.0

    def fields_set(self, *names: str) -> list[str]:
        """Return those of the named fields that do not have their default values."""
        default = Step()
        return [name for name in names if getattr(self, name) != getattr(default, name)]

    def validate(self, known: set[str]) -> None:
        """Add the step's variables to `known`, or raise `ConfigError` if the step is invalid."""
        if self.engine not in (None, "cassandra"):
            raise ConfigError(
                f"unknown engine {self.engine!r}",
                hint="use `cassandra`, or omit `engine` to use the scenario's main cluster",
            )
        self._check_action()
        arguments = self.arguments if self.run else []
        if not self.workload:
            self.check_output_fields(arguments)
        checks = (*self.check, *self.require)
        check_variables_defined((self.say, *arguments, self.dashboard), known)
        if self.dashboard:
            parse_view(self.dashboard)
        templates = [
            *self.let.values(),
            *(self.show or ()),
            *chain(*(check.templates() for check in checks)),
        ]
        check_variables_defined(templates, known | self.selectors.keys())
        for name, selector in self.selectors.items():
            check_name(name, "variable")
            validate_selector(selector.replace("$", ""))
        for name, pattern in self.extract.items():
            check_name(name, "field")
            validate_pattern(pattern)
        for selector in self.show or ():
            validate_selector(selector.replace("$", ""))
        for check in checks:
            check.validate()
        if self.input is not None:
            check_variables_defined((self.input.line,), known | {COUNTER})
            if not 1 <= self.input.count <= LINES_MAX:
                raise ConfigError(f"`input.count` must be between 1 and {LINES_MAX}")
        _ = self.within_s, self.timeout_s, self.sleep_s  # This validates the durations.
        known.update(self.selectors)

    def _check_action(self) -> None:
        actions = self.fields_set("run", "sample", "stop", "wait")
        if len(actions) > 1:
            raise ConfigError(
                f"a step cannot have both `{actions[0]}` and `{actions[1]}`",
                hint="split it into two steps",
            )
        if not (actions or self.say or self.sleep):
            raise ConfigError("a step must have `say`, `run`, `sleep`, `sample`, `stop` or `wait`")
        if not actions and self.fields_set("let", "check", "require", "exit"):
            raise ConfigError(
                "a step with `let`, `check`, `require` or `exit` must also have `run`",
                hint="to check a workload, use `sample`, `stop` or `wait`",
            )
        if self.run:
            _check_command(self)

    def check_output_fields(self, arguments: list[str]) -> None:
        """Raise `ConfigError` if a field needs a kind of output that the command lacks."""
        command = arguments[0] if arguments else ""
        prints_json = bool(command) and wants_json(arguments)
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
                hint = SHELL_HINT
            raise ConfigError(
                f"{argument} is not allowed in a step: all steps run on the same cluster", hint=hint
            )


def lower_first(sentence: str) -> str:
    return sentence[:1].lower() + sentence[1:]
