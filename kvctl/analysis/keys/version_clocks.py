"""The versions' own vector clocks, and the writes that make them concurrent.

A record has one vector clock for the key, and one dot for each sibling. That shows that no sibling
has seen another, but not which of the replaced writes each one had seen. A sibling's own clock
comes from the event log, and is unknown if its write was not logged:

    n1  ■ ■ ◆        n1  ■ · ·        key's clock {n1:3, n4:1}, siblings n1:3 and n4:1,
    n4  ·            n4  ◆            common ancestor {n1:1}
"""

from collections.abc import Callable
from functools import reduce
from typing import NamedTuple

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.analysis.keys.write_clock import Dot, WriteClock, intersect
from kvctl.schemas.data import VersionClockDocument
from kvctl.text.node_names import natural_order

SHARED, SEEN, OWN, UNSEEN, OMITTED = "#+@.<"
"""The characters of a clock bar: a write that every sibling had seen, any other write that this one
had seen, its own write, a write that it had not seen, and the start of a history that is too long.
"""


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


def clock_documents(conflict: KeyConflict) -> list[VersionClockDocument]:
    """Return the own clocks of the plain versions. Those of a counter or a set have none."""
    clocks = {item.dot: item.clock for item in conflict.versions if item.type == "value"}
    return [
        VersionClockDocument(dot, None, [])
        if clock is None
        else VersionClockDocument(dot, sorted(clock.saw.items()), list(clock.unseen))
        for dot, clock in clocks.items()
    ]
