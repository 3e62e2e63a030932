"""Runs as text files: a line for the cluster, then a step a line.

    # what a crash between storing and answering does
    cluster nodes=3 seed=7

    put cart apples --via n1
    crash n2 --before-answer

Empty lines and what follows a `#` are for people. Without a line for the cluster it has three
nodes. On the dashboard a file opens where the line `here` stands, and its reader takes the rest.
"""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.errors import RefutedError
from kvctl.lab.steps.grammar import read_step
from kvctl.lab.steps.session import HERE, Run, Taken
from kvctl.lab.steps.settings import CLUSTER, Settings, read_settings
from kvctl_node.errors import InvalidRequestError, StoreError

POSSIBLE_TOLD_MAX = 8


class ScriptError(InvalidRequestError):
    """A line of a file is wrong, or its step is not possible there."""


class NumberedLine(NamedTuple):
    """A line with a step."""

    number: int
    text: str


class Script(NamedTuple):
    """A file that was read."""

    source: str
    settings: Settings
    lines: list[NumberedLine]
    here: int | None = None
    """How many steps are taken when it opens on the dashboard; None: all."""

    def begin(self) -> Run:
        """The run before its first step."""
        return Run(self.settings)

    def play(self, run: Run) -> Iterator[Taken]:
        """Take all steps, one after the other. Raises `ScriptError`, and `RefutedError` where
        something else was expected."""
        for line in self.lines:
            try:
                taken = run.take(line.text)
            except StoreError as error:
                raise _wrong(self.source, line, error, run.possible()) from error
            yield taken

    def opened(self) -> Run:
        """The run as its reader finds it; `Run.forth` takes what is left. Raises `ScriptError`."""
        end = len(self.lines) if self.here is None else self.here
        first, later = self.lines[:end], self.lines[end:]
        for line in later:
            try:
                read_step(line.text)
            except StoreError as error:
                raise _wrong(self.source, line, error, []) from error
        run = self._replace(lines=first).played()
        run.undone = [line.text for line in reversed(later)]
        return run

    def played(self) -> Run:
        """The run after all steps. Raises `ScriptError`."""
        run = self.begin()
        for _ in self.play(run):
            pass
        return run


def read_script(text: str, source: str = "the script", usual: Sequence[str] = ()) -> Script:
    """Read a file; `source` names it in errors. Raises `ScriptError`.

    `usual`: the settings, if it has no line for the cluster.
    """
    lines = [
        NumberedLine(number, line.strip())
        for number, line in enumerate(text.splitlines(), 1)
        if line.strip() and not line.lstrip().startswith("#")
    ]
    if lines and lines[0].text.split()[0] == CLUSTER:
        first = lines.pop(0)
        try:
            settings = read_settings(shlex.split(first.text, comments=True)[1:])
        except (ValueError, StoreError) as error:
            raise _wrong(source, first, error, []) from error
    else:
        settings = read_settings(usual)
    words = [line.text.partition("#")[0].strip() for line in lines]
    here = words.index(HERE) if HERE in words else None
    if here is not None:
        del lines[here]
    return Script(source, settings, lines, here)


def _wrong(
    source: str, line: NumberedLine, error: ValueError | StoreError, possible: list[str]
) -> StoreError:
    """What is wrong with a line, what was expected, and what would be possible there."""
    message = error.message if isinstance(error, StoreError) else str(error)
    hint = error.hint if isinstance(error, StoreError) else ""
    if possible:
        told = ", ".join(f"`{step}`" for step in possible[:POSSIBLE_TOLD_MAX])
        before = f"{hint} " if hint.endswith("?") else hint and f"{hint}; "
        hint = f"{before}steps available at this point include {told}"
    where = f"line {line.number} of {source} ({line.text!r})"
    if isinstance(error, RefutedError):
        return RefutedError(f"{where}: {message}", error.hint)
    return ScriptError(f"{where}: {message}", hint)
