"""Compares the clocks of siblings: their common past, and the writes that make them concurrent.

The store keeps one clock for all versions of a key, and for each version a dot, which names its
write. So every version consists of the common past (all writes that were replaced) and its own dot:

    n1  ■ ■ ◆        n1  ■ ■ ·
    n2  ■ ·          n2  ■ ◆          past {n1: 2, n2: 1}, versions n1:3 and n2:2

A version dominates another if it has seen every write that the other has. Here neither does,
because neither has seen the other's dot.

Two writes through one node may be siblings, too: past {n1: 2}, versions n1:3 and n1:4, where the
clock of the second has a gap at 3.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import takewhile
from typing import NamedTuple

from kvctl.analysis.model.observation import KeyConflict, VersionSeen
from kvctl.text.node_names import natural_order


class ClockEntry(NamedTuple):
    """One node's entry in the clock of one version."""

    node: str
    past: int
    """Writes 1 to `past` are common to all versions."""
    own: int | None
    """The version's own write, if this node coordinated it."""
    top: int
    """The highest write of any version."""

    @property
    def breaks_dominance(self) -> bool:
        """Whether this entry has the write that the other versions have not seen."""
        return self.own is not None

    @property
    def counter(self) -> int:
        """The entry as a version vector shows it."""
        return self.past if self.own is None else self.own


def common_past(conflict: KeyConflict) -> dict[str, int]:
    """Node → the number of its writes that every version has seen."""
    past = dict(conflict.clock)
    for version in conflict.versions:
        node, count = version.dot
        past[node] = min(past.get(node, count - 1), count - 1)
    return past


def clock_of(conflict: KeyConflict, place: int) -> list[ClockEntry]:
    """The clock of the version with index `place`: one entry for each node, by name."""
    past = common_past(conflict)
    tops = dict(conflict.clock)
    for version in conflict.versions:
        node, count = version.dot
        tops[node] = max(tops.get(node, 0), count)
    own_node, own_count = conflict.versions[place].dot
    return [
        ClockEntry(node, past[node], own_count if node == own_node else None, tops[node])
        for node in sorted(past, key=natural_order)
    ]


def bar(entry: ClockEntry, width: int, signs: tuple[str, str, str]) -> str:
    """An entry as a line of at most `width` characters: signs for seen, own and unseen writes.

    Each character is a write. Of a long history only the end is shown, after a `<`.
    """
    seen, own, unseen = signs
    first = max(1, entry.top - width + 1)
    line = "".join(
        seen if number <= entry.past else own if number == entry.own else unseen
        for number in range(first, entry.top + 1)
    )
    return "<" + line[1:] if first > 1 else line


def newest_of(conflict: KeyConflict) -> VersionSeen | None:
    """The version that was written last; None if unknown.

    The writes of one coordinator are ordered by their count. For several coordinators, the time of
    each write must be known.
    """
    versions = conflict.versions
    if len({version.dot[0] for version in versions}) == 1:
        return max(versions, key=lambda version: version.dot[1])
    if all(version.written_ms for version in versions):
        return max(versions, key=lambda version: version.written_ms)
    return None


class SharedParts(NamedTuple):
    """The common parts of the values of all versions."""

    lines: frozenset[str]
    begin: int = 0
    """Number of common characters at the beginning, if each value is a single line."""
    end: int = 0
    """The same at the end."""

    def difference(self, line: str) -> tuple[int, int]:
        """The start and end of the part of a line that is not common to all values."""
        return (0, 0) if line in self.lines else (self.begin, len(line) - self.end)


def shared_parts(conflict: KeyConflict) -> SharedParts:
    """Compare the values of all versions; tombstones have none."""
    values = [version.value for version in conflict.versions if version.value is not None]
    if not values:
        return SharedParts(frozenset())
    lines = frozenset.intersection(*(frozenset(value.split("\n")) for value in values))
    if any("\n" in value for value in values):
        return SharedParts(lines)
    begin = _shared_length(values)
    return SharedParts(lines, begin, _shared_length([value[begin:][::-1] for value in values]))


def _shared_length(texts: Sequence[str]) -> int:
    """Length of the common prefix."""
    same = takewhile(lambda characters: len(set(characters)) == 1, zip(*texts, strict=False))
    return sum(1 for _ in same)


def joined_lines(values: Sequence[bytes]) -> bytes:
    """Merge texts line by line: each line stands in the result as often as in the value that has it
    most often.

    For example `a b` and `b c c`, one letter a line, become `a b c c`. First come the lines of the
    first value, then what each other value has in addition. Lines are compared byte by byte. The
    result ends with a line feed if any value does, or if its last line is empty. A single value
    stays as it is.
    """
    joined: list[bytes] = []
    counts: Counter[bytes] = Counter()
    for value in values:
        own: Counter[bytes] = Counter()
        for line in _lines(value):
            own[line] += 1
            if own[line] > counts[line]:
                counts[line] += 1
                joined.append(line)
    if not joined:
        return b""
    ends = not joined[-1] or any(value.endswith(b"\n") for value in values)
    return b"\n".join(joined) + (b"\n" if ends else b"")


def _lines(value: bytes) -> list[bytes]:
    lines = value.split(b"\n")
    return lines if lines[-1] else lines[:-1]
