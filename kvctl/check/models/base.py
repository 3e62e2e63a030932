"""A model describes one kind of data, in two ways.

As a state machine: `step` takes a state and a finished operation. It returns the next state, or
`IMPOSSIBLE` if a single copy could not have given that answer.

As elements: a change adds at most one element, and ends (supersedes) others. A write to a register
ends the values that its writer had seen, or all current ones. An addition to a set ends nothing. A
read shows elements. This is enough to know what a read must account for, in whatever order replicas
received the changes (`kvctl.check.checkers.supersession`). Elements must be distinct, so
workloads write each value once.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Hashable, Sequence, Set
from typing import Any, Final, NamedTuple

import msgspec

from kvctl.check.history.operation import Operation, Outcome, text_of


class Impossible:
    """The type of `IMPOSSIBLE`."""


IMPOSSIBLE: Final = Impossible()
"""Returned instead of a next state."""


class Change(NamedTuple):
    """What an operation adds and ends."""

    operation: Operation
    name: Hashable
    """The element that it adds; None if it only ends others."""
    ends: tuple[Hashable, ...] | None
    """The elements that it ends; None: all current ones. None as an element stands for every change
    without a name that its client may have seen."""


class Model(ABC):
    """One kind of data. Models have no state of their own."""

    name: str
    initial: Hashable = None
    """The state before the first operation."""
    removals_hide = False
    """Whether a removal may have ended an element although a read shows other elements."""
    may_return = False
    """Whether an element may come back after it was ended."""
    has_elements = True
    """Whether reads show elements that can be told apart."""
    known: tuple[str, ...]
    """Its operations, by their `f`."""

    def misfit(self, operation: Operation) -> str:
        """Why this is not an operation of the model, as the end of a sentence; "" if it is one."""
        if operation.f not in self.known:
            return (
                f"the {self.name} workload supports only {', '.join(self.known)}, not {operation.f}"
            )
        was_answered = operation.outcome is Outcome.OK or not self.is_read(operation)
        if was_answered and not self.takes(operation):
            return (
                f"{text_of(operation.value)} is not a valid {operation.f} value in the "
                f"{self.name} workload"
            )
        return ""

    def takes(self, operation: Operation) -> bool:
        """Whether the operation can have this value. By default any."""
        return True

    @abstractmethod
    def step(self, state: Any, operation: Operation) -> Hashable | Impossible:
        """The state after an operation that is no `misfit`; `IMPOSSIBLE` if it could not have this
        outcome."""

    @abstractmethod
    def change(self, operation: Operation) -> Change:
        """What a change adds and ends. Not for reads."""

    def informed_by(self, operations: Sequence[Operation]) -> Model:
        """A model that uses what these operations read to exclude impossible orders early."""
        return self

    def has_order(self, operations: Sequence[Operation]) -> bool | None:
        """Whether one copy could have given all answers; None if that needs a search."""
        return None

    def is_read(self, operation: Operation) -> bool:
        return operation.f == "read"

    def is_answered(self, operation: Operation) -> bool:
        """Whether it has an answer that depends on the state."""
        return self.is_read(operation) and operation.outcome is Outcome.OK

    def shown(self, read: Operation) -> tuple[Hashable, ...]:
        """The elements that a read returned."""
        return tuple(read.value or ())

    def without(self, operation: Operation, names: Set[Hashable]) -> Operation | None:
        """The operation without some elements; None if nothing is left of it.

        A linearizable history stays linearizable if this is done to all its operations, with names
        that `removable` returned.
        """
        if operation.f != "read":
            return None if operation.value in names else operation
        left = tuple(one for one in operation.value or () if one not in names)
        return msgspec.structs.replace(operation, value=left)

    def removable(self, operations: tuple[Operation, ...]) -> set[Hashable]:
        """The elements that can be left out of a history by `without`."""
        return {one.value for one in operations if not self.is_read(one)}
