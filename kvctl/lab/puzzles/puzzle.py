"""A puzzle: a state that somebody is to bring about.

Each is a run that solves it, as a file that `kvctl lab --script` plays, too. Its goal is the claim
in the last line. So whatever steps lead there, they solve it.

    # Title
    # What is to be done.
    # not allowed: -w set             words that no step may have
    # hint: A first hint.             as many as are useful, the last one nearly tells
    # phenomenon: a stale read        the standard term, shown when the puzzle is solved
    # cause: Why it happens.          must be true of every solution
    cluster r=1 w=1

    # Why the next step is taken.
    put cart apples
    expect old(cart) > 0
"""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from kvctl.lab.assertions.parser import Claim, read_claim
from kvctl.lab.steps.script import Script, read_script
from kvctl_node.errors import InvalidRequestError

LIBRARY = Path(__file__).parent / "library"
HINT, BANNED = "hint: ", "not allowed: "
PHENOMENON, CAUSE = "phenomenon: ", "cause: "
EXPECT = "expect "


class Puzzle(NamedTuple):
    """A file of the library, read."""

    number: int
    name: str
    title: str
    task: str
    banned: tuple[str, ...]
    """Words that no step may have."""
    hints: tuple[str, ...]
    phenomenon: str
    """The standard term for the goal state, with its article."""
    cause: str
    goal: Claim
    text: str
    """The whole file, which is a solution."""

    @property
    def lesson(self) -> tuple[str, str]:
        """Two sentences for the solver: the name of the phenomenon, and why it happened."""
        return f"This is {self.phenomenon}.", self.cause

    @property
    def script(self) -> Script:
        """The run that solves it."""
        return read_script(self.text, self.name)

    @property
    def solution(self) -> list[str]:
        """Its steps, with a line that begins with `#` before those that need an explanation."""
        _, _, body = self.text.partition("\ncluster")
        _, *lines = body.splitlines()
        return [line for line in lines if line]


def read_puzzle(name: str, text: str) -> Puzzle:
    """Read a file of the library."""
    head = text.partition("\ncluster")[0].splitlines()
    title, *more = [line.removeprefix("# ") for line in head]
    number, _, plain_name = name.partition("-")
    goal = text.rstrip().splitlines()[-1].removeprefix(EXPECT)

    def labeled(label: str) -> tuple[str, ...]:
        return tuple(line.removeprefix(label) for line in more if line.startswith(label))

    [phenomenon], [cause] = labeled(PHENOMENON), labeled(CAUSE)
    return Puzzle(
        number=int(number),
        name=plain_name,
        title=title,
        task=" ".join(
            line for line in more if not line.startswith((HINT, BANNED, PHENOMENON, CAUSE))
        ),
        banned=tuple(word for line in labeled(BANNED) for word in line.split()),
        hints=labeled(HINT),
        phenomenon=phenomenon,
        cause=cause,
        goal=read_claim(goal),
        text=text,
    )


def all_puzzles() -> list[Puzzle]:
    """All of them, from easy to hard."""
    paths = sorted(LIBRARY.glob("*.lab"))
    return [read_puzzle(path.stem, path.read_text(encoding="utf-8")) for path in paths]


def puzzle_named(name: str) -> Puzzle:
    """The puzzle of this name or number. Raises `InvalidRequestError`."""
    puzzles = all_puzzles()
    for one in puzzles:
        if name in (one.name, str(one.number)):
            return one
    raise InvalidRequestError(
        f"unknown puzzle {name!r}",
        hint=f"use one of these puzzles: {', '.join(one.name for one in puzzles)}",
    )
