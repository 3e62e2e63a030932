"""The verdict on one solution, and the limits that are the same on every machine."""

from collections.abc import Sequence
from enum import StrEnum
from typing import NamedTuple, NoReturn

from kvctl.extensions.lab.puzzles.attempt import Attempt, typographic_quote_note
from kvctl.extensions.lab.puzzles.files import LimitError, check_line, read_lines
from kvctl.extensions.lab.puzzles.puzzle import Puzzle
from kvctl.extensions.lab.puzzles.rules import ForbiddenError
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.script import NumberedLine, ScriptError
from kvctl.schemas.lab import LabGrade
from kvctl.text.durations import format_duration, parse_duration
from kvctl_node.errors import StoreError

STEPS_MAX = 1000
SIMULATED_S_MAX = 600.0
REASON_CHARS_MAX = 400
_TOO_LONG = f"the solution takes more than {format_duration(SIMULATED_S_MAX)} of simulated time"


class Verdict(StrEnum):
    """The outcome of grading a solution."""

    PASSED = "passed"
    UNSOLVED = "unsolved"
    """Every step ran, but the goal never held."""
    FORBIDDEN = "forbidden"
    """The solution breaks a rule, or declares a different cluster."""
    INVALID = "invalid"
    """The file is unreadable, or a step is malformed or impossible."""
    LIMIT = "limit"
    ERROR = "error"
    """kvctl itself failed."""


class Submission(NamedTuple):
    """A solution to grade."""

    path: str
    lines: Sequence[NumberedLine] | None = None
    """The solution, or None to read it from `path`."""
    problem: str = ""
    """The reason why there is nothing to grade, if `path` is a directory."""

    def grade(
        self, verdict: Verdict, reason: str, steps: int = 0, line: int | None = None
    ) -> LabGrade:
        """Return a grade for this submission."""
        if len(reason) > REASON_CHARS_MAX:
            reason = f"{reason[:REASON_CHARS_MAX]}..."
        file, reason = (
            text.encode(errors="surrogateescape").decode(errors="backslashreplace")
            for text in (self.path, reason)
        )
        return LabGrade(file, verdict is Verdict.PASSED, verdict.value, steps, line, reason)


EMPTY = Submission("", ())


class _OutOfTimeError(Exception):
    """The simulated clock reached its limit. No step handler catches this error."""


def _stop_simulation() -> NoReturn:
    raise _OutOfTimeError


def require_unsolved(puzzle: Puzzle) -> None:
    """Raise `ScriptError` if the goal holds from the start, so that any solution would pass."""
    if Attempt(puzzle).goal_result.holds:
        raise ScriptError(
            f"line {puzzle.body[-1].number} of {puzzle.source}: the goal holds before any step",
            hint="add a condition that takes work, such as `and acked(cart) > 0`",
        )


class Grader:
    """The grading of one submission."""

    def __init__(self, puzzle: Puzzle, submission: Submission) -> None:
        self._submission = submission
        self._attempt = Attempt(puzzle._replace(is_strict=True))

    def run(self) -> LabGrade:
        """Run the submission and return its grade."""
        attempt, (path, lines, problem) = self._attempt, self._submission
        if problem:
            return self.conclude(Verdict.INVALID, problem)
        try:
            # A link could lead to the reference solution, or to a file that the reason would quote.
            lines = read_lines(path, follow_links=False) if lines is None else lines
            self._check_limits([line for line in lines if not line.is_comment])
            attempt.run.cluster.time.after(SIMULATED_S_MAX, _stop_simulation)
            for _ in attempt.play(lines):
                pass
        except _OutOfTimeError:
            return self.conclude(Verdict.LIMIT, _TOO_LONG)
        except LimitError as error:
            return self.conclude(Verdict.LIMIT, error.message)
        except ForbiddenError as error:
            return self.conclude(Verdict.FORBIDDEN, error.message)
        except StoreError as error:
            note = typographic_quote_note([attempt.line.text] if attempt.line else [])
            return self.conclude(Verdict.INVALID, error.message + note)
        result = attempt.goal_result
        if result.holds:
            return self.conclude(Verdict.PASSED, result.reason)
        return self._submission.grade(Verdict.UNSOLVED, result.reason, len(attempt.run.history))

    def conclude(self, verdict: Verdict, reason: str) -> LabGrade:
        """Return a grade that refers to the current line."""
        line, steps = self._attempt.line, len(self._attempt.run.history)
        return self._submission.grade(verdict, reason, steps, line.number if line else None)

    def _check_limits(self, lines: Sequence[NumberedLine]) -> None:
        """Reject a solution that is certain to exceed a limit, without running it."""
        steps, seconds = 0, 0.0
        for line in lines:
            self._attempt.line = line
            check_line(line)
            if self._attempt.check(line.text):
                steps += 1
                seconds += _requested_seconds(line.text)
            if steps > STEPS_MAX:
                raise LimitError(f"the solution has more than {STEPS_MAX:,} steps")
            if seconds > SIMULATED_S_MAX:
                raise LimitError(_TOO_LONG)


def _requested_seconds(line: str) -> float:
    """Return the time by which a step explicitly advances the clock."""
    kind, args = parse_step(line)
    durations = args.positional if kind.verb in ("time", "settle") else []
    if kind.verb == "bench" and "time" in args.options:
        durations = [args.options["time"]]
    return sum(parse_duration(text, option="TIME") for text in durations)
