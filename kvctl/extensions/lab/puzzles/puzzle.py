"""The puzzle file format and the built-in puzzle library.

A puzzle file is a lab script with a header of comments. The goal is the assertion on the last line,
and any sequence of allowed steps that satisfies it is a solution. The steps in the file, if there
are any, are the reference solution. `kvctl help assignments-reference` documents the format.

    # Title
    # The task.
    # not allowed: wipe --blind       banned steps and options
    # allowed: -r                     exceptions to `rules.CLUSTER_CHANGES`
    # hint: A first hint.             repeatable; the last hint nearly gives the answer
    # phenomenon: a stale read        the standard term, shown when the puzzle is solved
    # cause: Why it happens.          must be true of every solution
    cluster r=1 w=1

    # The reason for the next step.
    put cart apples
    expect old(cart) > 0
"""

import hashlib
import os
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from kvctl.engine.node_selectors import check_names
from kvctl.extensions.lab.assertions.parser import Assertion, parse_assertion
from kvctl.extensions.lab.puzzles.files import check_line, read_text
from kvctl.extensions.lab.puzzles.labels import (
    ALLOWED,
    BANNED,
    CAUSE,
    HINT,
    PHENOMENON,
    RULE_LABELS,
    TASK,
    check_prose,
    intended_rule_label,
    parse_comment,
)
from kvctl.extensions.lab.puzzles.rules import CLUSTER_CHANGES, parse_rules
from kvctl.extensions.lab.steps.args import split_words
from kvctl.extensions.lab.steps.grammar import parse_step
from kvctl.extensions.lab.steps.script import NumberedLine, ScriptError, numbered_lines
from kvctl.extensions.lab.steps.session import HERE
from kvctl.extensions.lab.steps.settings import CLUSTER, Settings, parse_settings
from kvctl.text.escaping import escape_unprintable
from kvctl_node.errors import InvalidRequestError, StoreError

LIBRARY = Path(__file__).parent / "library"
EXPECT = "expect"
_FORMAT_HINT = "see `kvctl help assignments-reference` for the format"


class Puzzle(NamedTuple):
    """A parsed puzzle file."""

    number: int
    """The position in the library, or 0 if the puzzle is not built in."""
    name: str
    source: str
    """The name of the puzzle's file in error messages."""
    title: str
    task: str
    banned: tuple[str, ...]
    """The steps and options on the `not allowed` lines."""
    allowed: tuple[str, ...]
    """The steps and options that may change the cluster even if the puzzle is strict."""
    hints: tuple[str, ...]
    phenomenon: str
    """The standard term for the goal state, with its article, or ""."""
    cause: str
    settings: Settings
    goal: Assertion
    body: tuple[NumberedLine, ...]
    """The lines after the `cluster` line, up to and including the goal."""
    is_strict: bool
    """Whether changes to the cluster are forbidden. A built-in puzzle is strict only if graded."""

    @property
    def is_builtin(self) -> bool:
        return self.number > 0

    @property
    def forbidden(self) -> tuple[str, ...]:
        """All the steps and options that a solution may not use."""
        changes = [name for name in CLUSTER_CHANGES if self.is_strict and name not in self.allowed]
        return tuple(dict.fromkeys((*self.banned, *changes)))

    @property
    def progress_key(self) -> str:
        """The key of the saved progress. For a file, it changes with the cluster, rules or goal."""
        if self.is_builtin:
            return self.name
        problem = "\n".join((self.settings.line, self.goal.text, *sorted(self.forbidden)))
        return f"file:{self.name}:{hashlib.sha256(problem.encode()).hexdigest()[:16]}"

    @property
    def lesson(self) -> tuple[str, ...]:
        """Up to two sentences for the solver: the name of the phenomenon, and why it happened."""
        name = f"This is {self.phenomenon.removesuffix('.')}." if self.phenomenon else ""
        return tuple(sentence for sentence in (name, self.cause) if sentence)

    @property
    def reference(self) -> list[NumberedLine]:
        """The steps of the reference solution, or [] if the file has none."""
        return [line for line in self.body[:-1] if not line.is_comment]


def parse_puzzle(name: str, text: str, *, number: int = 0, source: str = "") -> Puzzle:
    """Parse a puzzle file. Raise `ScriptError`, which names the line, if it is malformed."""
    source = source or name
    lines = numbered_lines(text)
    for line in lines:
        with _blame(source, line):
            check_line(line)
    statements = [index for index, line in enumerate(lines) if not line.is_comment]
    if not statements:
        with _blame(source, lines[-1] if lines else NumberedLine(1, "")):
            raise InvalidRequestError("the puzzle has no `cluster` line and no goal")
    first, last = statements[0], statements[-1]
    with _blame(source, lines[first]):
        settings = _parse_cluster(lines[first].text)
    title, fields = _parse_header(source, lines[:first])
    _check_body(source, lines[first + 1 :], goal=lines[last])
    with _blame(source, lines[last]):
        goal = _parse_goal(lines[last].text, settings)
    return Puzzle(
        number=number,
        name=name,
        source=source,
        title=title,
        task=" ".join(fields[TASK]),
        banned=tuple(dict.fromkeys(fields[BANNED])),
        allowed=tuple(fields[ALLOWED]),
        hints=tuple(fields[HINT]),
        phenomenon=" ".join(fields[PHENOMENON]),
        cause=" ".join(fields[CAUSE]),
        settings=settings,
        goal=goal,
        body=tuple(lines[first + 1 : last + 1]),
        is_strict=not number,
    )


