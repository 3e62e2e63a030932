"""Reading the logs and events of all nodes, merged by time.

Each node writes to its own directory, so its files can be read while it is down. Following the
files loses no lines across restarts and rotations (`kvctl.processes.log_tail`).
"""

import re
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from heapq import merge
from operator import attrgetter

from kvctl.engine.event_parsing import read_event
from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.former_logs import EventTail, former_nodes
from kvctl.processes.log_tail import LogTail
from kvctl.text.node_names import split_list
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import NodeEvent

STAMP_LENGTH = len("2026-01-01T00:00:00.000Z")
MEMBERSHIP_POLL_INTERVAL_S = 1.0
"""How often a follower checks for nodes that have joined or left."""
_KIND = re.compile(rb'"kind": ?"(\w+)"')


def peek_kind(line: bytes) -> str:
    """Return the kind of the event in a line without parsing the line, or "" if it has none."""
    return match[1].decode() if (match := _KIND.search(line)) else ""


def logged_nodes(directory: ClusterDirectory, selectors: Sequence[str] = ()) -> list[str]:
    """Return the current and former nodes that match `selectors`. Raises as `select_nodes` does."""
    config, given = directory.load(), split_list(selectors)
    former = [name for name in former_nodes(directory) if name not in config.names]
    if not given:
        return [*config.names, *former]
    current = [selector for selector in given if selector not in former]
    selected = select_nodes(config, current) if current else ()
    return [*selected, *(name for name in former if name in given)]


def _tail_events(directory: ClusterDirectory, name: str) -> LogTail:
    return LogTail(directory.operator_log_path) if name == OPERATOR else EventTail(directory, name)


def read_events(
    directory: ClusterDirectory, names: Iterable[str], *, containing: bytes = b""
) -> Iterator[NodeEvent]:
    """Return the nodes' events in time order. The name `OPERATOR` selects the operator log.

    Only lines that include the text `containing` are parsed.
    """

    def node_events(name: str) -> Iterator[NodeEvent]:
        with closing(_tail_events(directory, name)) as tail:
            for line in tail.new_lines():
                if containing in line and (event := read_event(line)) is not None:
                    yield event

    return merge(*map(node_events, names), key=attrgetter("at_ms"))


def with_timestamps(lines: Iterable[bytes], at: str = "") -> Iterator[tuple[str, bytes]]:
    """Yield each log line with its timestamp text.

    A line without a timestamp inherits that of the previous line. `at` is the timestamp to use
    before the first one is seen.
    """
    for line in lines:
        head = line[:STAMP_LENGTH]
        if head[:1].isdigit() and head.endswith(b"Z"):
            at = head.decode("ascii", "replace")
        yield at, line


class NodeLogTails:
    """Tails of the same log file on each selected node, including nodes that join later."""

    def __init__(
        self, directory: ClusterDirectory, file: str, selectors: Sequence[str] = ()
    ) -> None:
        """Tail `file` on the nodes that match `selectors`.

        Raises `ClusterNotFoundError`, and the same errors as `select_nodes`.
        """
        self._directory, self._file, self._selectors = directory, file, selectors
        self._next_refresh_s = 0.0
        self.by_name: dict[str, LogTail] = {}
        self.refresh_nodes()

    def refresh_nodes(self) -> None:
        """Update the set of nodes, at most once per interval. Raises as the constructor does."""
        if time.monotonic() < self._next_refresh_s:
            return
        self._next_refresh_s = time.monotonic() + MEMBERSHIP_POLL_INTERVAL_S
        for name in self._select():
            if name not in self.by_name:
                self.by_name[name] = self._open(name)

    def _select(self) -> Sequence[str]:
        return select_nodes(self._directory.load(), self._selectors)

    def _open(self, name: str) -> LogTail:
        return LogTail(self._directory.node(name) / self._file)

    def close(self) -> None:
        """Close all files."""
        for file in self.by_name.values():
            file.close()


class EventLogTails(NodeLogTails):
    """Tails of the selected nodes' event logs, including those of removed nodes."""

    def __init__(self, directory: ClusterDirectory, selectors: Sequence[str] = ()) -> None:
        super().__init__(directory, EVENT_FILE, selectors)

    def _select(self) -> Sequence[str]:
        return logged_nodes(self._directory, self._selectors)

    def _open(self, name: str) -> LogTail:
        return EventTail(self._directory, name)


def tail_events_and_actions(directory: ClusterDirectory, selectors: Sequence[str]) -> NodeLogTails:
    """Tail the event logs of the selected nodes, and the entire operator log."""
    tails = EventLogTails(directory, selectors)
    tails.by_name[OPERATOR] = LogTail(directory.operator_log_path)
    return tails
