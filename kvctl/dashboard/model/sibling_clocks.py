"""Comparison of siblings: their common history, and the writes that make them concurrent.

A record has one vector clock for the key, and one dot for each sibling. That shows that no sibling
has seen another, but not which of the replaced writes each one had seen. A sibling's own clock
comes from the event log, and is unknown if its write was not logged:

    n1  ■ ■ ◆        n1  ■ · ·        key's clock {n1:3, n4:1}, siblings n1:3 and n4:1,
    n4  ·            n4  ◆            common ancestor {n1:1}
"""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import reduce
from heapq import nlargest
from itertools import takewhile
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.keys.write_clock import Dot, WriteClock, intersect
from kvctl.text.node_names import natural_order

SHARED, SEEN, OWN, UNSEEN, OMITTED = "#+@.<"
"""The characters of a clock bar: a write that every sibling had seen, any other write that this one
had seen, its own write, a write that it had not seen, and the start of a history that is too long.
"""
PROMPT_RESCAN_KEYS_MAX = 500
"""With more conflicts than this, a scan is too expensive to repeat after every change."""


class ClockEntry(NamedTuple):
    """One node's entry in a sibling's vector clock."""

    node: str
    counter: int
    bar: str
    """One character for each of the node's writes to the key."""


def common_ancestor(conflict: KeyConflict) -> WriteClock | None:
    """Return the writes that every sibling had seen, or None if a sibling's clock is unknown."""
    clocks = [version.clock for version in conflict.versions if version.clock is not None]
    return reduce(intersect, clocks) if len(clocks) == len(conflict.versions) else None


def key_clock(conflict: KeyConflict) -> WriteClock:
    """Return the key's stored clock, which merges those of all its siblings."""
    return WriteClock(saw=dict(conflict.clock))


def sibling_clock(conflict: KeyConflict, index: int, width: int) -> list[ClockEntry]:
    """Return a sibling's clock by node, with bars of at most `width`, or [] if it is unknown."""
    version, ancestor = conflict.versions[index], common_ancestor(conflict)
    clock = version.clock
    if clock is None:
        return []

    def mark(dot: Dot) -> str:
        if dot == version.dot:
            return OWN
        if ancestor is not None and ancestor.has_seen(dot):
            return SHARED
        return SEEN if clock.has_seen(dot) else UNSEEN

    return [
        ClockEntry(node, clock.saw.get(node, 0), draw_clock_bar((node, top), width, mark))
        for node, top in sorted(conflict.clock, key=lambda entry: natural_order(entry[0]))
    ]


def draw_clock_bar(last: Dot, width: int, mark: Callable[[Dot], str]) -> str:
    """Draw a node's writes up to `last`, omitting the first ones if they exceed `width`."""
    node, top = last
    first = max(1, top - width + 1)
    line = "".join(mark((node, number)) for number in range(first, top + 1))
    return OMITTED + line[1:] if first > 1 else line


def newest_sibling(conflict: KeyConflict) -> SiblingVersion | None:
    """Return the most recently written sibling, or None if the order is unknown.

    Writes from a single coordinator are ordered by counter. With several coordinators, every write
    must have a timestamp.
    """
    versions = conflict.versions
    if len({version.dot[0] for version in versions}) == 1:
        return max(versions, key=lambda version: version.dot[1])
    if all(version.written_ms for version in versions):
        return max(versions, key=lambda version: version.written_ms)
    return None


def last_written_ms(conflict: KeyConflict) -> int:
    """Return the time of the latest write among the siblings, or 0 if none has a timestamp."""
    return max(version.written_ms for version in conflict.versions)


def unlisted_divergent_keys(view: ClusterView) -> list[KeyConflict]:
    """Return the divergent keys, except those that the scan lists for their siblings."""
    if not view.divergent_keys.keys:
        return []
    listed = {conflict.key for conflict in view.siblings.keys} if view.siblings else set()
    return [conflict for conflict in view.divergent_keys.keys if conflict.key not in listed]


def count_conflicted_keys(view: ClusterView) -> int:
    """Return the number of keys that have siblings, are divergent, or both."""
    report = view.divergent_keys
    return view.conflicts + len(report.keys) - report.with_siblings


def newest_conflicts(conflicts: Iterable[KeyConflict], limit: int) -> list[KeyConflict]:
    """Return the most recently written keys, newest first. Keys without a timestamp come last."""
    return nlargest(limit, conflicts, key=last_written_ms)


def scan_fingerprint(view: ClusterView) -> object:
    """Return a value that changes whenever the result of a scan for siblings has likely changed."""
    snapshots = [node.snapshot for node in view.nodes.values() if node.answers]
    changes = [(item.generation, item.conflicts, item.sibling_changes) for item in snapshots]
    expires_ms = view.siblings.expires_ms if view.siblings else None
    has_expired = expires_ms is not None and expires_ms <= view.at_ms
    # The time is included, rather than a flag, so that each expiry changes the fingerprint.
    expired_ms = expires_ms if has_expired else None
    return changes, view.assessment.sides, expired_ms


class SharedParts(NamedTuple):
    """The text that all siblings' values have in common."""

    lines: frozenset[str]
    begin: int = 0
    """The length of the common prefix, if every value is a single line."""
    end: int = 0
    """The length of the common suffix, if every value is a single line."""

    def difference(self, line: str) -> tuple[int, int]:
        """Return the start and end of the span of `line` that differs between siblings."""
        return (0, 0) if line in self.lines else (self.begin, len(line) - self.end)


def find_shared_parts(conflict: KeyConflict) -> SharedParts:
    """Find the text common to all siblings, ignoring tombstones."""
    values = [version.value for version in conflict.versions if version.value is not None]
    if not values:
        return SharedParts(frozenset())
    lines = frozenset.intersection(*(frozenset(value.split("\n")) for value in values))
    if any("\n" in value for value in values):
        return SharedParts(lines)
    begin = _common_prefix_length(values)
    return SharedParts(
        lines, begin, _common_prefix_length([value[begin:][::-1] for value in values])
    )


def _common_prefix_length(texts: Sequence[str]) -> int:
    same = takewhile(lambda characters: len(set(characters)) == 1, zip(*texts, strict=False))
    return sum(1 for _ in same)


def merge_lines(values: Sequence[bytes]) -> bytes:
    """Merge values as a multiset union of their lines.

    Each line appears as many times as in the value that contains it most often. For example, with
    one letter per line, `a b` and `b c c` merge to `a b c c`. The first value's lines come first,
    followed by the additional lines of each later value. Lines are compared bytewise. The result
    ends with a newline if any value does or if its last line is empty. A single value is returned
    unchanged.
    """
    merged: list[bytes] = []
    counts: Counter[bytes] = Counter()
    for value in values:
        value_counts: Counter[bytes] = Counter()
        for line in _split_lines(value):
            value_counts[line] += 1
            if value_counts[line] > counts[line]:
                counts[line] += 1
                merged.append(line)
    if not merged:
        return b""
    has_newline = not merged[-1] or any(value.endswith(b"\n") for value in values)
    return b"\n".join(merged) + (b"\n" if has_newline else b"")


def _split_lines(value: bytes) -> list[bytes]:
    lines = value.split(b"\n")
    return lines if lines[-1] else lines[:-1]
