"""The cluster's members at an earlier time, traced back from the present ones."""

from collections.abc import Collection, Iterable

from kvctl.engine.operator_events import ChangeRequested, OperatorRemoved
from kvctl_node.protocol.events import NodeEvent


class Roster:
    """The present members, and the additions and removals that led to them."""

    def __init__(self, members: Collection[str], events: Iterable[NodeEvent]) -> None:
        self._members = members
        self._changes = [
            event for event in events if isinstance(event, ChangeRequested | OperatorRemoved)
        ]

    def at(self, at_ms: int) -> set[str]:
        """Return the members at a time, including those that were joining or leaving."""
        names = set(self._members)
        for change in reversed(self._changes):
            if change.at_ms <= at_ms:
                break
            if isinstance(change, OperatorRemoved):
                names.add(change.member)
            else:
                names.difference_update(change.joining)
        return names
