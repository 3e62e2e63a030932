"""The versions' own vector clocks, and the entries that order them or make them conflict.

    {n1:2} precedes {n1:2, n2:1}, which adds n2:1.
    {n1:2, n2:1} conflicts with {n1:2, n3:1}: only the first has n2:1, and only the second has n3:1.

A record stores one clock for the whole key. A version's own clock comes from the event of its
write, and is unknown without that event.
"""

from collections.abc import Iterator, Mapping
from itertools import combinations

from kvctl.analysis.keys.write_clock import Dot, WriteClock, format_clock, format_spans, subtract
from kvctl.schemas.data import VersionClockDocument
from kvctl.text.dots import format_dot

COMPARED_MAX = 3
"""The most versions to compare with each other, or with one write."""

VersionClocks = Mapping[Dot, WriteClock | None]
"""The clock of each version of a key, or None if it is unknown."""


def describe_versions(clocks: VersionClocks) -> Iterator[str]:
    """Yield each version's clock, and then the comparisons of the first few known ones."""
    for dot, clock in clocks.items():
        if clock is None:
            yield f"The clock of {format_dot(dot)} is unknown: it is not in the event log."
        else:
            yield f"The clock of {format_dot(dot)} is {format_clock(clock)}."
    known = [clock for clock in clocks.values() if clock is not None]
    for first, second in combinations(known[:COMPARED_MAX], 2):
        yield compare_clocks(first, second)


def clock_documents(clocks: VersionClocks) -> list[VersionClockDocument]:
    return [
        VersionClockDocument(dot, None, [])
        if clock is None
        else VersionClockDocument(dot, sorted(clock.saw.items()), list(clock.unseen))
        for dot, clock in clocks.items()
    ]


def compare_clocks(first: WriteClock, second: WriteClock) -> str:
    """Say how two different clocks relate, and name the entries that decide it."""
    only_first, only_second = subtract(first, second), subtract(second, first)
    if only_first and only_second:
        return (
            f"{format_clock(first)} conflicts with {format_clock(second)}: only the first has "
            f"{format_spans(only_first)}, and only the second has {format_spans(only_second)}."
        )
    earlier, later = (second, first) if only_first else (first, second)
    added = format_spans(only_first or only_second)
    return f"{format_clock(earlier)} precedes {format_clock(later)}, which adds {added}."
