"""The supersession relation, which determines the changes that a read accounts for.

A read accounts for the changes that it returns and those that they superseded, directly or
transitively. It may omit any of the latter even if they were acknowledged. The traversal starts at
the elements that a read returned and follows what each of their writers superseded:

    read returns d ──▶ d superseded [b, c] ──▶ b superseded [a]
    accounted for: a, b, c, d; a write e that no writer had seen is missing

A put without a causal context does not name what it superseded: it replaced whatever it found. Any
change invoked before that put completed (the `horizon`) may therefore have been superseded.
Ambiguity is always resolved in the store's favor, so every reported violation is certain.

A delete has no element of its own. An empty result or a tombstone among the siblings may come from
any delete that had been invoked. The relation is that of version vectors (Dynamo, SOSP 2007,
section 4.4), but uses values instead of clocks so that it also works for stores without clocks.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.models.base import Change, Model


class Accounted(NamedTuple):
    """The changes that a read accounts for."""

    names: frozenset[Hashable]
    """The returned and superseded elements. None represents every delete that had been invoked."""
    horizon: int
    """A history index. Any change invoked before it may have been superseded."""

    def covers(self, change: Change) -> bool:
        """Return whether the read returned `change` or a value that may have superseded it."""
        return change.name in self.names or change.operation.invoked < self.horizon


class KeyAccount:
    """The operations on one key, indexed for the checkers."""

    def __init__(self, model: Model, key: str | None, operations: Sequence[Operation]) -> None:
        self.model = model
        self.key = key
        self.operations: list[Operation] = []
        """Successful reads and changes that were not rejected, in invocation order."""
        self.reads: list[Operation] = []
        self.changes: list[Change] = []
        self.refused: dict[Hashable, Operation] = {}
        self.by_name: dict[Hashable, Change] = {}
        self.repeated: Hashable = None
        """An element that was added twice, which makes the key uncheckable, or None."""
        for operation in operations:
            if model.is_read(operation):
                if operation.outcome is Outcome.OK:
                    self.reads.append(operation)
                    self.operations.append(operation)
                continue
            change = model.change(operation)
            if change.name in self.by_name or change.name in self.refused:
                self.repeated = change.name
            if operation.outcome is Outcome.FAIL:
                if change.name is not None:
                    self.refused[change.name] = operation
                continue
            self.changes.append(change)
            self.operations.append(operation)
            if change.name is not None:
                self.by_name[change.name] = change
        self._unnamed = [change for change in self.changes if change.name is None]
        self._acknowledged = [
            change
            for change in self.changes
            if change.operation.outcome is Outcome.OK
            and (change.name is not None or not model.may_return)
        ]
        self._begun = [change.operation.invoked for change in self._acknowledged]

    @property
    def was_changed(self) -> bool:
        """Whether the key has an acknowledged change that a read could miss."""
        return bool(self._acknowledged)

    @property
    def was_left_unread(self) -> bool:
        """Whether the key has an acknowledged change but no successful final read."""
        return self.was_changed and not self.final_reads

    @property
    def final_reads(self) -> list[Operation]:
        return [read for read in self.reads if read.final]

    def accounted(self, read: Operation) -> Accounted:
        """Return the changes that `read` accounts for."""
        assert read.completed is not None
        until = read.completed
        returned = self.model.shown(read)
        pending: list[Hashable] = [*returned, None] if self.model.removals_hide else list(returned)
        elements: set[Hashable] = set()
        horizon = -1
        while pending:
            element = pending.pop()
            if element in elements:
                continue
            elements.add(element)
            for change in self._changes_of(element):
                if change.operation.invoked > until:
                    continue
                if change.ends is not None:
                    pending.extend(change.ends)
                elif change.operation.completed is None:
                    horizon = until
                else:
                    horizon = max(horizon, min(until, change.operation.completed))
        return Accounted(frozenset(elements), horizon)

    def missing(self, read: Operation) -> Iterator[Change]:
        """Yield the changes acknowledged before `read` began that it does not account for."""
        coverage = self.accounted(read)
        first = bisect_left(self._begun, coverage.horizon)
        last = bisect_left(self._begun, read.invoked)
        for change in self._acknowledged[first:last]:
            if change.operation.precedes(read) and not coverage.covers(change):
                yield change

    def surely_ended(self, change: Change) -> set[Hashable]:
        """Return the elements that `change` certainly superseded, directly or transitively."""
        superseded: set[Hashable] = set()
        pending = list(change.ends or ())
        while pending:
            element = pending.pop()
            if element is not None and element not in superseded:
                superseded.add(element)
                pending.extend(self.by_name[element].ends or () if element in self.by_name else ())
        return superseded

    def _changes_of(self, name: Hashable) -> Iterable[Change]:
        if name is None:
            return self._unnamed
        change = self.by_name.get(name)
        return () if change is None else (change,)
