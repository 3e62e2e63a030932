"""Merging the nodes' events in causal order, whatever their wall clocks show.

Event clocks order most events. They are not enough for writes: a coordinator records a write after
its last message about it, so the next write of the key can have a concurrent event clock. The key's
own vector clock orders those two. Timestamps order only what remains.

Each node's events keep their order, because a position is a prefix of each log. Overlapping writes
can be acknowledged in an order that contradicts causality, and timestamps then decide as well.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Iterator

from kvctl_node.causality.causal_context import split_actor
from kvctl_node.protocol.events import KeyWritten, NodeEvent


def merge_causally(logs: Iterable[Iterable[NodeEvent]]) -> Iterator[NodeEvent]:
    """Yield the events of several nodes, each after those that are known to precede it."""
    queues = [queue for queue in map(_EventQueue, logs) if queue.events]
    while queues:
        queues.sort(key=lambda queue: queue.events[0].at_ms)
        queue = _first_ready(queues)
        yield queue.pop()
        if not queue.events:
            queues.remove(queue)


def written_dot(event: KeyWritten) -> tuple[str, int] | None:
    """Return the actor and counter of a `key_written` event, or None if it names no actors.

    The events of linearizable keys and of early releases name none.
    """
    # The displayed counter continues across the node's actors, in the order of their epochs.
    node, counter = event.dot
    actors = event.actors
    for (actor_node, _), actor in sorted((split_actor(actor), actor) for actor in actors):
        if actor_node == node:
            if counter <= actors[actor]:
                return actor, counter
            counter -= actors[actor]
    return None


class _EventQueue:
    """The remaining events of one node, with its writes indexed by key."""

    def __init__(self, events: Iterable[NodeEvent]) -> None:
        self.events = deque(events)
        self._writes: dict[str, list[KeyWritten]] = defaultdict(list)
        """The writes of each key, with the oldest last."""
        for event in reversed(self.events):
            if isinstance(event, KeyWritten):
                self._writes[event.key].append(event)

    def pop(self) -> NodeEvent:
        event = self.events.popleft()
        if isinstance(event, KeyWritten):
            self._writes[event.key].pop()
        return event

    def has_predecessor(self, event: NodeEvent) -> bool:
        """Return True if an event in this queue precedes the given event of another node."""
        first = self.events[0]
        if 0 < first.clock.get(first.node, 0) <= event.clock.get(first.node, 0):
            return True
        if isinstance(event, KeyWritten) and (writes := self._writes.get(event.key)):
            return _has_seen(event, writes[-1])
        return False


def _first_ready(queues: list[_EventQueue]) -> _EventQueue:
    """Return the first queue whose next event has no predecessor, or else the first queue."""
    for queue in queues:
        event = queue.events[0]
        if not any(other.has_predecessor(event) for other in queues if other is not queue):
            return queue
    return queues[0]


def _has_seen(write: KeyWritten, other: KeyWritten) -> bool:
    """Return True if a write follows another write of the same key."""
    if write.how == other.how == "paxos":
        return write.dot[1] > other.dot[1]
    if (dot := written_dot(other)) is None:
        return False
    actor, counter = dot
    return write.actors.get(actor, 0) >= counter
