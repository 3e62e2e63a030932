"""The nodes' events for the live feed, and the detection of `kvctl reset --purge`.

Events are read from the nodes' event files, as in `kvctl events`, so the feed starts with recent
history. A second host does not have those files and subscribes to the nodes instead.

A reset keeps the cluster's ID, but the nodes number their events from the start again. Neither a
file nor a subscription repeats an event, so a newer event with an earlier number reveals the reset.
"""

from collections import deque
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from heapq import merge
from itertools import chain
from operator import attrgetter

import zmq

from kvctl.analysis.cluster_view.event_retention import trim_events
from kvctl.analysis.cluster_view.snapshot import EVENTS_MAX
from kvctl.analysis.timeline.failure_periods import FAILURE_KIND
from kvctl.client.sockets import NodeSockets, Socket
from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.former_logs import former_lines, former_nodes
from kvctl.processes.log_tail import LogTail
from kvctl.processes.logs import peek_kind
from kvctl_node.config import NodeSpec
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent

RESUBSCRIBE_MS = 1000
BACKLOG_MIN = 200
"""The least share of `EVENTS_MAX` that each node gets, at startup or after a suspension."""


class EventReader:
    """A reader of one cluster's events. It is of no further use once `was_reset` is set."""

    def __init__(self, directory: ClusterDirectory) -> None:
        self.was_reset = False
        self.saw_writes = False
        """Whether the last `read` skipped events about individual writes."""
        self._directory = directory
        self._files: dict[str, LogTail] = {OPERATOR: LogTail(directory.operator_log_path)}
        self._latest: dict[tuple[str, str], NodeEvent] = {}
        """The latest event by node and source."""
        self._former = [former_lines(directory, name) for name in former_nodes(directory)]
        """The unread lines of the removed nodes, one iterable for each."""

    def follow(self, names: Collection[str]) -> None:
        """Read the cluster's own log and the files of exactly these nodes from now on."""
        sources = {OPERATOR, *names}
        for name in self._files.keys() - sources:
            with closing(self._files.pop(name)) as file:
                self._former.append(iter(list(file.new_lines())))
        self._latest = {key: event for key, event in self._latest.items() if key[0] in sources}
        for name in names:
            self._files.setdefault(name, LogTail(self._directory.node(name) / EVENT_FILE))

    def close(self) -> None:
        """Close all files."""
        for file in self._files.values():
            file.close()

    def read(self, subscriptions: Mapping[str, Socket]) -> list[NodeEvent]:
        """Return each node's most recent events since the previous call, merged by time."""
        self.saw_writes = False
        sources = {(name, "file"): file.new_lines() for name, file in self._files.items()}
        sources |= {(name, "socket"): _receive(socket) for name, socket in subscriptions.items()}
        limit = max(BACKLOG_MIN, EVENTS_MAX // len(self._files))
        former = [self._parse(lines, limit) for lines in self._former]
        self._former.clear()
        current = {source: self._parse(lines, limit) for source, lines in sources.items()}
        for source, events in current.items():
            self._detect_reset(source, events)
        by_source = (trim_events(events, limit) for events in (*former, *current.values()))
        return list(merge(*by_source, key=attrgetter("at_ms")))

    def _select(self, lines: Iterable[bytes], limit: int) -> list[bytes]:
        """Return the lines that are worth parsing: the last of each kind, and every failure report.

        Events about individual writes are skipped, because they are numerous and the traces of
        requests already cover them.
        """
        by_kind: dict[str, deque[tuple[int, bytes]]] = {}
        for number, line in enumerate(lines):
            kind = peek_kind(line)
            if kind in KEY_EVENTS:
                self.saw_writes = True
                continue
            if kind not in by_kind:
                by_kind[kind] = deque(maxlen=None if kind == FAILURE_KIND else limit)
            by_kind[kind].append((number, line))
        return [line for _, line in sorted(chain(*by_kind.values()))]

    def _parse(self, lines: Iterable[bytes], limit: int) -> list[NodeEvent]:
        return [event for line in self._select(lines, limit) if (event := read_event(line))]

    def _detect_reset(self, source: tuple[str, str], events: Sequence[NodeEvent]) -> None:
        """Set `was_reset` if a source's new events reveal a reset."""
        for event in events:
            previous = self._latest.get(source, event)
            is_renumbered = (event.generation, event.seq) <= (previous.generation, previous.seq)
            # Restoring a backup of a node's directory also lowers the numbers, but then the events
            # are older as well.
            self.was_reset |= is_renumbered and event.at_ms > previous.at_ms
            self._latest[source] = event


def subscribe(sockets: NodeSockets, node: NodeSpec) -> Socket:
    """Return a socket that receives the events of `node`."""
    socket = sockets.open(node.name, kind=zmq.SUB, reconnect_ms=RESUBSCRIBE_MS)
    socket.subscribe(b"")
    sockets.connect(socket, node.name, node.event_endpoint)
    return socket


def _receive(socket: Socket) -> Iterator[bytes]:
    while socket.poll(0):
        yield socket.recv_multipart()[-1]
