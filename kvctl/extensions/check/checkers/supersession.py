"""The supersession relation, which determines the changes that a read accounts for.

A read accounts for the changes that it returns and those that they superseded, directly or
transitively. It may omit any of the latter even if they were acknowledged. The traversal starts at
the elements that a read returned and follows what each of their writers superseded:

    read returns d ──▶ d superseded [b, c] ──▶ b superseded [a]
    accounted for: a, b, c, d; a write e that no writer had seen is missing

A put without a causal context does not name what it superseded: it replaced whatever it found. Any
change invoked before that put completed (the `horizon`) may therefore have been superseded.
Ambiguity is always resolved in the store's favor, so every reported violation is certain.

A removal from a set certainly supersedes its element only if the addition had been acknowledged, or
a read had returned the element, before the removal began. If the two overlap, either may win.

A delete has no element of its own. An empty result or a tombstone among the siblings may come from
any delete that had been invoked. The relation is that of version vectors (Dynamo, SOSP 2007,
section 4.4), but uses values instead of clocks so that it also works for stores without clocks.
"""

import math
from bisect import bisect_left
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from kvctl.extensions.check.history.operation import Operation, Outcome
from kvctl.extensions.check.models.base import ElementChange, Model


class Coverage(NamedTuple):
    """The changes that a read accounts for."""

    elements: frozenset[Hashable]
    """The returned and superseded elements. None represents every delete that had been invoked."""
    horizon: int
    """A history index. Any change invoked before it may have been superseded."""

    def covers(self, change: ElementChange) -> bool:
        """Return whether the read returned `change` or a value that may have superseded it."""
        return change.element in self.elements or change.operation.invoked < self.horizon


class Subhistory:
    """The operations on one key, indexed for the checkers."""

    def __init__(self, model: Model, key: str | None, operations: Sequence[Operation]) -> None:
        self.model = model
        self.key = key
        self.operations: list[Operation] = []
        """Successful reads and changes that were not rejected, in invocation order.

        A failed compare-and-set that reported the current value counts as a read of that value.
        """
        self.reads: list[Operation] = []
        self.changes: list[ElementChange] = []
        self.rejected: dict[Hashable, Operation] = {}
        self.by_element: dict[Hashable, ElementChange] = {}
        self.wrongly_failed: list[Operation] = []
        """Compare-and-sets that failed although they found the value that they expected."""
        self.duplicate: Hashable = None
        """An element that was added twice, which makes the key uncheckable, or None."""
        for operation in operations:
            if model.is_read(operation):
                if operation.outcome is Outcome.OK:
                    self.reads.append(operation)
                    self.operations.append(operation)
                continue
            change = model.change(operation)
            if change.element in self.by_element or change.element in self.rejected:
                self.duplicate = change.element
            if operation.outcome is Outcome.FAIL:
                if change.element is not None:
                    self.rejected[change.element] = operation
                if operation.f == "cas" and operation.found is not None:
                    self._add_failed_condition(operation, *operation.found)
                continue
            self.changes.append(change)
            self.operations.append(operation)
            if change.element is not None:
                self.by_element[change.element] = change
        self._removals = [change for change in self.changes if change.element is None]
        self._uncertain: set[int] = set()
        """The invocations of the removals from a set that may have found nothing to remove."""
        if model.has_invisible_removals:
            self._order_removals()
        self._acknowledged = [
            change
            for change in self.changes
            if change.operation.outcome is Outcome.OK
            and (change.element is not None or not model.allows_resurrection)
            and change.operation.invoked not in self._uncertain
        ]
        self._acknowledged_invoked = [change.operation.invoked for change in self._acknowledged]

    def _order_removals(self) -> None:
        """Find the uncertain removals, and discard those that ended before their addition began."""
        present_at: dict[Hashable, int] = {}
        for op in self.operations:
            if op.completed is not None and op.f != "remove":
                for element in self.model.elements(op) if self.model.is_read(op) else (op.value,):
                    present_at[element] = min(op.completed, present_at.get(element, op.completed))
        possible = []
        for change in self._removals:
            removal, addition = change.operation, self.by_element.get(change.operation.value)
            if present_at.get(removal.value, math.inf) > removal.invoked:
                self._uncertain.add(removal.invoked)
            if addition is None or not removal.precedes(addition.operation):
                possible.append(change)
        self._removals = possible

    def _add_failed_condition(self, cas: Operation, found: Hashable) -> None:
        if found == cas.value[0]:
            self.wrongly_failed.append(cas)
        read = replace(cas, f="read", value=found, outcome=Outcome.OK, saw=None, error=None)
        self.reads.append(read)
        self.operations.append(read)

    @property
    def has_acknowledged_change(self) -> bool:
        """Whether the key has an acknowledged change that a read could miss."""
        return bool(self._acknowledged)

    @property
    def lacks_final_read(self) -> bool:
        """Whether the key has an acknowledged change but no successful final read."""
        return self.has_acknowledged_change and not self.final_reads

    @property
    def final_reads(self) -> list[Operation]:
        return [read for read in self.reads if read.final]

    def coverage(self, read: Operation) -> Coverage:
        """Return the changes that `read` accounts for."""
        assert read.completed is not None
        until = read.completed
        returned = self.model.elements(read)
        pending: list[Hashable] = (
            [*returned, None] if self.model.has_invisible_removals else list(returned)
        )
        elements: set[Hashable] = set()
        horizon = -1
        while pending:
            element = pending.pop()
            if element in elements:
                continue
            elements.add(element)
            for change in self._changes_for(element):
                if change.operation.invoked > until:
                    continue
                if change.supersedes is not None:
                    pending.extend(change.supersedes)
                elif change.operation.completed is None:
                    horizon = until
                else:
                    horizon = max(horizon, min(until, change.operation.completed))
        return Coverage(frozenset(elements), horizon)

    def missing_changes(self, read: Operation) -> Iterator[ElementChange]:
        """Yield the changes acknowledged before `read` began that it does not account for."""
        coverage = self.coverage(read)
        first = bisect_left(self._acknowledged_invoked, coverage.horizon)
        last = bisect_left(self._acknowledged_invoked, read.invoked)
        # A read shows that it missed a removal only by returning the removed element.
        returned = set(self.model.elements(read) if self.model.has_invisible_removals else ())
        for change in self._acknowledged[first:last]:
            if change.operation.precedes(read) and not (
                coverage.covers(change) and returned.isdisjoint(change.supersedes or ())
            ):
                yield change

    def superseded_by(self, change: ElementChange) -> set[Hashable]:
        """Return the elements that `change` certainly superseded, directly or transitively."""
        superseded: set[Hashable] = set()
        is_certain = change.operation.invoked not in self._uncertain
        pending = list(change.supersedes or ()) if is_certain else []
        while pending:
            element = pending.pop()
            if element is not None and element not in superseded:
                superseded.add(element)
                pending.extend(
                    self.by_element[element].supersedes or () if element in self.by_element else ()
                )
        return superseded

    def _changes_for(self, element: Hashable) -> Iterable[ElementChange]:
        if element is None:
            return self._removals
        change = self.by_element.get(element)
        return () if change is None else (change,)
