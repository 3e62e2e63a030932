"""Lab scripts: text files with an optional `cluster` line followed by one step per line.

For example:

    # crash a replica after it stores a write but before it replies
    cluster nodes=3 seed=7

    put cart apples --via n1
    crash n2 --before-answer

Blank lines are ignored, and comments narrate the steps that follow them. The default cluster has
three nodes. The dashboard runs a script up to the line `here`, and leaves the remaining steps to
the user.
"""

import re
from bisect import bisect
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.errors import RefutedError
from kvctl.extensions.lab.steps.args import split_words
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.session import HERE, Run, StepResult
from kvctl.extensions.lab.steps.settings import CLUSTER, Settings, parse_settings
from kvctl_node.errors import InvalidRequestError, StoreError

SUGGESTED_STEPS_MAX = 8


class ScriptError(InvalidRequestError):
    """A script line is invalid, or its step is impossible at that point in the run."""


class NumberedLine(NamedTuple):
    """A script line and its 1-based line number."""

    number: int
    text: str

    @property
    def is_comment(self) -> bool:
        return self.text.startswith("#")


def numbered_lines(text: str) -> list[NumberedLine]:
    """Return the lines that are not blank, without their surrounding whitespace."""
    lines = enumerate(map(str.strip, text.splitlines()), 1)
    return [NumberedLine(number, line) for number, line in lines if line]


class Script(NamedTuple):
    """A parsed lab script."""

    source: str
    settings: Settings
    lines: list[NumberedLine]
    here: int | None = None
    """The number of steps that the dashboard runs on opening the script. None means all."""
    notes: tuple[str, ...] = ()
    """The comment above the `cluster` line, and then the comment above each step, or ""."""

    def as_example(self) -> Script:
        """Return a script that opens before its first step, unless it has a `here` line."""
        return self._replace(here=self.here or 0)

    def new_run(self) -> Run:
        """Return a run with the script's settings and no steps."""
        return Run(self.settings)

    def play(self, run: Run) -> Iterator[StepResult]:
        """Execute the steps in order, yielding the result of each.

        Raise `ScriptError` if a step is impossible, or `RefutedError` if an `expect` step fails.
        """
        for line in self.lines:
            try:
                result = run.take(line.text)
            except StoreError as error:
                raise line_error(self.source, line, error, run.available_steps()) from error
            yield result

    def run_to_marker(self) -> Run:
        """Return a run that has executed the steps before `here`.

        The remaining steps are queued for `Run.redo`. Raise `ScriptError` if a line is invalid.
        """
        end = len(self.lines) if self.here is None else self.here
        first, later = self.lines[:end], self.lines[end:]
        for line in later:
            try:
                parse_step(line.text)
            except StoreError as error:
                raise line_error(self.source, line, error) from error
        run = self._replace(lines=first).run_to_end()
        run.redo_stack = [line.text for line in reversed(later)]
        return run

    def run_to_end(self) -> Run:
        """Return a run that has executed every step. Raise `ScriptError` if one is impossible."""
        run = self.new_run()
        for _ in self.play(run):
            pass
        return run


def parse_script(
    text: str, source: str = "the script", default_settings: Sequence[str] = ()
) -> Script:
    """Parse a script, or raise `ScriptError`.

    `source` names the script in error messages. `default_settings` applies if the script has no
    `cluster` line.
    """
    lines = [line for line in numbered_lines(text) if not line.is_comment]
    header_end = 0
    if lines and lines[0].text.split()[0] == CLUSTER:
        first = lines.pop(0)
        header_end = first.number
        try:
            settings = parse_settings(split_words(first.text)[1:])
        except StoreError as error:
            raise line_error(source, first, error) from error
    else:
        settings = parse_settings(default_settings)
    statements = [re.split(r"\s+#", line.text)[0] for line in lines]
    here = statements.index(HERE) if HERE in statements else None
    if here is not None:
        del lines[here]
    notes = _comments_above(text, [header_end, *(line.number for line in lines)])
    return Script(source, settings, lines, here, notes)


def _comments_above(text: str, numbers: Sequence[int]) -> tuple[str, ...]:
    """Return the comment between each of the ascending line numbers and the previous one."""
    comments: list[list[str]] = [[] for _ in numbers]
    for line in numbered_lines(text):
        if line.is_comment and line.number < numbers[-1]:
            comments[bisect(numbers, line.number)].append(line.text.lstrip("# "))
    return tuple(map(" ".join, comments))


def line_error(
    source: str, line: NumberedLine, error: StoreError, possible: Sequence[str] = ()
) -> StoreError:
    """Build an error that names the failed line and suggests steps that are possible there."""
    message, hint = error.message, error.hint
    if possible:
        suggestions = ", ".join(f"`{step}`" for step in possible[:SUGGESTED_STEPS_MAX])
        if hint:
            hint += " " if hint.endswith("?") else "; "
        hint += f"steps available at this point include {suggestions}"
    location = f"line {line.number} of {source} ({line.text!r})"
    if isinstance(error, RefutedError):
        return RefutedError(f"{location}: {message}", error.advice)
    return ScriptError(f"{location}: {message}", hint)
