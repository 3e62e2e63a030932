"""Models of values with many elements: a set, a cart, a list and a counter.

A set supports additions, and a cart also supports removals. A list is ordered, like Elle's
`list-append` with one operation per transaction. A counter exposes only its sum.

The linearizability search stores every state that it visits, so it represents a set as an integer
with one bit per element.

The cart is the example from the Dynamo paper (section 4.4). Concurrent versions are merged by
union, so an addition is never lost, but a removed element may reappear. An observed-remove set
(Shapiro et al., 2011) has the same operations without that anomaly.
"""

from collections.abc import Hashable, Sequence
from typing import Any

from kvctl.extensions.check.history.operation import Operation
from kvctl.extensions.check.models.base import IMPOSSIBLE, ElementChange, Impossible, Model

_EMPTY: frozenset[Hashable] = frozenset()


class Collection(Model):
    """A grow-only set: `add` inserts one element, and `read` returns all elements."""

    name = "set"
    initial: Hashable = _EMPTY
    operation_names: tuple[str, ...] = ("read", "add")

    def accepts_value(self, operation: Operation) -> bool:
        return operation.f != "read" or isinstance(operation.value, tuple | None)

    def specialize(self, operations: Sequence[Operation]) -> Model:
        return _BitSetCollection(operations)

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        if operation.f == "read":
            return state if state == self._observed_state(operation) else IMPOSSIBLE
        element = self._singleton(operation.value)
        added = state | element
        after: Hashable = added if operation.f == "add" else added ^ element
        return after

    def _singleton(self, value: Hashable) -> Any:
        """Return the state that contains only `value`."""
        return frozenset({value})

    def _observed_state(self, read: Operation) -> Hashable:
        """Return the state that `read` observed."""
        return frozenset(read.value or ())

    def change(self, operation: Operation) -> ElementChange:
        if operation.f == "remove":
            return ElementChange(operation, None, (operation.value,))
        return ElementChange(operation, operation.value, ())


class _BitSetCollection(Collection):
    """A collection whose state is an integer with one bit per element."""

    initial = 0

    def __init__(self, operations: Sequence[Operation]) -> None:
        changed = dict.fromkeys(op.value for op in operations if op.f != "read")
        self._bits = {element: 1 << position for position, element in enumerate(changed)}
        self._reads = {
            op.invoked: sum(map(self._singleton, set(op.value or ())))
            for op in operations
            if op.f == "read"
        }

    def _singleton(self, value: Hashable) -> int:
        """Return the bit for `value`.

        An element that was never added gets a bit that is not set in any state.
        """
        return self._bits.get(value, 1 << len(self._bits))

    def _observed_state(self, read: Operation) -> int:
        return self._reads[read.invoked]


class Cart(Collection):
    """A set that also supports `remove`, and in which removed elements may reappear."""

    name = "cart"
    operation_names = ("read", "add", "remove")
    has_invisible_removals = True
    allows_resurrection = True


class ObservedRemoveSet(Cart):
    """A set in which a removed element must not reappear."""

    name = "crdt-set"
    allows_resurrection = False


class AppendList(Model):
    """A list: `append` adds one element at the end, and `read` returns all elements in order."""

    name = "append"
    initial = ()
    operation_names = ("read", "append")

    def __init__(self, order: tuple[Hashable, ...] = ()) -> None:
        """Create a model whose final list is known to start with the elements in `order`."""
        self._order = order

    def accepts_value(self, operation: Operation) -> bool:
        return operation.f != "read" or isinstance(operation.value, tuple | None)

    def specialize(self, operations: Sequence[Operation]) -> Model:
        """Return a model that takes the order of appends from the longest read.

        This is valid because a list grows only at its end.
        """
        reads = (op.value or () for op in operations if op.f == "read")
        return AppendList(max(reads, key=len, default=()))

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        if operation.f == "read":
            return state if state == (operation.value or ()) else IMPOSSIBLE
        position = len(state)
        if position < len(self._order) and self._order[position] != operation.value:
            return IMPOSSIBLE
        return (*state, operation.value)

    def change(self, operation: Operation) -> ElementChange:
        return ElementChange(operation, operation.value, ())


class Counter(Model):
    """A grow-only counter. Reads hide individual increments, so `checkers.counter` uses bounds."""

    name = "counter"
    initial = 0
    has_elements = False
    operation_names = ("read", "add")

    def accepts_value(self, operation: Operation) -> bool:
        value = operation.value
        if operation.f == "read":
            return isinstance(value, int | None)
        return isinstance(value, int) and value >= 0

    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        if operation.f == "read":
            return state if state == (operation.value or 0) else IMPOSSIBLE
        return int(state + operation.value)

    def change(self, operation: Operation) -> ElementChange:
        return ElementChange(operation, None, ())

    def elements(self, read: Operation) -> tuple[Hashable, ...]:
        """Return the sum as the only element."""
        return (read.value or 0,)

    def removable_elements(self, operations: tuple[Operation, ...]) -> set[Hashable]:
        return set()
