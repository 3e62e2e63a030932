"""The mistakes in a scenario file, collected so that each is reported once, with its line.

A *place* is the path to a value in the file, such as `("step", 2, "check", 0)`. A table that lacks
a field because of an earlier mistake is *incomplete*. The rules for such a table as a whole are not
applied, because they would only report the consequences of that mistake.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager

from kvctl.schemas.demos import Mistake
from kvctl_node.config.parsing import blank_toml_strings
from kvctl_node.errors import StoreError

MISTAKES_MAX = 100
_STEP_SECTIONS = ("step", "finally")
_STEP_HEADER = r"^[ \t]*\[\[[ \t]*(?:step|finally)[ \t]*\]\]"

Place = tuple[str | int, ...]


class Mistakes:
    """A collector for the first `MISTAKES_MAX` mistakes of one file."""

    def __init__(self, text: str) -> None:
        self._text = text.encode()
        self._found: dict[tuple[str, str], Mistake] = {}
        """Each mistake, by its step and message."""
        self._places: set[Place] = set()
        self._incomplete: set[Place] = set()

    @property
    def is_full(self) -> bool:
        return len(self._found) >= MISTAKES_MAX

    def in_order(self) -> list[Mistake]:
        """Return the mistakes in the order of their lines."""
        return sorted(self._found.values(), key=lambda mistake: mistake.line or 0)

    def has(self, *place: str | int) -> bool:
        """Return True if a mistake was found at exactly this place."""
        return place in self._places

    def mark_incomplete(self, *place: str | int) -> None:
        self._incomplete.add(place)

    @contextmanager
    def at(self, *place: str | int) -> Iterator[None]:
        """Record a `StoreError` that ends the block, unless the place is incomplete."""
        try:
            yield
        except StoreError as error:
            if place not in self._incomplete:
                self.add(place, error)

    def add(self, place: Place, error: StoreError) -> None:
        """Record an error. Its line is that of `error.rejected` if the value has that text."""
        self._places.add(place)
        match place:
            case (str(section), int(index), *_) if section in _STEP_SECTIONS:
                step = f"{section} {index + 1}"
            case _:
                step = ""
        if not self.is_full and (step, error.message) not in self._found:
            line = _find_line(self._text, place, error.rejected or "")
            self._found[step, error.message] = Mistake(line, step, error.message, error.hint)


def _find_line(text: bytes, place: Place, word: str) -> int | None:
    """Return the line of a place, or of the nearest enclosing one that a text search finds.

    `tomllib` reports no positions.
    """
    syntax = blank_toml_strings(text).decode("latin-1")
    start, end, name = -1, len(syntax), ""
    for part in place:
        if isinstance(part, str):
            name = re.escape(part)
            found = _key_offsets(syntax, name, max(start, 0), end)[:1]
        else:
            found = _element_offsets(syntax, name, start, end)[part : part + 1]
        if not found:
            break
        start = found[0]
        if isinstance(part, int):
            following = re.compile(_STEP_HEADER, re.MULTILINE).search(syntax, start + 1)
            end = following.start() if following else len(syntax)
    if start < 0:
        return None
    start = max(start, text.find(word.encode(), start, end))
    return text.count(b"\n", 0, start) + 1


def _key_offsets(syntax: str, name: str, start: int, end: int) -> list[int]:
    """Return where a key occurs. One that starts a line is less likely to be another table's."""
    key = re.compile(rf"(^[ \t\[]*)?(?<![\w-])({name})[ \t]*[=.\]]", re.MULTILINE)
    matches = sorted(key.finditer(syntax, start, end), key=lambda match: match[1] is None)
    return [match.start(2) for match in matches]


def _element_offsets(syntax: str, name: str, start: int, end: int) -> list[int]:
    """Return where each table of an array starts, given the first occurrence of its key."""
    header = re.compile(rf"^[ \t]*\[\[[ \t]*(?:\w+\.)?({name})[ \t]*\]\]", re.MULTILINE)
    line_start = syntax.rfind("\n", 0, start) + 1
    if headers := [match.start(1) for match in header.finditer(syntax, line_start, end)]:
        return headers
    offsets, depth = [], 0
    for bracket in re.compile(r"[\[\]{}]").finditer(syntax, start, end):
        if bracket[0] == "{" and depth == 1:
            offsets.append(bracket.start())
        depth += 1 if bracket[0] in "[{" else -1
        if depth <= 0:
            break
    return offsets
