"""Structured events: one JSON line each (`kvctl_node.protocol.events`), in a file and on a socket.

`seq` counts from 1 in each generation of the node, so (generation, seq) orders a node's events
whatever its clock did, and a gap shows what a slow subscriber missed. `clock` tells across nodes
which event could have led to which (`kvctl_node.protocol.event_clock`).

The core decides what is worth telling and when (`Outbox.record`). The events of a turn are written
after its commit, so nothing is told that did not happen, and before anything of it is sent, so
whoever has an answer finds what led to it.

The file is for looking back, the PUB socket (topic = kind) for watching live. Neither may hurt the
store: a full disk or a slow subscriber costs events, and nothing else.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Event
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.runtime.logs.rotating_file import RotatingFile


class EventLog:
    """Writes and publishes the events of one node. `publish(topic, line)` must not block."""

    def __init__(
        self,
        directory: Path,
        *,
        node: str,
        generation: int,
        publish: Callable[[bytes, bytes], None],
    ) -> None:
        self._sequence = 0
        self._node = node
        self._generation = generation
        self._publish = publish
        self._file = RotatingFile(directory / EVENT_FILE)
        self.close = self._file.close

    def write(self, events: list[Event], now: Instant) -> None:
        """Write and publish the events of one turn, in order."""
        lines = []
        for event in events:
            self._sequence += 1
            line = NodeEvent(
                at_ms=now.wall_ms,
                node=self._node,
                generation=self._generation,
                seq=self._sequence,
                kind=event.kind,
                clock=event.clock,
                fields=event.fields,
            ).to_line()
            lines.append(line)
            self._publish(event.kind.encode("utf-8"), line)
        self._file.append_if_possible(b"\n".join(lines) + b"\n")
