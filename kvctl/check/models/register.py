"""A register: one value, which each write replaces. A store with siblings may show several."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Sequence, Set
from itertools import pairwise
from typing import Any

from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.models.base import IMPOSSIBLE, Change, Impossible, Model

# ------------------------------------------------------------------ value zones
# Decides without a search whether a register is linearizable, if each value was written once.
#
# Then each read identifies its write. The zone of a value lies between the earliest end and the
# latest beginning of its write and reads:
#
#     ├ write a ┤           ├ read a ┤              ├ write b ┤
#               a is current            if they all overlap, the end comes after the beginning:
#               ╞═══════════╡           the zone is reversed
#
# There is an order exactly if no read ends before its write begins, no two forward zones overlap,
# and no reversed zone lies within a forward one. Source: Gibbons and Korach, "Testing Shared
# Memories", 1997. It takes the time of sorting, however many operations are concurrent.


class _Zone:
    """The zone of one value, as indices of the history."""

    def __init__(self, begins: int, ends: float) -> None:
        self.begins = begins
        self.first_end = ends
        self.last_begin = begins


def zones_fit(operations: Sequence[Operation]) -> bool | None:
    """Whether one copy could have given all answers; None if that needs a search.

    The operations must not include refused ones, unanswered reads, and unknown writes that nobody
    read.
    """
    zones: dict[Hashable, _Zone] = {None: _Zone(-1, -1)}
    """None is the initial value of a register."""
    reads = []
    for one in operations:
        if one.f == "read":
            reads.append(one)
            continue
        if one.f != "write" or one.value in zones:
            return None
        ends = float("inf") if one.completed is None else one.completed
        zones[one.value] = _Zone(one.invoked, ends)
    for read in reads:
        zone = None if read.siblings is not None else zones.get(read.value)
        if zone is None or read.completed is None or read.completed < zone.begins:
            return False
        zone.first_end = min(zone.first_end, read.completed)
        zone.last_begin = max(zone.last_begin, read.invoked)
    return _fit(list(zones.values()))


def _fit(zones: Sequence[_Zone]) -> bool:
    lasting = sorted(
        (zone.first_end, zone.last_begin) for zone in zones if zone.first_end < zone.last_begin
    )
    if any(later_begin < end for (_, end), (later_begin, _) in pairwise(lasting)):
        return False
    for zone in zones:
        if zone.first_end > zone.last_begin:
            before = bisect_left(lasting, (zone.last_begin, 0)) - 1
            if before >= 0 and zone.first_end < lasting[before][1]:
                return False
    return True


class Register(Model):
    """`read`, `write`, `delete`, and `cas` with the value [old, new]."""

    name = "register"
    known = ("read", "write", "delete", "cas")

    def takes(self, operation: Operation) -> bool:
        value = operation.value
        return operation.f != "cas" or (isinstance(value, tuple) and len(value) == 2)

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        value: Hashable = operation.value
        match operation.f:
            case "read":
                is_there = operation.siblings is None and state == value
                return state if is_there else IMPOSSIBLE
            case "write":
                return value
            case "delete":
                return None
            case "cas":
                old, new = operation.value
                return new if state == old else IMPOSSIBLE
        return IMPOSSIBLE

    def has_order(self, operations: Sequence[Operation]) -> bool | None:
        return zones_fit(operations)

    def change(self, operation: Operation) -> Change:
        if operation.f == "delete":
            return Change(operation, None, operation.saw)
        name = operation.value[1] if operation.f == "cas" else operation.value
        return Change(operation, name, operation.saw)

    def is_answered(self, operation: Operation) -> bool:
        """A successful swap shows the old value."""
        return operation.f in ("read", "cas") and operation.outcome is Outcome.OK

    def shown(self, read: Operation) -> tuple[Hashable, ...]:
        """The values; None for a delete or a missing key."""
        return read.siblings if read.siblings is not None else (read.value,)

    def without(self, operation: Operation, names: Set[Hashable]) -> Operation | None:
        concerns = self.shown(operation) if operation.f == "read" else (operation.value,)
        return None if any(one in names for one in concerns) else operation

    def removable(self, operations: tuple[Operation, ...]) -> set[Hashable]:
        swapped = {value for one in operations if one.f == "cas" for value in one.value}
        return {one.value for one in operations if one.f in ("write", "delete")} - swapped
