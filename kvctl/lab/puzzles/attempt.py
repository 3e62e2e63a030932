"""Somebody's way to the goal of a puzzle."""

from __future__ import annotations

from kvctl.lab.assertions.parser import Finding
from kvctl.lab.puzzles.puzzle import Puzzle
from kvctl.lab.steps.args import StepError
from kvctl.lab.steps.session import HERE, Run, Taken
from kvctl.lab.steps.settings import CLUSTER, read_settings


class Attempt:
    """A run of the puzzle's cluster, with a goal."""

    def __init__(self, puzzle: Puzzle) -> None:
        self.puzzle = puzzle
        self.run = Run(puzzle.script.settings)

    @property
    def finding(self) -> Finding:
        """Whether the goal is reached, and what is missing."""
        return self.puzzle.goal.look(self.run.cluster)

    def take(self, line: str) -> Taken | None:
        """Take a step. Raises `StoreError` if it is not possible, or not allowed here.

        Two lines of a file that was saved are no steps: the first, which names the cluster, and
        the one where it opens.
        """
        words = line.split()
        if words == [HERE]:
            return None
        if words[0] == CLUSTER:
            if read_settings(words[1:]).config != self.run.settings.config:
                raise StepError(
                    "the `cluster` line does not match this puzzle's settings",
                    hint=f"remove the line, or use `{self.run.settings.line}`",
                )
            return None
        said = {words[0], *(f"-{word.lstrip('-')}" for word in words if word.startswith("-"))}
        for banned in self.puzzle.banned:
            if banned in said or f"-{banned.lstrip('-')}" in said:
                raise StepError(f"{banned} is not allowed in this puzzle")
        return self.run.take(line)
