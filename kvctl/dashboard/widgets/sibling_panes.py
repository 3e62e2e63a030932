"""Siblings side by side: a column for each version, its clock as bars, its value below.

Differences between the versions are highlighted.

People choose a version by what they see here. So values are wrapped without loss. If a value does
not fit, the last line says how much is missing.
"""

from __future__ import annotations

from itertools import zip_longest

from rich.text import Text

from kvctl.analysis.model.observation import KeyConflict, VersionSeen
from kvctl.analysis.sibling_clocks import SharedParts, bar, clock_of, common_past, shared_parts
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    DIM,
    ELLIPSIS,
    EMPTY,
    FULL,
    LINE,
    OK,
    SEPARATOR,
    WARN,
)
from kvctl.dashboard.widgets.node_rows import age_text, bytes_text
from kvctl.text.width import cut, cut_middle, fitted, steady, width_of, wrapped

COLUMN_WIDTH_MIN = 24
BRIEF_WIDTH = 24
DIFFERENT = f"bold {WARN}"
ONLY_HERE = " own write"
"""Behind the clock entry with a write that no other version has seen."""
_NAME_WIDTH = 7

Pieces = list[tuple[str, str]]
"""Pieces of text with their styles."""


def sibling_lines(
    conflict: KeyConflict, chosen: int, width: int, height: int, at_ms: int = 0
) -> list[Text]:
    """The versions of a key in at most `height` lines of `width` cells.

    `chosen`: the index of the selected version. Ages are relative to `at_ms`.
    """
    fitting = max(1, min(len(conflict.versions), width // (COLUMN_WIDTH_MIN + 1)))
    first = min(max(0, chosen - fitting + 1), len(conflict.versions) - fitting)
    places = range(first, first + fitting)
    column = (width - fitting + 1) // fitting
    past = " ".join(
        f"{node}:{count}" for node, count in sorted(common_past(conflict).items()) if count
    )
    head = Text(end="")
    head.append(cut_middle(steady(conflict.key), width // 2, ELLIPSIS), "bold")
    head.append(f"  {len(conflict.versions)} siblings, common history ", DIM)
    head.append(past or "none")
    if fitting < len(conflict.versions):
        head.append(f"  showing {first + 1}-{first + fitting}", WARN)
    rows = max(1, height - 1)
    shared = shared_parts(conflict)
    columns = []
    for place in places:
        version = conflict.versions[place]
        lines = _clock_lines(conflict, place, place == chosen, column)
        lines.append([(_origin_text(version, at_ms), DIM)])
        lines.append([(LINE * column, DIM)])
        lines += _value_lines(version, column, shared)
        columns.append(_fitted(lines, rows, version))
    return [head, *(_row(lines, column) for lines in zip_longest(*columns, fillvalue=[]))]


def brief(version: VersionSeen) -> str:
    """A version's value for a table: the whole value, or its beginning and its size."""
    if version.value is None:
        return "(deleted)"
    # The visible characters, and one more to detect a cut.
    shown = steady(version.value[: BRIEF_WIDTH + 1])
    if width_of(shown) <= BRIEF_WIDTH and len(version.value) <= BRIEF_WIDTH:
        return shown
    return f"{cut(shown + ' ', BRIEF_WIDTH, ELLIPSIS)}{_size_text(version)}"


def _row(lines: tuple[Pieces, ...], column: int) -> Text:
    """One line of every column, each cut or padded to its width."""
    row = Text(end="")
    for place, line in enumerate(lines):
        if place:
            row.append(SEPARATOR, DIM)
        left = column
        for piece, style in line:
            shown = cut(piece, left)
            row.append(shown, style)
            left -= width_of(shown)
        row.append(" " * left)
    return row


def _fitted(lines: list[Pieces], rows: int, version: VersionSeen) -> list[Pieces]:
    """At most `rows` lines; the last says how many are missing."""
    if len(lines) <= rows:
        return lines
    told = f"{ELLIPSIS} {len(lines) - rows + 1} more lines ({_size_text(version)} total)"
    return [*lines[: rows - 1], [(told, WARN)]]


def _origin_text(version: VersionSeen, at_ms: int) -> str:
    """Coordinator, age and size."""
    age = f", {age_text(max(0, at_ms - version.written_ms))} ago" if version.written_ms else ""
    return steady(f"via {version.dot[0]}{age}, {_size_text(version)}")


def _clock_lines(conflict: KeyConflict, place: int, is_chosen: bool, width: int) -> list[Pieces]:
    version = conflict.versions[place]
    head = steady(f" {version.dot[0]}:{version.dot[1]} ")
    style = "bold reverse" if is_chosen else "bold"
    lines: list[Pieces] = [[((">" if is_chosen else " "), "bold"), (head, style)]]
    signs = (FULL, "◆", EMPTY)
    for entry in clock_of(conflict, place):
        count = f"{entry.counter:>5} "
        bar_width = max(3, width - _NAME_WIDTH - len(count) - len(ONLY_HERE) - 1)
        line: Pieces = [(fitted(steady(entry.node), _NAME_WIDTH), ""), (count, "")]
        line.append((bar(entry, bar_width, signs), BAD if entry.breaks_dominance else OK))
        if entry.breaks_dominance:
            line.append((ONLY_HERE, f"bold {BAD}"))
        lines.append(line)
    return lines


def _value_lines(version: VersionSeen, width: int, shared: SharedParts) -> list[Pieces]:
    if version.value is None:
        return [[("deleted", f"bold {WARN}")]]
    lines: list[Pieces] = []
    if version.enc != "utf-8":
        lines.append([("binary value (base64):", DIM)])
    for line in version.value.split("\n"):
        begin, end = (len(steady(line[:place])) for place in shared.difference(line))
        at = 0
        for piece in wrapped(steady(line), width):
            low, high = (min(max(place - at, 0), len(piece)) for place in (begin, end))
            parts = ((piece[:low], ""), (piece[low:high], DIFFERENT), (piece[high:], ""))
            lines.append([part for part in parts if part[0]])
            at += len(piece)
    if version.is_cut:
        told = f"{ELLIPSIS} truncated ({_size_text(version)} total)"
        lines.append([(told, WARN)])
    return lines


def _size_text(version: VersionSeen) -> str:
    """The size of the whole value."""
    size = version.size_bytes
    return "unknown size" if size is None else bytes_text(size)
