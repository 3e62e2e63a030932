"""On-demand queries of the nodes and their log files.

The feed delivers the data that every page needs. Expensive data for a single page is fetched here,
and only while that page is visible.
"""

import time
from collections import defaultdict, deque
from collections.abc import Collection, Sequence
from functools import cached_property
from typing import TYPE_CHECKING, NamedTuple

from kvctl.analysis.cluster_view.observation import AutoscaleReport, ConflictScan, KeyConflict
from kvctl.analysis.keys.hinted_keys import HintedKeys, fetch_hinted_keys
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.key_history import Write
from kvctl.analysis.merkle.merkle_diff import TreeComparison, TreePosition
from kvctl.analysis.merkle.merkle_lookup import fetch_comparison
from kvctl.client import ScanGaps
from kvctl.client.client import ExemptClient
from kvctl.cluster.engine import BuiltinEngine
from kvctl.dashboard.actions.key_requests import REQUEST_TIMEOUT_S, connect
from kvctl.dashboard.key_reports import HistoryFollower, KeyReport
from kvctl.dashboard.sibling_events import CoordinatorEvents
from kvctl.engine.roles import Copies, Events, Logs
from kvctl.processes.logs import with_timestamps
from kvctl_node.config.node_layout import EVENT_FILE
from kvctl_node.errors import StoreError

if TYPE_CHECKING:
    from kvctl.client import GetResult, KeyValueClient
    from kvctl.engine.base import Engine
    from kvctl.engine.protocols import NodeLogs

CONFLICTS_MAX = 20_000
"""The maximum number of keys with siblings to list."""
LOG_LINES_MAX = 2000
"""Maximum number of lines kept for each node."""


class LogLine(NamedTuple):
    """A line of a node's log."""

    node: str
    number: int
    """The line's position in its node's log, counted from the first line that was read."""
    at: str
    """The timestamp. A continuation line inherits the timestamp of the previous line."""
    text: str


class Lookups:
    """Read-only queries against one cluster. Every method may block or raise `StoreError`."""

    def __init__(self, engine: "Engine") -> None:
        self._engine = engine
        self._lines_read: dict[str, int] = {}
        self._stamps: dict[str, str] = {}
        self._events: dict[str, CoordinatorEvents] = {}
        self._follower: HistoryFollower | None = None

    @cached_property
    def _logs(self) -> "NodeLogs":
        return Logs.of(self._engine).logs()

    def _connect(self) -> "KeyValueClient":
        """Return a client that faults on client links do not affect, if the engine has them."""
        if not isinstance(self._engine, BuiltinEngine):
            return connect(self._engine)
        directory, config = self._engine.open()
        return ExemptClient(config, directory.keys, timeout_s=REQUEST_TIMEOUT_S)

    def conflicts(self) -> ConflictScan:
        """Scan the reachable ranges for keys with siblings."""
        gaps = ScanGaps()
        with self._connect() as client:
            found = list(client.scan("", conflicts_only=True, limit=CONFLICTS_MAX + 1, gaps=gaps))
        listed = [result for result in found[:CONFLICTS_MAX] if len(result.siblings) > 1]
        keys = self._with_clocks(listed)
        expiries = (version.expires_ms for result in listed for version in result.siblings)
        return ConflictScan(
            time.time_ns() // 1_000_000,
            tuple(sorted(keys, key=lambda item: item.key)),
            len(found) > CONFLICTS_MAX,
            str(gaps) if gaps else "",
            min(filter(None, expiries), default=None),
        )

    def _with_clocks(self, results: "Sequence[GetResult]") -> list[KeyConflict]:
        """Convert scan results, with the clocks that the siblings' coordinators have logged."""
        keys_by_node: defaultdict[str, set[str]] = defaultdict(set)
        for result in results:
            for version in result.siblings:
                keys_by_node[version.dot[0]].add(result.text)
        for name in self._events.keys() - keys_by_node.keys():
            self._events.pop(name).close()
        if not results:
            return []
        assert isinstance(self._engine, BuiltinEngine), "no other engine has siblings"
        directory, config = self._engine.open()
        writes: defaultdict[str, list[Write]] = defaultdict(list)
        for name in keys_by_node.keys() & config.names:
            if name not in self._events:
                self._events[name] = CoordinatorEvents(directory.node(name) / EVENT_FILE)
            for key, logged in self._events[name].writes(keys_by_node[name]).items():
                writes[key] += logged
        return [to_key_conflict(item, writes[item.text], config.cluster_id) for item in results]

    def key_report(self, key: str, *, with_history: bool) -> KeyReport:
        """Read each node's copy of a key, and the events that the nodes have logged for it."""
        try:
            copies = Copies.of(self._engine).inspect(key.encode(), timeout_s=REQUEST_TIMEOUT_S)
            report = KeyReport(key, copies)
        except StoreError as error:
            report = KeyReport(key, problem=error.message)
        if not with_history:
            return report
        if self._follower is not None and self._follower.key != key:
            self._follower.close()
            self._follower = None
        if self._follower is None:
            self._follower = HistoryFollower(key, Events.of(self._engine).events())
        return report._replace(history=self._follower.read(report.copies))

    def hinted_keys(self, holder: str, target: str) -> HintedKeys:
        """Fetch the first keys in the queue that `holder` has for `target`."""
        assert isinstance(self._engine, BuiltinEngine), "no other engine lists hinted keys"
        with self._engine.admin_client() as nodes:
            return fetch_hinted_keys(nodes, holder, target)

    def autoscale(self) -> AutoscaleReport | None:
        """Return the autoscaler's state, or None if the engine has no autoscaler."""
        from kvctl.cluster.lifecycle.sidecars import autoscale_document  # noqa: PLC0415 - not in a browser

        if not isinstance(self._engine, BuiltinEngine):
            return None
        directory, config = self._engine.open()
        status = autoscale_document(directory, config) if config.autoscale.enabled else None
        return AutoscaleReport(time.time_ns() // 1_000_000, status)

    def merkle_trees(self, target: TreePosition, serving: Collection[str]) -> TreeComparison:
        """Fetch the Merkle roots of the `serving` nodes, and the path through `target`."""
        assert isinstance(self._engine, BuiltinEngine), "no other engine has a Merkle page"
        with self._engine.admin_client() as nodes:
            return fetch_comparison(nodes, target, serving)

    def new_log_lines(self) -> list[LogLine]:
        """Return new log lines sorted by time. The first call returns the tail of each log."""
        lines: list[LogLine] = []
        self._logs.refresh_nodes()
        for name, file in self._logs.by_name.items():
            tail = deque(file.new_lines(), maxlen=LOG_LINES_MAX)
            for timestamp, line in with_timestamps(tail, self._stamps.get(name, "")):
                self._stamps[name] = timestamp
                self._lines_read[name] = number = self._lines_read.get(name, 0) + 1
                lines.append(
                    LogLine(name, number, timestamp, line.decode("utf-8", "backslashreplace"))
                )
        return sorted(lines, key=lambda line: line.at)
