"""What single pages look up: in the nodes' answers, and in their files.

The feed delivers what every page needs. Costly data for one page is looked up while that page is
shown.
"""

from __future__ import annotations

import time
from collections import deque
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from kvctl.analysis.feeds.merkle_lookup import look_into
from kvctl.analysis.merkle_diff import LevelSeen, TreePosition
from kvctl.analysis.model.observation import ConflictsSeen, KeyConflict, VersionSeen
from kvctl.client import ScanGaps
from kvctl.cluster.monitoring.logs import NodeFiles, stamped
from kvctl.dashboard.actions.key_requests import REQUEST_TIMEOUT_S
from kvctl_node.config.node_layout import LOG_FILE

if TYPE_CHECKING:
    from kvctl.api import Cluster
    from kvctl.client import GetResult

CONFLICTS_MAX = 20_000
"""Maximum number of keys with siblings."""
VALUE_CHARACTERS_MAX = 4096
"""Longer values are cut."""
LOG_LINES_MAX = 2000
"""Maximum number of lines kept for each node."""


class LogLine(NamedTuple):
    """A line of a node's log."""

    node: str
    number: int
    """Number of the line, from the first one read of its node."""
    at: str
    """Its timestamp; a continuation line has that of the line before it."""
    text: str


class Lookups:
    """Reads from one cluster. Every method raises `StoreError`, and may block."""

    def __init__(self, cluster: Cluster) -> None:
        """Opens nothing before the first lookup."""
        self._cluster = cluster
        self._lines_read: dict[str, int] = {}
        self._stamps: dict[str, str] = {}

    @cached_property
    def _logs(self) -> NodeFiles:
        return NodeFiles(self._cluster.directory, LOG_FILE)

    def conflicts(self) -> ConflictsSeen:
        """Return the keys with siblings, as far as their replicas are reachable."""
        gaps = ScanGaps()
        with self._cluster.client(timeout_s=REQUEST_TIMEOUT_S) as client:
            found = list(client.scan("", conflicts_only=True, limit=CONFLICTS_MAX + 1, gaps=gaps))
        keys = [conflict_of(one) for one in found[:CONFLICTS_MAX] if len(one.siblings) > 1]
        return ConflictsSeen(
            time.time_ns() // 1_000_000,
            tuple(sorted(keys, key=lambda one: one.key)),
            len(found) > CONFLICTS_MAX,
            str(gaps) if gaps else "",
        )

    def merkle_level(self, place: TreePosition) -> LevelSeen:
        """The hashes or keys of both nodes at a position in their tree."""
        with self._cluster.asking() as nodes:
            return look_into(nodes, place)

    def new_log_lines(self) -> list[LogLine]:
        """The lines since the last call, by time; the first call returns the last lines."""
        lines: list[LogLine] = []
        self._logs.look_for_nodes()
        for name, file in self._logs.by_name.items():
            last = deque(file.new_lines(), maxlen=LOG_LINES_MAX)
            for at, line in stamped(last, self._stamps.get(name, "")):
                self._stamps[name] = at
                self._lines_read[name] = number = self._lines_read.get(name, 0) + 1
                lines.append(LogLine(name, number, at, line.decode("utf-8", "backslashreplace")))
        return sorted(lines, key=lambda line: line.at)


def conflict_of(result: GetResult) -> KeyConflict:
    """A key with its versions, as in a view: long values are cut."""
    key = result.key.decode("utf-8", "backslashreplace")
    versions, written_ms = [], result.written_ms
    for version in result.siblings:
        said = version.to_json()
        value = said["value"]
        is_cut = value is not None and len(value) > VALUE_CHARACTERS_MAX
        shown = value[:VALUE_CHARACTERS_MAX] if is_cut else value
        size = 0 if version.value is None else len(version.value)
        at_ms = written_ms.get(version.dot, 0)
        versions.append(VersionSeen(version.dot, shown, said["enc"], is_cut, size, at_ms))
    clock = result.siblings[0].version if result.siblings else []
    return KeyConflict(key, tuple(clock), tuple(versions))
