"""The rebuilds and the streaming of ranges, each from its start to its end."""

from collections.abc import Iterable
from typing import NamedTuple

from kvctl.engine.operator_events import (
    ActionEvent,
    ChangeEnded,
    ClusterStopped,
    NodeCrashed,
    OperatorAction,
)
from kvctl_node.protocol.events import (
    GainFinished,
    GainStarted,
    NodeEvent,
    RebuildFinished,
    RebuildStarted,
)

_STOPPING_ACTIONS = (OperatorAction.KILL, OperatorAction.STOP, OperatorAction.REMOVE)


class Transfer(NamedTuple):
    """One node's fetching of ranges from its peers."""

    start: RebuildStarted | GainStarted
    end: NodeEvent | None = None
    """The event that finished or interrupted it, or None while it is in progress."""

    @property
    def is_finished(self) -> bool:
        return isinstance(self.end, RebuildFinished | GainFinished)


def find_transfers(events: Iterable[NodeEvent]) -> list[Transfer]:
    """Return the transfers. One that is interrupted and then resumed counts as two."""
    ended: list[Transfer] = []
    starts: list[RebuildStarted | GainStarted] = []
    for event in events:
        for start in [start for start in starts if _ends(event, start)]:
            starts.remove(start)
            ended.append(Transfer(start, event))
        if isinstance(event, RebuildStarted | GainStarted) and event.partitions:
            starts.append(event)
    return [*ended, *map(Transfer, starts)]


def _ends(event: NodeEvent, start: RebuildStarted | GainStarted) -> bool:
    match event:
        case RebuildStarted() | RebuildFinished():
            return event.node == start.node and isinstance(start, RebuildStarted)
        case GainStarted() | GainFinished():
            return event.node == start.node and isinstance(start, GainStarted)
        case ActionEvent():
            return event.member == start.node and event.action in _STOPPING_ACTIONS
        case NodeCrashed():
            return event.member == start.node
        case ChangeEnded():
            return isinstance(start, GainStarted)
    return isinstance(event, ClusterStopped)
