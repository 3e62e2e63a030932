"""The totals that `kvctl recover` shows for a counter that it cannot restore."""

from collections.abc import Iterable
from typing import NamedTuple

from kvctl_node.causality.crdt import total_of
from kvctl_node.causality.dvvset import StoredObject, ValueType


class CounterTotals(NamedTuple):
    """A counter's totals in `lost+found` and in the cluster."""

    saved: tuple[int, ...]
    """The merged total, or that of each copy if they cannot be merged."""
    current: int | None
    """None if the cluster has no counter under the key."""
    are_overlapping: bool
    """Whether both sides have a subtotal of the same actor, which includes its earlier increments.
    The totals may overlap even without one, because a `load` stores a total under a new actor."""


def counter_totals(
    saved: Iterable[StoredObject], current: StoredObject | None
) -> CounterTotals | None:
    """Return the totals, or None if the saved copies hold no counter."""
    counters = [stored for stored in saved if _actors(stored)]
    if not counters:
        return None
    totals = tuple(total_of(stored.siblings) for stored in counters)
    if current is None or not _actors(current):
        return CounterTotals(totals, None, are_overlapping=False)
    are_overlapping = any(_actors(stored) & _actors(current) for stored in counters)
    return CounterTotals(totals, total_of(current.siblings), are_overlapping)


def _actors(stored: StoredObject) -> set[str]:
    return {part.actor for part in stored.siblings if part.type is ValueType.COUNTER}
