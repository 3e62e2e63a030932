"""The puzzle or script that the page has open, and the work that the browser saves for it."""

import hashlib
from collections.abc import Callable, Mapping
from pathlib import Path, PurePosixPath
from typing import Literal

import msgspec

from kvctl.extensions.lab.examples import EXAMPLES, example_text
from kvctl.extensions.lab.puzzles.attempt import Attempt
from kvctl.extensions.lab.puzzles.files import decode_text
from kvctl.extensions.lab.puzzles.progress import FILE, PuzzleProgress, PuzzleRecord
from kvctl.extensions.lab.puzzles.puzzle import find_puzzle, parse_puzzle
from kvctl.extensions.lab.steps.script import parse_script
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.narrated_app import create_script_app
from kvctl.extensions.lab.tui.puzzle_app import create_puzzle_app
from kvctl.text.escaping import escape_unprintable
from kvctl_node.errors import InvalidRequestError, StoreError


class Source(msgspec.Struct, frozen=True):
    """A built-in puzzle or example, or a file. A script without a name is an empty run."""

    kind: Literal["puzzle", "script"]
    name: str
    data: bytes | None = None
    """The contents of the file, or None if the source is built in."""


class SavedWork(msgspec.Struct):
    """An item in the browser's local storage."""

    steps: list[str]
    redo_stack: list[str]
    progress: PuzzleRecord


class Activity:
    """A run that continues from the saved work, if there is any."""

    def __init__(
        self, source: Source, storage: Mapping[str, str], home: Path, *, start_over: bool = False
    ) -> None:
        """Open `source`, using `home` for temporary files. Raise `StoreError` if it is invalid."""
        self.warning = ""
        """Why some of the saved work could not be restored, or ""."""
        name = escape_unprintable(source.name)
        stem = PurePosixPath(name).stem
        text = None if source.data is None else decode_text(source.data, name)
        self._attempt: Attempt | None = None
        if source.kind == "puzzle":
            puzzle = find_puzzle(name) if text is None else parse_puzzle(stem, text, source=name)
            self._attempt = Attempt(puzzle)
            self.key, self.file_name = puzzle.progress_key, f"{puzzle.name}-solution.lab"
            saved = self._load(storage)
            self.run: Run = self._attempt.run
        else:
            content = _builtin_script(name) if text is None else text
            script = self._script = parse_script(content, name)
            self.key = f"script:{hashlib.sha256(content.encode()).hexdigest()[:16]}"
            self.file_name = f"{stem or 'lab'}-run.lab"
            saved = None if start_over else self._load(storage)
            script = script.as_example() if text is None else script
            self.run = (script if saved is None else script._replace(here=0)).run_to_marker()
        if saved and not start_over:
            self._replay(saved, (self._attempt or self.run).take)
        (home / FILE).write_bytes(msgspec.json.encode({self.key: saved.progress} if saved else {}))
        self._progress = PuzzleProgress(home)

    def _load(self, storage: Mapping[str, str]) -> SavedWork | None:
        try:
            if self.key in storage:
                return msgspec.json.decode(storage[self.key], type=SavedWork)
        except msgspec.DecodeError as error:
            self.warning = f"cannot read your saved work: {error}"
        return None

    def _replay(self, saved: SavedWork, take: Callable[[str], object]) -> None:
        for line in saved.steps:
            try:
                take(line)
            except StoreError as error:
                self.warning = f"restored only the steps before `{line}`: {error.message}"
                return
        self.run.redo_stack = saved.redo_stack

    @property
    def work(self) -> str:
        """The text to keep in local storage under `key`."""
        saved = SavedWork(self.run.lines, self.run.redo_stack, self._progress.get(self.key))
        return msgspec.json.encode(saved).decode()

    def create_app(self) -> LabApp:
        """Return the application that `kvctl lab` would show for the run."""
        if self._attempt is None:
            return create_script_app(self._script, self.run)
        return create_puzzle_app(self._attempt, self._progress)


def _builtin_script(name: str) -> str:
    if name and name not in EXAMPLES:
        hint = f"use one of these examples: {', '.join(EXAMPLES)}"
        raise InvalidRequestError(f"unknown example {name!r}", hint)
    return name and example_text(name)
