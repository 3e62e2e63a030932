"""The selection of conflicts to show, and the comparison and merging of their values."""

from collections import Counter
from collections.abc import Iterable, Sequence
from heapq import nlargest
from itertools import takewhile
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import KeyConflict, SiblingVersion
from kvctl.analysis.cluster_view.snapshot import ClusterView

PROMPT_RESCAN_KEYS_MAX = 500
"""With more conflicts than this, a scan is too expensive to repeat after every change."""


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
