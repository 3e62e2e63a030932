"""A user's attempt to solve a puzzle."""

import re
from collections.abc import Iterable, Iterator

from kvctl.errors import RefutedError
from kvctl.extensions.lab.assertions.parser import AssertionResult
from kvctl.extensions.lab.puzzles.puzzle import Puzzle
from kvctl.extensions.lab.puzzles.rules import ForbiddenError, check_step
from kvctl.extensions.lab.steps.args import split_words
from kvctl.extensions.lab.steps.script import NumberedLine
from kvctl.extensions.lab.steps.session import HERE, Run, StepResult
from kvctl.extensions.lab.steps.settings import CLUSTER, parse_settings
from kvctl_node.errors import StoreError

_TYPOGRAPHIC_QUOTE = re.compile(r"(?<![^\s='])[“”„‘’‚«»][^\s']{0,40}")
"""Matches a word that starts with a quote from a word processor, but not an apostrophe."""


class Attempt:
    """A run that enforces a puzzle's rules and tracks its goal."""

    def __init__(self, puzzle: Puzzle) -> None:
        self.puzzle = puzzle
        self.run = Run(puzzle.settings)
        self.line: NumberedLine | None = None
        """The line that `play` handled last."""

    @property
    def goal_result(self) -> AssertionResult:
        """The result of evaluating the puzzle's goal against the current state."""
        result = self.puzzle.goal.evaluate(self.run.cluster)
        if result.holds:
            return result
        return result._replace(reason=result.reason + typographic_quote_note(self.run.lines))

    def check(self, line: str) -> bool:
        """Raise `StoreError` if a line is malformed or forbidden. Return whether it is a step.

        A saved script also has comments and `cluster` and `here` lines, which are not steps.
        """
        return _check_line(self.puzzle, line)

    def grading_warning(self, lines: Iterable[str]) -> str:
        """Return why the stricter rules of grading would reject a solution, or ""."""
        graded = self.puzzle._replace(is_strict=True)
        try:
            for line in lines:
                _check_line(graded, line)
        except StoreError as error:
            return f"`kvctl lab grade` would reject this solution: {error.message}"
        return ""

    def take(self, line: str) -> StepResult | None:
        """Execute a line, and return None if it is not a step.

        Raise `StoreError` if the step is impossible or forbidden.
        """
        return self.run.take(line) if self.check(line) else None

    def play(self, solution: Iterable[NumberedLine]) -> Iterator[StepResult]:
        """Execute a solution until the goal holds, yielding the result of each step.

        In a strict puzzle, the lines after that point must follow the rules too. Raise `StoreError`
        if a line is rejected; `self.line` is then that line.
        """
        lines = [line for line in solution if not line.is_comment]
        if self.puzzle.is_strict:
            for self.line in lines:
                self.check(self.line.text)
        for self.line in lines:
            try:
                step = self.take(self.line.text)
            except RefutedError:
                continue  # Only the puzzle's goal counts, not the solution's own `expect` steps.
            if step is not None:
                yield step
                if self.goal_result.holds:
                    return


def typographic_quote_note(lines: Iterable[str]) -> str:
    """Return a clause to append to a failure's reason if a step has such quotes, or ""."""
    for line in lines:
        if word := _TYPOGRAPHIC_QUOTE.search(line.partition("#")[0]):
            return f"; the typographic quotes in {word[0]} count as text, so use straight quotes"
    return ""


def _check_line(puzzle: Puzzle, line: str) -> bool:
    words = split_words(line)
    if words in ([], [HERE]):
        return False
    if words[0] != CLUSTER:
        check_step(line, puzzle.forbidden)
        return True
    given, own = parse_settings(words[1:]), puzzle.settings
    if given.config != own.config or (puzzle.is_strict and given.seed != own.seed):
        raise ForbiddenError(
            f"the `cluster` line does not match this puzzle, which uses `{own.line}`",
            hint="remove the line, or copy it from the puzzle",
        )
    return False
