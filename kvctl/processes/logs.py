"""Reading the logs and events of all nodes, merged by time.

Each node writes to its own directory, so its files can be read while it is down. Following the
files loses no lines across restarts and rotations (`kvctl.processes.log_tail`).
"""

from __future__ import annotations

import re
import time
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from operator import attrgetter

from kvctl.engine.event_parsing import read_event
from kvctl.engine.node_selectors import select_nodes
from kvctl.engine.operator_events import OPERATOR
from kvctl.paths import ClusterDirectory
from kvctl.processes.log_tail import LogTail, read_lines
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import NodeEvent

STAMP_LENGTH = len("2026-01-01T00:00:00.000Z")
MEMBERSHIP_POLL_INTERVAL_S = 1.0
"""How often a follower checks for nodes that have joined or left."""
_KIND = re.compile(rb'"kind": ?"(\w+)"')


def peek_kind(line: bytes) -> str:
    """Return the kind of the event in a line without parsing the line, or "" if it has none."""
    return match[1].decode() if (match := _KIND.search(line)) else ""


def read_events(
    directory: ClusterDirectory, names: Iterable[str], *, containing: bytes = b""
) -> Iterator[NodeEvent]:
    """Return the nodes' events in time order. The name `OPERATOR` selects the operator log.

    Only lines that include the text `containing` are parsed.
    """

    def node_events(name: str) -> Iterator[NodeEvent]:
        is_node = name != OPERATOR
        path = directory.node(name) / EVENT_FILE if is_node else directory.operator_log_path
        for line in read_lines(path):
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
        names = select_nodes(self._directory.load(), self._selectors)
        for name in names:
            if name not in self.by_name:
                self.by_name[name] = LogTail(self._directory.node(name) / self._file)

    def close(self) -> None:
        """Close all files."""
        for file in self.by_name.values():
            file.close()


def tail_events_and_actions(directory: ClusterDirectory, selectors: Sequence[str]) -> NodeLogTails:
    """Tail the event logs of the selected nodes, and the entire operator log."""
    tails = NodeLogTails(directory, EVENT_FILE, selectors)
    tails.by_name[OPERATOR] = LogTail(directory.operator_log_path)
    return tails
