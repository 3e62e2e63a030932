"""The JSON output of `kvctl demo` and `kvctl run`."""

from enum import StrEnum
from typing import Any

import msgspec

from kvctl.errors import ExitCode


class Verdict(StrEnum):
    """The result of a check or of an entire scenario."""

    HOLDS = "holds"
    NO = "no"
    UNDECIDED = "undecided"

    @property
    def exit_code(self) -> ExitCode:
        return _EXIT_CODES[self]


_EXIT_CODES = {
    Verdict.HOLDS: ExitCode.DONE,
    Verdict.NO: ExitCode.NO,
    Verdict.UNDECIDED: ExitCode.UNDECIDED,
}


class CheckResult(msgspec.Struct, frozen=True):
    """The result of one check in a demo or scenario."""

    step: int
    """Step number, starting at 1."""
    claim: str
    """Description of what the check asserts."""
    verdict: Verdict
    """`holds` means passed, `no` means failed, and `undecided` means inconclusive."""
    found: Any = None
    """The value that the check selected from the command's output."""
    problem: str = ""
    """Why the check did not pass; empty if it passed."""


class CleanupFailure(msgspec.Struct, frozen=True):
    """A cleanup command that failed after a demo or scenario."""

    command: str
    problem: str
    """How the command failed, such as `exited with code 3`."""

    @property
    def message(self) -> str:
        return f"cleanup command `{self.command}` {self.problem}"


class Result(msgspec.Struct, frozen=True):
    """The result of a demo or scenario."""

    scenario: str
    verdict: Verdict
    """`holds` means passed, `no` means failed, and `undecided` means inconclusive."""
    reason: str
    steps: int
    """Number of steps that were run."""
    checks: list[CheckResult]
    seconds: float
    """Elapsed time in seconds."""
    cleanup_failures: list[CleanupFailure] = []
    """Cleanup commands that failed. With any, the verdict is never `holds`. Only `-c` runs any."""


class Mistake(msgspec.Struct, frozen=True):
    """One mistake in a scenario file."""

    line: int | None
    """Line number, or null if the mistake concerns the whole file."""
    step: str
    """The step that contains it, such as `step 3` or `finally 1`; empty outside the steps."""
    message: str
    hint: str

    def describe(self, source: str) -> str:
        """Return the message, preceded by its location in the file `source`."""
        line = f"line {self.line}" if self.line else ""
        location = f"{self.step} ({line})" if self.step and line else self.step or line
        return f"{source}, {location}: {self.message}" if location else f"{source}: {self.message}"


class ScenarioCheck(msgspec.Struct, frozen=True):
    """The output of `kvctl run --check`."""

    file: str
    mistakes: list[Mistake]
    """The mistakes in the order of their lines, up to 100. Empty if the file is valid."""
