"""The `Model` interface, which describes a data type in two ways.

As a state machine: `step` takes a state and a completed operation. It returns the next state, or
`IMPOSSIBLE` if an unreplicated store could not have returned that response.

As elements: a change adds at most one element and supersedes others, and a read returns elements. A
write to a register supersedes the values that its writer had seen, or all current values. An
addition to a set supersedes nothing. This is enough to determine what a read must account for,
regardless of the order in which replicas received the changes (see
`kvctl.extensions.check.checkers.supersession`). Elements must be unique, so workloads write each
value once.
"""

from abc import ABC, abstractmethod
from collections.abc import Hashable, Sequence, Set
from typing import Any, Final, NamedTuple

import msgspec

from kvctl.extensions.check.history.operation import Operation, Outcome, format_value


class Impossible:
    """The type of `IMPOSSIBLE`."""


IMPOSSIBLE: Final = Impossible()
"""The result of `Model.step` for an operation that cannot happen in the given state."""


class ElementChange(NamedTuple):
    """The element that an operation adds and the elements that it supersedes."""

    operation: Operation
    element: Hashable
    """The added element, or None if the operation adds none, as with a delete."""
    supersedes: tuple[Hashable, ...] | None
    """The superseded elements, or None for all current elements.

    A None inside the tuple represents every delete that the client may have seen.
    """


class Model(ABC):
    """The semantics of one data type. Models are immutable."""

    name: str
    initial: Hashable = None
    """The state before the first operation."""
    has_invisible_removals = False
    """Whether any read may reflect a removal, even if it returns other elements."""
    allows_resurrection = False
    """Whether a removed element may legitimately reappear."""
    has_elements = True
    """Whether reads return individually identifiable elements."""
    operation_names: tuple[str, ...]
    """The supported values of `Operation.f`."""

    def validation_error(self, operation: Operation) -> str:
        """Return a clause that explains why `operation` is invalid here, or "" if it is valid."""
        if operation.f not in self.operation_names:
            return (
                f"the {self.name} workload supports only "
                f"{', '.join(self.operation_names)}, not {operation.f}"
            )
        has_value = operation.outcome is Outcome.OK or not self.is_read(operation)
        if has_value and not self.accepts_value(operation):
            return (
                f"{format_value(operation.value)} is not a valid {operation.f} value in the "
                f"{self.name} workload"
            )
        return ""

    def accepts_value(self, operation: Operation) -> bool:
        """Return whether the operation's value is valid. By default, every value is."""
        return True

    @abstractmethod
    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        """Return the state after a valid operation, or `IMPOSSIBLE` if `state` contradicts it."""

    @abstractmethod
    def change(self, operation: Operation) -> ElementChange:
        """Return what `operation` adds and supersedes. It must not be a read."""

    def specialize(self, operations: Sequence[Operation]) -> Model:
        """Return a model that uses the reads in `operations` to speed up the search."""
        return self

    def decide_without_search(self, operations: Sequence[Operation]) -> bool | None:
        """Return whether `operations` are linearizable, or None if only a search can decide."""
        return None

    def is_read(self, operation: Operation) -> bool:
        return operation.f == "read"

    def observes_state(self, operation: Operation) -> bool:
        """Return whether `operation` succeeded with a response that depends on the state."""
        return self.is_read(operation) and operation.outcome is Outcome.OK

    def elements(self, read: Operation) -> tuple[Hashable, ...]:
        """Return the elements that `read` observed."""
        return tuple(read.value or ())

    def without_elements(self, operation: Operation, removed: Set[Hashable]) -> Operation | None:
        """Return `operation` with the `removed` elements deleted, or None if nothing remains.

        Applying this to every operation of a linearizable history leaves it linearizable, provided
        that the elements come from `removable_elements` and include their dependents.
        """
        if operation.f != "read":
            return None if operation.value in removed else operation
        remaining = tuple(element for element in operation.value or () if element not in removed)
        return msgspec.structs.replace(operation, value=remaining)

    def with_dependents(
        self, operations: Sequence[Operation], removed: Set[Hashable]
    ) -> Set[Hashable]:
        """Return `removed`, plus the elements that could not have been added without them."""
        return removed

    def removable_elements(self, operations: tuple[Operation, ...]) -> set[Hashable]:
        """Return the elements that `without_elements` can safely remove from the history."""
        return {op.value for op in operations if not self.is_read(op)}
