"""A user's attempt to solve a puzzle."""

from __future__ import annotations

from kvctl.lab.assertions.parser import AssertionResult
from kvctl.lab.puzzles.puzzle import Puzzle
from kvctl.lab.steps.args import StepError
from kvctl.lab.steps.session import HERE, Run, StepResult
from kvctl.lab.steps.settings import CLUSTER, parse_settings


class Attempt:
    """A run that enforces a puzzle's rules and tracks its goal."""

    def __init__(self, puzzle: Puzzle) -> None:
        self.puzzle = puzzle
        self.run = Run(puzzle.script.settings)

    @property
    def goal_result(self) -> AssertionResult:
        """The result of evaluating the puzzle's goal against the current state."""
        return self.puzzle.goal.evaluate(self.run.cluster)

    def take(self, line: str) -> StepResult | None:
        """Execute a step. Raise `StoreError` if it is impossible or banned in this puzzle.

        Return None for the `cluster` and `here` lines of a saved script, which are not steps.
        """
        tokens = line.split()
        if tokens == [HERE]:
            return None
        if tokens[0] == CLUSTER:
            if parse_settings(tokens[1:]).config != self.run.settings.config:
                raise StepError(
                    "the `cluster` line does not match this puzzle's settings",
                    hint=f"remove the line, or use `{self.run.settings.line}`",
                )
            return None
        terms = {tokens[0], *(f"-{token.lstrip('-')}" for token in tokens if token.startswith("-"))}
        for banned in self.puzzle.banned:
            if banned in terms or f"-{banned.lstrip('-')}" in terms:
                raise StepError(f"{banned} is not allowed in this puzzle")
        return self.run.take(line)
