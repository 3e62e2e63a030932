"""Validation of history lines, and the error that reports each cause of a problem once."""

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

import msgspec

from kvctl.errors import ExitCode, KvctlError
from kvctl.extensions.check.history.operation import NEMESIS, parse_fault_note
from kvctl.schemas.history import HistoryLine, LineType
from kvctl.text.problem_summary import ProblemSummary

_TYPES = frozenset(LineType)


class Problem(NamedTuple):
    """An invalid line. Problems with the same `cause` are reported together."""

    number: int
    cause: str
    detail: str = ""

    @property
    def message(self) -> str:
        return f"{self.cause} ({self.detail})" if self.detail else self.cause


class HistoryError(KvctlError):
    """The input is not a valid history.

    The message names each cause once, with a count and line numbers.

    Args:
        problems: A description of each problem.
        hint: A suggestion for fixing the input.
    """

    exit_code = ExitCode.USAGE

    def __init__(self, problems: Sequence[str], hint: str = "") -> None:
        self.problems = tuple(problems)
        """One message for each invalid line, or a single message if the input is unreadable."""
        super().__init__("; ".join(problems), hint=hint)

    @classmethod
    def from_problems(cls, problems: Iterable[Problem], hint: str = "") -> HistoryError:
        """Create an error that groups problems by cause.

        Args:
            problems: The invalid lines, in any order.
            hint: A suggestion for fixing the input.

        Returns:
            An error whose message names each cause once, with a count and line numbers.
        """
        ordered = sorted(problems, key=attrgetter("number"))
        summary = ProblemSummary()
        for problem in ordered:
            summary.add(problem.number, problem.message, cause=problem.cause)
        error = cls(summary.lines(), hint)
        error.problems = tuple(f"line {problem.number}: {problem.message}" for problem in ordered)
        return error


NumberedInvocation = tuple[int, HistoryLine]
"""The line number and the content of an invocation."""


def type_problem(number: int, type: object) -> Problem | None:
    """Return a problem unless `type` is a `LineType`."""
    if type in _TYPES:
        return None
    return Problem(number, f"type must be one of {', '.join(LineType)}", f"found {type!r}")


def find_problem(
    number: int,
    line: HistoryLine,
    previous: HistoryLine | None,
    in_flight: NumberedInvocation | None,
) -> Problem | None:
    """Return the reason that `line` cannot follow `previous`, or None if it can.

    `in_flight` is the invocation that the line's process has not completed yet, if any.
    """
    if previous is not None and line.index <= previous.index:
        return Problem(number, "indexes must increase", f"{line.index} follows {previous.index}")
    if previous is not None and line.time < previous.time:
        return Problem(
            number, "entries must be in time order", f"{line.time} follows {previous.time}"
        )
    if problem := type_problem(number, line.type):
        return problem
    if line.process != NEMESIS:
        return _pairing_problem(number, line, in_flight)
    try:
        parse_fault_note(line)
    except msgspec.ValidationError as error:
        return Problem(number, "invalid fault description", str(error))
    return None


def _pairing_problem(
    number: int, line: HistoryLine, in_flight: NumberedInvocation | None
) -> Problem | None:
    if in_flight is None:
        if line.type == LineType.INVOKE:
            return None
        detail = f"{line.f} by process {line.process}"
        return Problem(number, "completion without an invocation", detail)
    first, invocation = in_flight
    if line.type == LineType.INVOKE:
        detail = f"process {line.process} invoked {invocation.f} on line {first}"
        return Problem(number, "invocation while another operation is in flight", detail)
    if (line.f, line.key) != (invocation.f, invocation.key):
        detail = (
            f"{line.f} on key {line.key}, but line {first} has {invocation.f} on key "
            f"{invocation.key}"
        )
        return Problem(number, "completion does not match its invocation", detail)
    return None
