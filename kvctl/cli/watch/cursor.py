"""Reading the event log of one node without a gap."""

from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import closing
from itertools import islice

from kvctl.analysis.cluster_view.event_sequence import EventPosition
from kvctl.engine.event_parsing import read_event
from kvctl.errors import MissedChangesError
from kvctl.paths import ClusterDirectory
from kvctl.processes.log_tail import LogTail
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import NodeEvent

EVENTS_PER_POLL = 1024
"""The most events that one poll yields, and that are read ahead from each node."""
_BEFORE_FIRST = EventPosition(0, 0)
RESTART_HINT = "start a new watch with --initial, and without --after, to read all keys again"


class EventCursor:
    """A cursor in one node's event log."""

    def __init__(self, directory: ClusterDirectory, name: str) -> None:
        self.last: NodeEvent | None = None
        """The last event that was consumed or skipped."""
        self.unread: deque[NodeEvent] = deque()
        """The events after `last` that have been read ahead."""
        self._name = name
        self._tail = LogTail(directory.node(name) / EVENT_FILE)
        self._end: EventPosition | None = None

    def skip_to_end(self) -> None:
        """Skip the existing events, and parse only the last."""
        self.last = next(_parse_events(self._tail.skip_to_end()), None)

    def skip_through(self, target: EventPosition) -> None:
        """Skip the events up to `target`. Raises `MissedChangesError` if that event is missing."""
        for event in _parse_events(self._tail.new_lines()):
            if position_of(event) > target:
                raise _missed_events_error(self._name)
            if position_of(event) == target:
                self.last = event
                return
        raise MissedChangesError(
            f"the position is ahead of the event log of {self._name}; the position comes from "
            "another cluster, or from an earlier cluster with the same name",
            hint=RESTART_HINT,
        )

    def end_at(self, end: EventPosition) -> None:
        """Ignore the events after `end`, from the next `read_ahead` on."""
        self._end = end

    def read_ahead(self) -> None:
        """Refill `unread`. Raises `MissedChangesError` if the log stops short of its end."""
        room = EVENTS_PER_POLL - len(self.unread)
        self.unread.extend(islice(_parse_events(self._tail.new_lines()), room))
        if self._end is not None:
            while self.unread and position_of(self.unread[-1]) > self._end:
                self.unread.pop()
            if not self.unread and position_of(self.last) < self._end:
                raise _missed_events_error(self._name)

    def advance(self) -> None:
        """Consume the first unread event. Raises `MissedChangesError` if it follows a gap."""
        event, last = self.unread.popleft(), self.last
        is_next = last and (event.generation, event.seq) == (last.generation, last.seq + 1)
        is_restart = event.seq == 1 and position_of(event) > position_of(last)
        if not (is_next or is_restart):
            raise _missed_events_error(self._name)
        self.last = event

    def close(self) -> None:
        self._tail.close()


def position_of(event: NodeEvent | None) -> EventPosition:
    """Return an event's position, or for None, a position that precedes every event."""
    return _BEFORE_FIRST if event is None else EventPosition(event.generation, event.seq)


def last_events(directory: ClusterDirectory, names: Iterable[str]) -> dict[str, NodeEvent]:
    """Return the newest event of each named node that has any."""
    events = {}
    for name in names:
        with closing(EventCursor(directory, name)) as log:
            log.skip_to_end()
        if log.last is not None:
            events[name] = log.last
    return events


def _parse_events(lines: Iterable[bytes]) -> Iterator[NodeEvent]:
    """Skip invalid lines. A full disk can truncate one, and the next event reveals the gap."""
    return filter(None, map(read_event, lines))


def _missed_events_error(name: str) -> MissedChangesError:
    return MissedChangesError(
        f"missed some events from {name}, which retains only its most recent events",
        hint=RESTART_HINT,
    )
