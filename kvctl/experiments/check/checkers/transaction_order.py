"""Serializability: is there an order of whole transactions that a single copy could have followed?

    T1  append x 1, read y [1]      x shows [1 2]: T1 comes before T2
    T2  append x 2, append y 1      T1 has read what T2 appended: T2 comes before T1

The longest read of a list shows the order of its elements. That gives an order of transactions: who
appended an element comes before who appended the next one; a reader comes after who appended the
last element that it saw, and before who appended the next one. If these go round in a circle, there
is no order of all transactions.

Source: Kingsbury and Alvaro, "Elle: Inferring Isolation Anomalies from Experimental Observations",
2020.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Mapping, Sequence
from graphlib import CycleError, TopologicalSorter
from itertools import pairwise

from kvctl.experiments.check.guarantees import Guarantee
from kvctl.experiments.check.history.history import History
from kvctl.experiments.check.history.operation import Operation, Outcome
from kvctl.experiments.check.verdict import Finding

Graph = Mapping[int, set[int]]
"""Transaction → those that come after it."""
_LATER = 1 << 60
"""From here on numbers stand for a moment, one of each key: that after its longest read."""


def check_serializability(history: History) -> Finding:
    """A circle of transactions for which there is no order."""
    finding = Finding(Guarantee.SERIALIZABILITY)
    steps: defaultdict[int, list[Operation]] = defaultdict(list)
    for one in history.operations:
        steps[_transaction(one)].append(one)
    finding.looked_at = sum(some[0].outcome is Outcome.OK for some in steps.values())
    circle = [one for one in shortest_circle(_order(history.by_key.values())) if one < _LATER]
    if circle:
        told = " before ".join(_shown(steps[number]) for number in circle)
        shown = [one for number in circle for one in steps[number]]
        finding.add(shown[0].key, f"no order fits these: {told} before the first again.", *shown)
    return finding


def _transaction(operation: Operation) -> int:
    """A number for the transaction. One with a single step has only its own operation."""
    return -1 - operation.invoked if operation.transaction is None else operation.transaction


def _shown(steps: Sequence[Operation]) -> str:
    return f"({', '.join(f'{one.f} {one.key} {one.shown}' for one in steps)})"


def _order(keys: Iterable[Sequence[Operation]]) -> Graph:
    after: defaultdict[int, set[int]] = defaultdict(set)
    for place, operations in enumerate(keys):
        reads = [
            (_transaction(one), tuple(one.value or ()))
            for one in operations
            if one.f == "read" and one.outcome is Outcome.OK
        ]
        appends = [one for one in operations if one.f == "append"]
        writers = {one.value: _transaction(one) for one in appends if one.outcome != Outcome.FAIL}
        elements = max((seen for _, seen in reads), key=len, default=())
        shown = frozenset(elements)
        unread = {
            _transaction(one)
            for one in appends
            if one.outcome is Outcome.OK and one.value not in shown
        }
        order = [writers.get(element) for element in elements]
        pairs: list[tuple[int | None, int | None]] = [*pairwise(order)]
        for reader, seen in reads:
            if seen != elements[: len(seen)]:
                continue  # the key has no order, which is told already
            if seen:
                pairs.append((order[len(seen) - 1], reader))
            if seen != elements:
                pairs.append((reader, order[len(seen)]))
        # What nobody has read came after the longest read, and so after a moment that follows it. A
        # transaction can stand on both sides of that moment; two of those have no order.
        last = {*order[-1:], *(one for one, seen in reads if seen == elements)}
        on_both = sorted(unread & last)
        pairs += [(one, _LATER + place) for one in last.difference(on_both)]
        pairs += [(_LATER + place, one) for one in unread]
        pairs += [(one, other) for one in on_both[:2] for other in unread]
        for one, other in pairs:
            if one is not None and other is not None and one != other:
                after[one].add(other)
    return after


def shortest_circle(after: Graph) -> list[int]:
    """A circle in the order, the shortest through one of its members; [] if there is none."""
    try:
        TopologicalSorter(after).prepare()
    except CycleError as error:
        return _path(min(error.args[1]), after)
    return []


def _path(start: int, after: Graph) -> list[int]:
    """The shortest way from a member of a circle back to itself."""
    came_from = {start: start}
    ahead = deque([start])
    while True:
        one = ahead.popleft()
        for other in sorted(after.get(one, ())):
            if other == start:
                path = [one]
                while path[-1] != start:
                    path.append(came_from[path[-1]])
                return path[::-1]
            if other not in came_from:
                came_from[other] = one
                ahead.append(other)
