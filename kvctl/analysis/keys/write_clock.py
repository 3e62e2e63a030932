"""The vector clock of a single write: the write itself, and exactly the writes that it had seen.

A stored record has one clock for the whole key, so a write's own clock is known only from its
`key_written` event. It can have gaps: if the write n1:3 was blind, its clock has n1:3 but neither
n1:1 nor n1:2.

Displayed counters concatenate a node's actor epochs (see `kvctl_node.causality.causal_context`). A
write that had not seen an earlier epoch is therefore logged with lower counters than it has in the
key's clock. `Numbering` converts between the two.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

import msgspec

from kvctl.text.node_names import natural_order
from kvctl_node.causality.causal_context import split_actor

Dot = tuple[str, int]
Span = tuple[str, int, int]
"""Consecutive writes of one node, as (node, first, last)."""


class WriteClock(msgspec.Struct, frozen=True, kw_only=True, rename={"saw": "version"}):
    """A set of writes to one key. Recordings store it, so its encoded names must not change."""

    saw: Mapping[str, int]
    """The highest counter of each node."""
    unseen: Sequence[Span] = ()
    """The writes that `saw` covers but that are not in the set, in ascending order."""

    def has_seen(self, dot: Dot) -> bool:
        """Return True if the set includes `dot`."""
        node, count = dot
        return self.saw.get(node, 0) >= count and not any(
            node == name and first <= count <= last for name, first, last in self.unseen
        )

    def spans(self) -> Iterator[Span]:
        """Yield the writes in the set."""
        for node, highest in self.saw.items():
            start = 1
            for _, first, last in sorted(gap for gap in self.unseen if gap[0] == node):
                if start < first:
                    yield node, start, first - 1
                start = last + 1
            if start <= highest:
                yield node, start, highest


def clock_of_spans(spans: Iterable[Span]) -> WriteClock:
    """Return the clock that consists of the given disjoint spans."""
    saw: dict[str, int] = {}
    unseen = []
    for node, first, last in sorted(spans):
        if first > saw.get(node, 0) + 1:
            unseen.append((node, saw.get(node, 0) + 1, first - 1))
        saw[node] = last
    return WriteClock(saw=saw, unseen=tuple(unseen))


def intersect(one: WriteClock, other: WriteClock) -> WriteClock:
    """Return the writes that both clocks include."""
    return clock_of_spans(
        (node, max(first, other_first), min(last, other_last))
        for node, first, last in one.spans()
        for other_node, other_first, other_last in other.spans()
        if node == other_node and first <= other_last and other_first <= last
    )


def format_spans(spans: Iterable[Span]) -> str:
    """Format writes as `n1:1..2, n2:1`."""
    return ", ".join(
        f"{node}:{first}..{last}" if last > first else f"{node}:{first}"
        for node, first, last in spans
    )


def format_clock(clock: WriteClock, separator: str = ", ") -> str:
    """Format a clock as `{n1:3, n2:1}`, followed by any gaps, as in `(n1:1..2 unseen)`."""
    nodes = sorted(clock.saw, key=natural_order)
    gaps = format_spans(clock.unseen)
    entries = separator.join(f"{node}:{clock.saw[node]}" for node in nodes)
    vector = "{" + entries + "}"
    return f"{vector} ({gaps} unseen)" if gaps else vector


class Numbering:
    """The displayed counters of a causal context, in which each actor occupies one span."""

    def __init__(self, actors: Mapping[str, int]) -> None:
        """Lay out the actors, given the highest counter of each."""
        self._spans: dict[str, Span] = {}
        totals: dict[str, int] = {}
        for actor in sorted(actors, key=lambda actor: (split_actor(actor), actor)):
            node, _ = split_actor(actor)
            before = totals.get(node, 0)
            totals[node] = before + actors[actor]
            self._spans[actor] = (node, before + 1, totals[node])

    def unfold(self, dot: Dot) -> tuple[str, int] | None:
        """Return the actor and the counter behind a displayed dot, or None if it has no actor."""
        for actor, (node, low, high) in self._spans.items():
            if node == dot[0] and low <= dot[1] <= high:
                return actor, dot[1] - low + 1
        return None

    def convert(self, spans: Iterable[Span], source: Numbering) -> Iterator[Span]:
        """Yield spans of `source` in this numbering, omitting the writes that it does not cover."""
        for node, first, last in spans:
            for actor, (actor_node, low, high) in source._spans.items():
                if actor_node == node and actor in self._spans:
                    _, new_low, new_high = self._spans[actor]
                    shift = new_low - low
                    start, end = max(first, low) + shift, min(min(last, high) + shift, new_high)
                    if start <= end:
                        yield node, start, end
