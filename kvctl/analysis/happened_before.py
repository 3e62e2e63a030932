"""The happened-before relation between events, and export as a ShiViz log.

An event's trace clock counts the events of each node that precede it. If a counter is higher than
in the same node's previous event, the node has learned of new events from that peer. The newest
such event from each peer is a *cause*, unless it precedes another cause. Diagrams draw an arrow
from each cause to the event.

    n3  node_started {n3: 1}
                     ╲
    n1                member_alive {n1: 4, n3: 1}       its cause is n3's node_started

ShiViz (https://bestchai.bitbucket.io/shiviz) requires each host's counters to start at 1 and have
no gaps. Trace clocks jump when a node restarts, and a timeline omits the oldest events, so
`shiviz_log` renumbers the events.
"""

from bisect import bisect_right
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import natural_order
from kvctl_node.protocol.event_clock import EVENTS_PER_GENERATION
from kvctl_node.protocol.events import NodeEvent

SHIVIZ_PATTERN = r"(?<host>\S+) (?<clock>\{.*\})\n(?<event>.*)"
"""The regular expression to enter in ShiViz to parse the log."""

EventKey = tuple[str, int, int]


def event_key(event: NodeEvent) -> EventKey:
    """Return the event's unique ID: its node, generation and sequence number."""
    return event.node, event.generation, event.seq


def own_count(event: NodeEvent) -> int:
    """Return the reporting node's own counter in the event's clock, or 0 if it has no clock."""
    return event.clock.get(event.node, 0)


def format_trace_clock(clock: Mapping[str, int]) -> str:
    """Format a trace clock as one counter per node.

    The counter of a node that has restarted also shows the node's generation.
    """
    entries = []
    for node, count in sorted(clock.items(), key=lambda entry: natural_order(entry[0])):
        restarts, counter = divmod(count, EVENTS_PER_GENERATION)
        entries.append(f"{node}:{counter}" + (f" (gen {restarts + 1})" if restarts else ""))
    return " ".join(entries)


class CausalIndex:
    """An index of events by node, with each node's events ordered by its own counter.

    Events without a trace clock are not indexed.
    """

    def __init__(self, events: Sequence[NodeEvent]) -> None:
        self._events: dict[str, list[NodeEvent]] = {}
        for event in events:
            if own_count(event):
                self._events.setdefault(event.node, []).append(event)
        self._counts: dict[str, list[int]] = {}
        for node, node_events in self._events.items():
            node_events.sort(key=own_count)
            self._counts[node] = [own_count(event) for event in node_events]

    def count_up_to(self, node: str, count: int) -> int:
        """Return how many indexed events of `node` have a counter of at most `count`."""
        return bisect_right(self._counts.get(node, ()), count)

    def direct_causes(self, event: NodeEvent) -> list[NodeEvent]:
        """Return the events on other nodes that immediately precede `event` in causal order."""
        earlier = self.count_up_to(event.node, own_count(event) - 1)
        before = self._events[event.node][earlier - 1].clock if earlier else {}
        candidates = []
        for node, count in event.clock.items():
            newest = self.count_up_to(node, count)
            if node != event.node and newest > self.count_up_to(node, before.get(node, 0)):
                candidates.append(self._events[node][newest - 1])
        return [
            candidate
            for candidate in candidates
            if not any(
                other is not candidate
                and other.clock.get(candidate.node, 0) >= own_count(candidate)
                for other in candidates
            )
        ]


def sort_causally(events: Iterable[NodeEvent]) -> list[NodeEvent]:
    """Sort events by time, while preserving causal order and each node's own order.

    Timestamps alone are not sufficient, because the clocks of different hosts can disagree.
    """
    queues: dict[str, deque[NodeEvent]] = {}
    for event in sorted(events, key=lambda head: (head.generation, head.seq)):
        queues.setdefault(event.node, deque()).append(event)
    ordered = []
    while queues:
        first = min((queue[0] for queue in queues.values()), key=lambda head: head.at_ms)
        visited = {first.node}
        while (cause := _pending_cause(first, queues, visited)) is not None:
            first = cause
            visited.add(first.node)
        queue = queues[first.node]
        ordered.append(queue.popleft())
        if not queue:
            del queues[first.node]
    return ordered


def _pending_cause(
    event: NodeEvent, queues: Mapping[str, deque[NodeEvent]], visited: Collection[str]
) -> NodeEvent | None:
    """Return a queued event that must be emitted before `event`, or None if there is none.

    Only the first event in each node's queue is considered, and nodes in `visited` are skipped.
    """
    for node, count in event.clock.items():
        if node in queues and node not in visited and 0 < own_count(queues[node][0]) <= count:
            return queues[node][0]
    return None


def find_causes(events: Sequence[NodeEvent]) -> Mapping[EventKey, list[NodeEvent]]:
    """Map each event that has a trace clock to its direct causes."""
    index = CausalIndex(events)
    return {event_key(event): index.direct_causes(event) for event in events if own_count(event)}


def shiviz_log(events: Sequence[NodeEvent], details: Mapping[EventKey, str]) -> str:
    """Format the events that have a trace clock as two-line entries matching `SHIVIZ_PATTERN`."""
    index = CausalIndex(events)
    lines = []
    for event in events:
        if not own_count(event):
            continue
        numbered = {node: index.count_up_to(node, count) for node, count in event.clock.items()}
        clock = {
            _shiviz_host(node): counter for node, counter in sorted(numbered.items()) if counter
        }
        label = f"{escape_unprintable(event.kind)} {details.get(event_key(event), '')}".rstrip()
        lines.append(f"{_shiviz_host(event.node)} {msgspec.json.encode(clock).decode()}\n{label}")
    return "\n".join(lines) + "\n"


def _shiviz_host(node: str) -> str:
    """Return the node's name without spaces, as `SHIVIZ_PATTERN` requires."""
    return escape_unprintable(node).replace(" ", "_")
