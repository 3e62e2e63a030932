"""One step of a scenario file: its fields, which `step_rules` validates."""

import msgspec

from kvctl.demos.assertions import Check
from kvctl.demos.variables import Variables
from kvctl.errors import ExitCode
from kvctl.text.durations import parse_duration
from kvctl.text.shell_script import split_command_line
from kvctl_node.errors import ConfigError, InvalidRequestError

LINES_MAX = 100_000
COUNTER = "n"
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
                f"cannot parse command {self.run!r}: {error.message}", hint=error.advice
            ) from error
        if tokens[:1] != ["kvctl"] or len(tokens) < 2:
            raise ConfigError(
                f"{self.run!r} is not a kvctl command",
                hint="write the full command, such as `kvctl get $cart`",
            )
        return tokens[1:]

    @property
    def only_narrates(self) -> bool:
        return not (self.run or self.workload or self.sleep)

    @property
    def expects_usage_error(self) -> bool:
        return self.exit == ExitCode.USAGE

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
