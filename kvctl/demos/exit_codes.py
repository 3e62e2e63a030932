"""The check of a step's exit code, which is inconclusive if the command did not run."""

from collections.abc import Sequence
from os.path import exists
from pathlib import Path

from kvctl.demos.command_executor import CommandResult
from kvctl.demos.scenario import DIRECTORY
from kvctl.demos.step import Step
from kvctl.errors import ExitCode
from kvctl.schemas.demos import CheckResult, Verdict
from kvctl.text.escaping import escape_unprintable
from kvctl_node.shell_quoting import shell_join

INCONCLUSIVE_CODES = (ExitCode.USAGE, ExitCode.UNREACHABLE, ExitCode.FAILED, ExitCode.TIMED_OUT)
"""Exit codes that reveal nothing about the store, because the command was invalid or did not run.
"""
READING_COMMANDS = ("get", "scan", "dump", "conflicts")
NOT_STARTED = "the program could not be started"
_EXIT_LABELS: dict[int, str] = {
    ExitCode.DONE: "success",
    ExitCode.NO: "negative result",
    ExitCode.USAGE: "usage error",
    ExitCode.UNAVAILABLE: "unavailable",
    ExitCode.INDETERMINATE: "outcome unknown",
    ExitCode.UNREACHABLE: "cluster unreachable",
    ExitCode.CONFLICT: "unresolved siblings",
    ExitCode.UNDECIDED: "inconclusive",
    ExitCode.FAILED: "kvctl failed",
    ExitCode.TIMED_OUT: "timed out",
}


def implicit_assertion(arguments: Sequence[str]) -> str:
    """Return the text of the assertion implied by a step without `exit`: the command succeeds."""
    count = 3 if "--" in arguments[:2] else 2
    return f"`{shell_join('kvctl', *arguments[:count])}` succeeds"


def check_exit_code(
    number: int, step: Step, arguments: Sequence[str], result: CommandResult
) -> CheckResult:
    """Compare a command's exit code with the step's `exit`, which defaults to 0."""
    expected = ExitCode.DONE if step.exit is None else step.exit
    claim = implicit_assertion(arguments)
    if step.exit is not None:
        claim = f"`{arguments[0]}` exits with code {_format_exit_code(expected, arguments, result)}"
    elif step.sample:
        claim = f"`{step.sample}` is measuring"
    if result.problem:
        return CheckResult(number, claim, Verdict.UNDECIDED, None, result.problem)
    if failed_to_start(arguments, result):
        return CheckResult(number, claim, Verdict.UNDECIDED, None, NOT_STARTED)
    if result.code == expected:
        return CheckResult(number, claim, Verdict.HOLDS, result.code)
    is_unavailable_read = arguments[0] in READING_COMMANDS and result.code == ExitCode.UNAVAILABLE
    did_not_run = result.code in INCONCLUSIVE_CODES and not result.is_from_program
    has_unchecked_keys = arguments[0] == "bench" and result.code == ExitCode.UNDECIDED
    is_inconclusive = step.exit is None or did_not_run or is_unavailable_read or has_unchecked_keys
    actual = _format_exit_code(result.code, arguments, result)
    problem = f"expected exit code {int(expected)}, got {actual}"
    verdict = Verdict.UNDECIDED if is_inconclusive else Verdict.NO
    return CheckResult(number, claim, verdict, None, problem)


def failed_to_start(arguments: Sequence[str], result: CommandResult) -> bool:
    """Return True if `exec` exited with an error of its own instead of running its program."""
    return arguments[0] == "exec" and result.code != ExitCode.DONE and not result.is_from_program


def path_advice(directory: str, arguments: Sequence[str], error: str) -> str:
    """Return advice if an error names a file that exists only beside the scenario, or else ""."""
    for argument in arguments[1:]:
        path = argument.partition("=")[2] if argument.startswith("--") else argument
        is_only_beside = exists(Path(directory, path)) and not exists(path)  # noqa: PTH110 - `Path.exists` can raise
        if path and is_only_beside and Path(path).name in error:
            name = escape_unprintable(path)
            return (
                "; steps run in the current directory, so use "
                f"`${DIRECTORY}/{name}` for the file beside the scenario"
            )
    return ""


def _format_exit_code(code: int, arguments: Sequence[str], result: CommandResult) -> str:
    if result.is_from_program:
        return str(int(code))
    is_missing_key = code == ExitCode.NO and arguments[0] == "get"
    label = "key not found" if is_missing_key else _EXIT_LABELS.get(code)
    return f"{int(code)} ({label})" if label else str(int(code))
