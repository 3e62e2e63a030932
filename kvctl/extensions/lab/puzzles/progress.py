"""Puzzle progress, stored as `puzzles.json` in the kvctl home directory.

Deleting the file resets all progress.
"""

from pathlib import Path

import msgspec

from kvctl.errors import HomeError
from kvctl.extensions.lab.puzzles.puzzle import Puzzle
from kvctl.paths import home_directory, make_private_directory, write_private_file
from kvctl_node.config.parsing import DECODE_ERRORS, describe_decode_error

FILE = "puzzles.json"


class PuzzleRecord(msgspec.Struct):
    """The user's progress on one puzzle."""

    hints: int = 0
    """The number of hints shown so far."""
    solution: list[str] = []
    """The steps of the shortest solution, or [] if the puzzle is unsolved."""


class PuzzleProgress:
    """The user's progress on all puzzles. Every change is saved immediately, if possible."""

    def __init__(self, home: Path | None = None) -> None:
        """Load the progress file. Raise `HomeError` if it is unreadable or corrupt."""
        self._path = (home or home_directory()) / FILE
        self._puzzles: dict[str, PuzzleRecord] = {}
        self.problem = ""
        """Why the last change could not be saved, or ""."""
        try:
            content = self._path.read_bytes()
        except FileNotFoundError:
            return
        except OSError as error:
            raise HomeError(f"cannot read {self._path}: {error.strerror}") from error
        try:
            self._puzzles = msgspec.json.decode(content, type=dict[str, PuzzleRecord])
        except DECODE_ERRORS as error:
            raise HomeError(
                f"{self._path} is corrupt: {describe_decode_error(error, content)}",
                hint="delete the file to reset your puzzle progress",
            ) from error

    def get(self, key: str) -> PuzzleRecord:
        """Return the progress on the puzzle with the given `Puzzle.progress_key`."""
        return self._puzzles.get(key, PuzzleRecord())

    def next_hint(self, puzzle: Puzzle) -> str:
        """Return the next hint and record that it was shown. Wrap around after the last hint."""
        if not puzzle.hints:
            return "this puzzle has no hints"
        record = self._puzzles.setdefault(puzzle.progress_key, PuzzleRecord())
        index = record.hints % len(puzzle.hints)
        record.hints += 1
        self._write()
        return f"hint {index + 1} of {len(puzzle.hints)}: {puzzle.hints[index]}"

    def record_solution(self, key: str, steps: list[str]) -> None:
        """Save a solution if it is the first or the shortest so far."""
        record = self._puzzles.setdefault(key, PuzzleRecord())
        if not record.solution or len(steps) < len(record.solution):
            record.solution = steps
            self._write()

    def _write(self) -> None:
        try:
            make_private_directory(self._path.parent)
            write_private_file(self._path, msgspec.json.encode(self._puzzles) + b"\n")
        except HomeError as error:
            self.problem = f"your progress was not saved: {error.message}"
        else:
            self.problem = ""
