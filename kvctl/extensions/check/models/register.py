"""The register model: a single value that each write replaces. A read may return siblings."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Hashable, Sequence, Set
from itertools import pairwise
from typing import Any

from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.models.base import IMPOSSIBLE, ElementChange, Impossible, Model

# ------------------------------------------------------------------ value zones
#
# If each value was written once, linearizability can be decided without a search, because each read
# identifies its write. The zone of a value lies between the earliest completion and the latest
# invocation among its write and its reads:
#
#     ├ write a ┤           ├ read a ┤              ├ write b ┤
#               a is current            if they all overlap, the completion follows the
#               ╞═══════════╡           invocation, and the zone is reversed
#
# The history is linearizable if and only if no read completes before its write is invoked, no two
# forward zones overlap, and no reversed zone lies within a forward zone. The test costs one sort,
# regardless of concurrency. Source: Gibbons and Korach, "Testing Shared Memories", 1997.


class _Zone:
    """The zone of one value, in history indexes."""

    def __init__(self, invoked: int, completed: float) -> None:
        self.write_invoked = invoked
        self.first_completed = completed
        self.last_invoked = invoked


def check_zones(operations: Sequence[Operation]) -> bool | None:
    """Return whether `operations` are linearizable, or None if only a search can decide.

    The caller must remove rejected operations, unsuccessful reads, and indeterminate writes that no
    read observed.
    """
    zones: dict[Hashable, _Zone] = {None: _Zone(-1, -1)}
    """None is the initial value of a register."""
    reads = []
    for op in operations:
        if op.f == "read":
            reads.append(op)
            continue
        if op.f != "write" or op.value in zones:
            return None
        completed = float("inf") if op.completed is None else op.completed
        zones[op.value] = _Zone(op.invoked, completed)
    for read in reads:
        zone = None if read.siblings is not None else zones.get(read.value)
        if zone is None or read.completed is None or read.completed < zone.write_invoked:
            return False
        zone.first_completed = min(zone.first_completed, read.completed)
        zone.last_invoked = max(zone.last_invoked, read.invoked)
    return _are_compatible(list(zones.values()))


def _are_compatible(zones: Sequence[_Zone]) -> bool:
    forward = sorted(
        (zone.first_completed, zone.last_invoked)
        for zone in zones
        if zone.first_completed < zone.last_invoked
    )
    if any(later_begin < end for (_, end), (later_begin, _) in pairwise(forward)):
        return False
    for zone in zones:
        if zone.first_completed > zone.last_invoked:
            before = bisect_left(forward, (zone.last_invoked, 0)) - 1
            if before >= 0 and zone.first_completed < forward[before][1]:
                return False
    return True


class Register(Model):
    """A register with `read`, `write`, `delete` and `cas`. The value of a `cas` is [old, new]."""

    name = "register"
    operation_names = ("read", "write", "delete", "cas")

    def accepts_value(self, operation: Operation) -> bool:
        value = operation.value
        return operation.f != "cas" or (isinstance(value, tuple) and len(value) == 2)

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        value: Hashable = operation.value
        match operation.f:
            case "read":
                is_current = operation.siblings is None and state == value
                return state if is_current else IMPOSSIBLE
            case "write":
                return value
            case "delete":
                return None
            case "cas":
                old, new = operation.value
                return new if state == old else IMPOSSIBLE
        return IMPOSSIBLE

    def decide_without_search(self, operations: Sequence[Operation]) -> bool | None:
        return check_zones(operations)

    def change(self, operation: Operation) -> ElementChange:
        if operation.f == "delete":
            return ElementChange(operation, None, operation.saw)
        element = operation.value[1] if operation.f == "cas" else operation.value
        return ElementChange(operation, element, operation.saw)

    def observes_state(self, operation: Operation) -> bool:
        """Return whether the operation reveals the state, as a successful compare-and-set also
        does.
        """
        return operation.f in ("read", "cas") and operation.outcome is Outcome.OK

    def elements(self, read: Operation) -> tuple[Hashable, ...]:
        """Return the values of `read`, with None for a tombstone or a missing key."""
        return read.siblings if read.siblings is not None else (read.value,)

    def without_elements(self, operation: Operation, removed: Set[Hashable]) -> Operation | None:
        if operation.f == "read":
            involved = self.elements(operation)
        else:
            involved = operation.value if operation.f == "cas" else (operation.value,)
        return None if any(element in removed for element in involved) else operation

    def with_dependents(
        self, operations: Sequence[Operation], removed: Set[Hashable]
    ) -> Set[Hashable]:
        """Add every value that a chain of compare-and-sets derived from a removed value."""
        successors: defaultdict[Hashable, list[Hashable]] = defaultdict(list)
        for old, new in (op.value for op in operations if op.f == "cas"):
            successors[old].append(new)
        closure, pending = set(removed), list(removed)
        while pending:
            derived = successors.pop(pending.pop(), [])
            closure.update(derived)
            pending += derived
        return closure

    def removable_elements(self, operations: tuple[Operation, ...]) -> set[Hashable]:
        return {self.change(op).element for op in operations if op.f != "read"}
