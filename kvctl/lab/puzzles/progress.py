"""Which puzzles somebody has solved, and how many hints were shown: `puzzles.json` in kvctl's home.

Whoever removes the file begins anew.
"""

from __future__ import annotations

from pathlib import Path

import msgspec

from kvctl.errors import HomeError
from kvctl.lab.puzzles.puzzle import Puzzle
from kvctl.paths import home_directory, make_private_directory, write_private_file
from kvctl_node.config.parsing import UNREADABLE, why_unreadable

FILE = "puzzles.json"


class Past(msgspec.Struct):
    """What became of one puzzle so far."""

    hints: int = 0
    """How many were shown."""
    solution: list[str] = []
    """The steps with which it was solved, [] if it was not."""


class Progress:
    """What is kept; each change is written at once."""

    def __init__(self, home: Path | None = None) -> None:
        """Raises `HomeError` if the file cannot be read."""
        self._path = (home or home_directory()) / FILE
        self._puzzles: dict[str, Past] = {}
        try:
            content = self._path.read_bytes()
        except FileNotFoundError:
            return
        except OSError as error:
            raise HomeError(f"cannot read {self._path}: {error.strerror}") from error
        try:
            self._puzzles = msgspec.json.decode(content, type=dict[str, Past])
        except UNREADABLE as error:
            raise HomeError(
                f"{self._path} is corrupt: {why_unreadable(error, content)}",
                hint="delete the file to reset your puzzle progress",
            ) from error

    def of(self, name: str) -> Past:
        """What became of a puzzle."""
        return self._puzzles.get(name, Past())

    def next_hint(self, puzzle: Puzzle) -> str:
        """One more hint is shown; after the last they begin again."""
        past = self._puzzles.setdefault(puzzle.name, Past())
        place = past.hints % len(puzzle.hints)
        past.hints += 1
        self._write()
        return f"hint {place + 1} of {len(puzzle.hints)}: {puzzle.hints[place]}"

    def solve(self, name: str, steps: list[str]) -> None:
        """It is solved. The shortest solution is kept."""
        past = self._puzzles.setdefault(name, Past())
        if not past.solution or len(steps) < len(past.solution):
            past.solution = steps
            self._write()

    def _write(self) -> None:
        make_private_directory(self._path.parent)
        write_private_file(self._path, msgspec.json.encode(self._puzzles) + b"\n")
