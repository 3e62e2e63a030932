"""Values with many elements: a set, a cart, a list and a counter.

Elements are added to a set. A cart also allows removal. A list keeps an order: it is Elle's
`list-append`, with one operation in each transaction. A counter shows only the sum.

A search keeps every state that it has reached. A large state is a number with a bit per element.

The cart is the example of the Dynamo paper (section 4.4). Concurrent versions are merged as a
union, so an addition is never lost, but a removed element may come back.
"""

from __future__ import annotations

from collections.abc import Hashable, Sequence
from typing import Any

from kvctl.check.history.operation import Operation
from kvctl.check.models.base import IMPOSSIBLE, Change, Impossible, Model

_NOTHING: frozenset[Hashable] = frozenset()


class Collection(Model):
    """`add` one element, `read` all."""

    name = "set"
    initial: Hashable = _NOTHING
    known: tuple[str, ...] = ("read", "add")

    def takes(self, operation: Operation) -> bool:
        return operation.f != "read" or isinstance(operation.value, tuple | None)

    def informed_by(self, operations: Sequence[Operation]) -> Model:
        return _InBits(operations)

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        if operation.f == "read":
            return state if state == self._whole(operation) else IMPOSSIBLE
        element = self._element(operation.value)
        added = state | element
        after: Hashable = added if operation.f == "add" else added ^ element
        return after

    def _element(self, value: Hashable) -> Any:
        """The state that has only this element."""
        return frozenset({value})

    def _whole(self, read: Operation) -> Hashable:
        """The state that a read shows."""
        return frozenset(read.value or ())

    def change(self, operation: Operation) -> Change:
        if operation.f == "remove":
            return Change(operation, None, (operation.value,))
        return Change(operation, operation.value, ())


class _InBits(Collection):
    """A collection whose state is a number, with one bit for each element."""

    initial = 0

    def __init__(self, operations: Sequence[Operation]) -> None:
        changed = dict.fromkeys(one.value for one in operations if one.f != "read")
        self._bits = {element: 1 << place for place, element in enumerate(changed)}
        self._reads = {
            one.invoked: sum(map(self._element, set(one.value or ())))
            for one in operations
            if one.f == "read"
        }

    def _element(self, value: Hashable) -> int:
        """A bit; of what nobody added, one that no state has."""
        return self._bits.get(value, 1 << len(self._bits))

    def _whole(self, read: Operation) -> int:
        return self._reads[read.invoked]


class Cart(Collection):
    """`add` and `remove` one element, `read` all."""

    name = "cart"
    known = ("read", "add", "remove")
    removals_hide = True
    may_return = True


class AppendList(Model):
    """`append` one element, `read` all in their order."""

    name = "append"
    initial = ()
    known = ("read", "append")

    def __init__(self, order: tuple[Hashable, ...] = ()) -> None:
        """`order`: the known first elements of the final list."""
        self._order = order

    def takes(self, operation: Operation) -> bool:
        return operation.f != "read" or isinstance(operation.value, tuple | None)

    def informed_by(self, operations: Sequence[Operation]) -> Model:
        """A list grows only at its end, so the longest read shows the order so far."""
        reads = (one.value or () for one in operations if one.f == "read")
        return AppendList(max(reads, key=len, default=()))

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        if operation.f == "read":
            return state if state == (operation.value or ()) else IMPOSSIBLE
        place = len(state)
        if place < len(self._order) and self._order[place] != operation.value:
            return IMPOSSIBLE
        return (*state, operation.value)

    def change(self, operation: Operation) -> Change:
        return Change(operation, operation.value, ())


class Counter(Model):
    """A read does not show single additions, so the promises are checked as bounds (`totals`)."""

    name = "counter"
    initial = 0
    has_elements = False
    known = ("read", "add")

    def takes(self, operation: Operation) -> bool:
        value = operation.value
        if operation.f == "read":
            return isinstance(value, int | None)
        return isinstance(value, int) and value >= 0

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        if operation.f == "read":
            return state if state == (operation.value or 0) else IMPOSSIBLE
        return int(state + operation.value)

    def change(self, operation: Operation) -> Change:
        return Change(operation, None, ())

    def shown(self, read: Operation) -> tuple[Hashable, ...]:
        """The sum, as the only element."""
        return (read.value or 0,)

    def removable(self, operations: tuple[Operation, ...]) -> set[Hashable]:
        return set()
