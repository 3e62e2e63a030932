"""What a read accounts for: the changes that it shows, and those that they superseded.

A read may lack an acknowledged write if something it shows has superseded that write, directly or
through others. So the search starts at the elements that a read shows, and follows what each of
their writers superseded:

    read shows d ──▶ d was written over [b, c] ──▶ b was written over [a]
    accounted for: a, b, c, d; a write e that nobody had seen is missing

A plain put does not name what it superseded: it replaced whatever it found. That must have begun
before the put was over, at the latest at the `horizon`. Wherever two explanations are possible, the
one in favour of the store counts, so a reported violation is certain.

A delete has no element of its own. Where a read shows nothing, or a delete beside a value, it may
be any delete that had begun. The relation is that of version vectors (Dynamo, SOSP 2007, section
4.4), with values instead of clocks, so that it also works for stores without clocks.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Hashable, Iterable, Iterator, Sequence
from typing import NamedTuple

from kvctl.check.history.operation import Operation, Outcome
from kvctl.check.models.base import Change, Model


class Accounted(NamedTuple):
    """What some elements account for."""

    names: frozenset[Hashable]
    """None among them: every delete that had begun."""
    horizon: int
    """Any change that began before this index may be superseded."""

    def covers(self, change: Change) -> bool:
        """Whether the change is shown, or may have been superseded."""
        return change.name in self.names or change.operation.invoked < self.horizon


class KeyAccount:
    """The changes and reads of one key."""

    def __init__(self, model: Model, key: str | None, operations: Sequence[Operation]) -> None:
        self.model = model
        self.key = key
        self.operations: list[Operation] = []
        """Reads with an answer, and changes that were not refused, in the order they began."""
        self.reads: list[Operation] = []
        self.changes: list[Change] = []
        self.refused: dict[Hashable, Operation] = {}
        self.by_name: dict[Hashable, Change] = {}
        self.repeated: Hashable = None
        """An element that was added twice, so that this key cannot be judged."""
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
        """Whether a change was acknowledged, so that a read could miss it."""
        return bool(self._acknowledged)

    @property
    def was_left_unread(self) -> bool:
        """Whether a change was acknowledged, and no final read succeeded."""
        return self.was_changed and not self.final_reads

    @property
    def final_reads(self) -> list[Operation]:
        return [read for read in self.reads if read.final]

    def accounted(self, read: Operation) -> Accounted:
        """What a read accounts for."""
        assert read.completed is not None
        until = read.completed
        shown = self.model.shown(read)
        pending: list[Hashable] = [*shown, None] if self.model.removals_hide else list(shown)
        names: set[Hashable] = set()
        horizon = -1
        while pending:
            name = pending.pop()
            if name in names:
                continue
            names.add(name)
            for change in self._changes_of(name):
                if change.operation.invoked > until:
                    continue
                if change.ends is not None:
                    pending.extend(change.ends)
                elif change.operation.completed is None:
                    horizon = until
                else:
                    horizon = max(horizon, min(until, change.operation.completed))
        return Accounted(frozenset(names), horizon)

    def missing(self, read: Operation) -> Iterator[Change]:
        """Changes acknowledged before the read began that it does not account for."""
        accounted = self.accounted(read)
        first = bisect_left(self._begun, accounted.horizon)
        last = bisect_left(self._begun, read.invoked)
        for change in self._acknowledged[first:last]:
            if change.operation.precedes(read) and not accounted.covers(change):
                yield change

    def surely_ended(self, change: Change) -> set[Hashable]:
        """The elements that a change certainly superseded: those its client had seen, and so on."""
        ended: set[Hashable] = set()
        pending = list(change.ends or ())
        while pending:
            name = pending.pop()
            if name is not None and name not in ended:
                ended.add(name)
                pending.extend(self.by_name[name].ends or () if name in self.by_name else ())
        return ended

    def _changes_of(self, name: Hashable) -> Iterable[Change]:
        if name is None:
            return self._unnamed
        known = self.by_name.get(name)
        return () if known is None else (known,)
