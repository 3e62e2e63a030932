"""What all nodes have written, merged by time: their logs and their events.

Each node writes in its own directory, so this can be read while the node is dead. Whoever follows
the files loses nothing over restarts and rotations (`kvctl.cluster.monitoring.log_tail`).
"""

from __future__ import annotations

import time
from collections.abc import Iterable, Iterator, Sequence
from heapq import merge
from operator import attrgetter

from kvctl.cluster.monitoring.log_tail import RotatedLines, lines_in
from kvctl.cluster.node_selectors import chosen_nodes
from kvctl.paths import ClusterDirectory
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.protocol.events import NodeEvent, read_event

STAMP_LENGTH = len("2026-01-01T00:00:00.000Z")
LOOK_EVERY_S = 1.0
"""How often somebody who follows looks for nodes that have joined or left."""


def events_told(
    directory: ClusterDirectory, names: Iterable[str], *, about: bytes = b""
) -> Iterator[NodeEvent]:
    """All events that are there now, by time; `about`: only lines with these bytes."""

    def told(name: str) -> Iterator[NodeEvent]:
        for line in lines_in(directory.node(name) / EVENT_FILE):
            if about in line and (event := read_event(line)) is not None:
                yield event

    return merge(*map(told, names), key=attrgetter("at_ms"))


def stamped(lines: Iterable[bytes], at: str = "") -> Iterator[tuple[str, bytes]]:
    """Lines of a log with their times, as they are written in it. A line without one belongs to the
    line before it; `at`: the time of the line before the first."""
    for line in lines:
        head = line[:STAMP_LENGTH]
        if head[:1].isdigit() and head.endswith(b"Z"):
            at = head.decode("ascii", "replace")
        yield at, line


class NodeFiles:
    """A file of each node that is meant; of nodes that join later, too."""

    def __init__(self, directory: ClusterDirectory, file: str, meant: Sequence[str] = ()) -> None:
        """`meant`: as for `chosen_nodes`. Raises what that does, and `ClusterNotFoundError`."""
        self._directory, self._file, self._meant = directory, file, meant
        self._looks_s = 0.0
        self.by_name: dict[str, RotatedLines] = {}
        self.left: set[str] = set()
        """Nodes that write no more; what they wrote last may still be unread."""
        self.look_for_nodes()

    def look_for_nodes(self) -> None:
        """Now and then. Raises as the constructor does."""
        if time.monotonic() < self._looks_s:
            return
        self._looks_s = time.monotonic() + LOOK_EVERY_S
        names = chosen_nodes(self._directory.load(), self._meant)
        for name in names:
            if name not in self.by_name:
                self.by_name[name] = RotatedLines(self._directory.node(name) / self._file)
        self.left = self.by_name.keys() - set(names)

    def forget(self, name: str) -> None:
        """Of a node that has left, all that there was is read."""
        self.by_name.pop(name).close()
        self.left.remove(name)

    def close(self) -> None:
        """Release the files."""
        for file in self.by_name.values():
            file.close()
