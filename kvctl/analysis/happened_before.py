"""Which events could have caused which, by their trace clocks; and the events as a ShiViz log.

An event's clock says how many events of each node came before it. Compare it with the clock of the
same node's last event: where a count has grown, the node has heard of new events of another node.
The newest of these are the *causes* of the event, except those that came before another cause.
Arrows lead from the causes to the event.

    n3  node_started {n3: 1}
                     ╲
    n1                member_alive {n1: 4, n3: 1}       its cause is n3's node_started

In a log for ShiViz (https://bestchai.bitbucket.io/shiviz) the counts of every host must begin at 1
and have no gaps. Trace clocks have gaps: they jump when a node restarts, and a timeline lacks the
oldest events. So `shiviz_log` numbers the events in the log again.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence

import msgspec

from kvctl.text.escaping import printable
from kvctl.text.node_names import natural_order
from kvctl_node.protocol.event_clock import EVENTS_PER_LIFE
from kvctl_node.protocol.events import NodeEvent

SHIVIZ_PATTERN = r"(?<host>\S+) (?<clock>\{.*\})\n(?<event>.*)"
"""The pattern to enter in ShiViz, to parse the log."""

EventKey = tuple[str, int, int]


def key_of(event: NodeEvent) -> EventKey:
    """The unique id of an event: node, generation, number."""
    return event.node, event.generation, event.seq


def own_count(event: NodeEvent) -> int:
    """The event's own entry in its clock; 0 if it has no clock."""
    return event.clock.get(event.node, 0)


def clock_text(clock: Mapping[str, int]) -> str:
    """A clock for people: the count of each node, and the number of its life."""
    words = []
    for node, count in sorted(clock.items(), key=lambda entry: natural_order(entry[0])):
        life, within = divmod(count, EVENTS_PER_LIFE)
        words.append(f"{node}:{within}" + (f" (gen {life + 1})" if life else ""))
    return " ".join(words)


class Histories:
    """The events with a clock, by node, in the order of their own entries."""

    def __init__(self, events: Sequence[NodeEvent]) -> None:
        self._events: dict[str, list[NodeEvent]] = {}
        for event in events:
            if own_count(event):
                self._events.setdefault(event.node, []).append(event)
        self._counts: dict[str, list[int]] = {}
        for node, known in self._events.items():
            known.sort(key=own_count)
            self._counts[node] = [own_count(event) for event in known]

    def place(self, node: str, count: int) -> int:
        """Number of a node's events in this timeline that are among its first `count`."""
        return bisect_right(self._counts.get(node, ()), count)

    def causes_of(self, event: NodeEvent) -> list[NodeEvent]:
        """The events of other nodes that led to this one (see above)."""
        place = self.place(event.node, own_count(event) - 1)
        before = self._events[event.node][place - 1].clock if place else {}
        found = []
        for node, count in event.clock.items():
            newest = self.place(node, count)
            if node != event.node and newest > self.place(node, before.get(node, 0)):
                found.append(self._events[node][newest - 1])
        return [
            one
            for one in found
            if not any(
                other is not one and other.clock.get(one.node, 0) >= own_count(one)
                for other in found
            )
        ]


def in_causal_order(events: Iterable[NodeEvent]) -> list[NodeEvent]:
    """Sort by time, but keep causes before their effects, and the order of each node's events.

    Time alone is not enough, because the clocks of machines differ.
    """
    told: dict[str, deque[NodeEvent]] = {}
    for event in sorted(events, key=lambda one: (one.generation, one.seq)):
        told.setdefault(event.node, deque()).append(event)
    ordered = []
    while told:
        first = min((queue[0] for queue in told.values()), key=lambda one: one.at_ms)
        passed = {first.node}
        while (cause := _head_before(first, told, passed)) is not None:
            first = cause
            passed.add(first.node)
        queue = told[first.node]
        ordered.append(queue.popleft())
        if not queue:
            del told[first.node]
    return ordered


def _head_before(
    event: NodeEvent, told: Mapping[str, deque[NodeEvent]], passed: Collection[str]
) -> NodeEvent | None:
    """The next event of another node, if it came before this one."""
    for node, count in event.clock.items():
        if node in told and node not in passed and 0 < own_count(told[node][0]) <= count:
            return told[node][0]
    return None


def causes(events: Sequence[NodeEvent]) -> Mapping[EventKey, list[NodeEvent]]:
    """The causes of each event that has a clock."""
    histories = Histories(events)
    return {key_of(event): histories.causes_of(event) for event in events if own_count(event)}


def shiviz_log(events: Sequence[NodeEvent], details: Mapping[EventKey, str]) -> str:
    """The events with a clock, in two lines each, as `SHIVIZ_PATTERN` describes."""
    histories = Histories(events)
    lines = []
    for event in events:
        if not own_count(event):
            continue
        numbered = {node: histories.place(node, count) for node, count in event.clock.items()}
        clock = {_host(node): place for node, place in sorted(numbered.items()) if place}
        told = f"{printable(event.kind)} {details.get(key_of(event), '')}".rstrip()
        lines.append(f"{_host(event.node)} {msgspec.json.encode(clock).decode()}\n{told}")
    return "\n".join(lines) + "\n"


def _host(node: str) -> str:
    """A name without spaces, as the pattern needs it."""
    return printable(node).replace(" ", "_")
