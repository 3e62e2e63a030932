"""The event log: one JSON line per event (`kvctl_node.protocol.events`), in a file and a socket.

`seq` starts at 1 in each generation of the node. (generation, seq) therefore orders a node's events
regardless of its clock, and a gap shows what a slow subscriber missed. `clock` captures the causal
order of events across nodes (`kvctl_node.protocol.event_clock`).

`at` is the host's time, whatever the node's clock says, so that it is comparable with the times of
the operator's actions and of the clients' reports.

The core decides which events to emit (`Outbox.record`). A turn's events are written after its
commit, so they never describe something that did not happen. They are written before its messages
are sent, so a client that has a response can find the events that led to it.

The file provides history, and the PUB socket (topic = event kind) provides a live feed. Neither can
affect the store: a full disk or a slow subscriber only loses events.
"""

from collections.abc import Callable
from pathlib import Path

from msgspec.structs import replace

from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.ports import Instant
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.runtime.logs.notable_events import log_notable_events
from kvctl_node.runtime.logs.rotating_file import RotatingFile


class EventLog:
    """Writer and publisher of a node's events. `publish(topic, line)` must not block."""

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

    def write(self, events: list[NodeEvent], now: Instant) -> None:
        """Write and publish the events of one turn in order, and log the notable ones."""
        lines = []
        for event in events:
            self._sequence += 1
            line = replace(
                event,
                at_ms=now.host_ms,
                node=self._node,
                generation=self._generation,
                seq=self._sequence,
            ).to_line()
            lines.append(line)
            self._publish(event.kind.encode("utf-8"), line)
        self._file.append_if_possible(b"\n".join(lines) + b"\n")
        log_notable_events(self._node, events)
