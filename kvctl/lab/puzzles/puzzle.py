"""The puzzle file format and the bundled puzzle library.

A puzzle file is a lab script that solves the puzzle, so `kvctl lab --script` can also run it. The
goal is the assertion on the last line, and any sequence of steps that satisfies it is a solution.

    # Title
    # The task.
    # not allowed: -w set             banned verbs and options
    # hint: A first hint.             repeatable; the last hint nearly gives the answer
    # phenomenon: a stale read        the standard term, shown when the puzzle is solved
    # cause: Why it happens.          must be true of every solution
    cluster r=1 w=1

    # The reason for the next step.
    put cart apples
    expect old(cart) > 0
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from kvctl.lab.assertions.parser import Assertion, parse_assertion
from kvctl.lab.steps.script import Script, parse_script
from kvctl_node.errors import InvalidRequestError

LIBRARY = Path(__file__).parent / "library"
HINT, BANNED = "hint: ", "not allowed: "
PHENOMENON, CAUSE = "phenomenon: ", "cause: "
EXPECT = "expect "


class Puzzle(NamedTuple):
    """A parsed puzzle file."""

    number: int
    name: str
    title: str
    task: str
    banned: tuple[str, ...]
    """The verbs and options that steps may not use."""
    hints: tuple[str, ...]
    phenomenon: str
    """The standard term for the goal state, with its article."""
    cause: str
    goal: Assertion
    text: str
    """The source of the file, which is also the reference solution."""

    @property
    def lesson(self) -> tuple[str, str]:
        """Two sentences for the solver: the name of the phenomenon, and why it happened."""
        return f"This is {self.phenomenon}.", self.cause

    @property
    def script(self) -> Script:
        """The reference solution as a parsed script."""
        return parse_script(self.text, self.name)

    @property
    def solution(self) -> list[str]:
        """The steps of the reference solution, including its `#` comment lines."""
        _, _, body = self.text.partition("\ncluster")
        _, *lines = body.splitlines()
        return [line for line in lines if line]


def parse_puzzle(name: str, text: str) -> Puzzle:
    """Parse a puzzle file. `name` is the file's stem, in the form NUMBER-NAME."""
    head = text.partition("\ncluster")[0].splitlines()
    title, *header_lines = [line.removeprefix("# ") for line in head]
    number, _, plain_name = name.partition("-")
    goal = text.rstrip().splitlines()[-1].removeprefix(EXPECT)

    def labeled(label: str) -> tuple[str, ...]:
        return tuple(line.removeprefix(label) for line in header_lines if line.startswith(label))

    [phenomenon], [cause] = labeled(PHENOMENON), labeled(CAUSE)
    return Puzzle(
        number=int(number),
        name=plain_name,
        title=title,
        task=" ".join(
            line for line in header_lines if not line.startswith((HINT, BANNED, PHENOMENON, CAUSE))
        ),
        banned=tuple(word for line in labeled(BANNED) for word in line.split()),
        hints=labeled(HINT),
        phenomenon=phenomenon,
        cause=cause,
        goal=parse_assertion(goal),
        text=text,
    )


def all_puzzles() -> list[Puzzle]:
    """Return the bundled puzzles, ordered from easy to hard."""
    paths = sorted(LIBRARY.glob("*.lab"))
    return [parse_puzzle(path.stem, path.read_text(encoding="utf-8")) for path in paths]


def find_puzzle(name: str) -> Puzzle:
    """Return the puzzle with the given name or number, or raise `InvalidRequestError`."""
    puzzles = all_puzzles()
    for puzzle in puzzles:
        if name in (puzzle.name, str(puzzle.number)):
            return puzzle
    raise InvalidRequestError(
        f"unknown puzzle {name!r}",
        hint=f"use one of these puzzles: {', '.join(puzzle.name for puzzle in puzzles)}",
    )