@contextmanager
def _blame(source: str, line: NumberedLine) -> Iterator[None]:
    """Add the line's location to any error in a `with` block, and make sure that it has a hint."""
    try:
        yield
    except StoreError as error:
        message = f"line {line.number} of {source}: {error.message}"
        raise ScriptError(message, error.advice or _FORMAT_HINT) from error


def _parse_cluster(line: str) -> Settings:
    keyword, *assignments = split_words(line)
    if keyword != CLUSTER:
        raise InvalidRequestError(
            f"expected the `cluster` line, not {keyword!r}",
            hint="start each header line with `#`, and end the header with a line such as "
            "`cluster r=1 w=1`",
        )
    return parse_settings(assignments)


def _parse_header(source: str, lines: Sequence[NumberedLine]) -> tuple[str, dict[str, list[str]]]:
    """Return the title, and the values of each label."""
    fields: dict[str, list[str]] = defaultdict(list)
    previous = None
    for line in lines:
        with _blame(source, line):
            label, text = comment = parse_comment(line.text)
            if label == TASK:
                check_prose(text, previous if fields[TASK] else None)
            elif not fields[TASK]:
                break
            elif not text:
                raise InvalidRequestError(f"`{label}:` has no value", "add one, or remove the line")
            values = parse_rules(text) if label in RULE_LABELS else [text]
            fields[label] += filter(None, values)
            _check_exceptions(fields[ALLOWED], fields[BANNED])
            previous = comment
    if not fields[TASK]:
        with _blame(source, lines[0] if lines else NumberedLine(1, "")):
            raise InvalidRequestError("missing title", "start the file with `# TITLE`")
    return fields[TASK].pop(0), fields


def _check_exceptions(allowed: Sequence[str], banned: Sequence[str]) -> None:
    for name in allowed:
        if name not in CLUSTER_CHANGES:
            raise InvalidRequestError(
                f"`allowed:` accepts only {', '.join(CLUSTER_CHANGES)}, not {name!r}",
                hint="other steps are allowed unless you list them after `# not allowed:`",
            )
        if name in banned:
            raise InvalidRequestError(f"{name} is both allowed and not allowed", "remove one rule")


def _check_body(source: str, lines: Sequence[NumberedLine], goal: NumberedLine) -> None:
    """Check the syntax of the reference solution, and that no rule or goal would be ignored."""
    follows_expect = False
    for line in lines:
        with _blame(source, line):
            if line.is_comment:
                label, text = parse_comment(line.text)
                label = label or intended_rule_label(text)
                if label in (*RULE_LABELS, HINT):
                    raise InvalidRequestError(
                        f"`{label}:` is outside the header", "move it above the `cluster` line"
                    )
            elif line != goal:
                is_step = split_words(line.text) != [HERE]
                follows_expect = is_step and parse_step(line.text)[0].verb == EXPECT
            elif follows_expect and split_words(line.text)[0] == EXPECT:
                raise InvalidRequestError(
                    "a puzzle has only one goal", "join the assertions with `and` on one line"
                )


def _parse_goal(line: str, settings: Settings) -> Assertion:
    keyword, *words = split_words(line)
    if keyword != EXPECT:
        raise InvalidRequestError(
            "the puzzle does not end with a goal",
            hint="make the last line an assertion, such as `expect old(cart) > 0`",
        )
    goal = parse_assertion(" ".join(words))
    observers = [condition.observer for condition in goal.conditions if condition.observer]
    check_names(settings.config.names, [*goal.nodes, *observers])
    return goal


def all_puzzles() -> list[Puzzle]:
    """Return the built-in puzzles, ordered from easy to hard."""
    puzzles = []
    for path in sorted(LIBRARY.glob("*.lab")):
        number, _, name = path.stem.partition("-")
        puzzles.append(parse_puzzle(name, path.read_text(encoding="utf-8"), number=int(number)))
    return puzzles


def find_puzzle(name: str) -> Puzzle:
    """Return the built-in puzzle with the given name or number, or else the one in that file.

    Raise `InvalidRequestError` if there is no such puzzle, or if it is malformed.
    """
    puzzles = all_puzzles()
    for puzzle in puzzles:
        if name in (puzzle.name, str(puzzle.number)):
            return puzzle
    if os.path.lexists(name) or "/" in name or "." in name:
        source = escape_unprintable(name)
        return parse_puzzle(Path(source).stem, read_text(name), source=source)
    names = ", ".join(puzzle.name for puzzle in puzzles)
    raise InvalidRequestError(
        f"unknown puzzle {name!r}", hint=f"use a puzzle file or one of these puzzles: {names}"
    )
