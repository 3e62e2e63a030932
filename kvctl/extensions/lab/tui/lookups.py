"""Page-specific dashboard data, read from a lab run."""

from collections import defaultdict
from collections.abc import Collection
from datetime import UTC, datetime

from kvctl.analysis.cluster_view.observation import ConflictScan, KeyConflict
from kvctl.analysis.event_format import describe_events
from kvctl.analysis.keys.hinted_keys import HintedKeys, fetch_hinted_keys
from kvctl.analysis.keys.key_conflict import to_key_conflict
from kvctl.analysis.keys.key_history import parse_write
from kvctl.analysis.keys.key_log import KeyLog
from kvctl.analysis.merkle.merkle_diff import TreeComparison, TreePosition
from kvctl.analysis.merkle.merkle_lookup import fetch_comparison
from kvctl.client.results import GetResult
from kvctl.dashboard.key_reports import KeyReport
from kvctl.dashboard.node_queries import LogLine, Lookups
from kvctl.extensions.lab.steps.admin_client import LabAdminClient, read_copies
from kvctl.extensions.lab.steps.session import Run
from kvctl_node.causality.expiry import hide_expired
from kvctl_node.errors import StoreError
from kvctl_node.protocol.events import KeyWritten, NodeEvent


class LabLookups(Lookups):
    """Non-blocking lookups against the displayed run."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._events_returned = 0
        """The number of node events already returned to the logs page."""

    def conflicts(self) -> ConflictScan:
        """Return the keys that have siblings on at least one disk."""
        by_key: dict[str, KeyConflict] = {}
        cluster = self._run.cluster
        cluster_id = cluster.config.cluster_id
        events: defaultdict[str, list[KeyWritten]] = defaultdict(list)
        for event in cluster.node_events:
            if isinstance(event, KeyWritten):
                events[event.key].append(event)
        for host in cluster.hosts.values():
            for key in sorted(host.storage.conflicted):
                record = host.storage.committed(cluster.ring.partition_of(key), key)
                if record is not None:
                    content = hide_expired(record.content, cluster.wall_ms)
                    result = GetResult(key, content, cluster_id=cluster_id)
                    if len(result.siblings) > 1 and result.text not in by_key:
                        writes = [parse_write(event) for event in events[result.text]]
                        by_key[result.text] = to_key_conflict(result, writes, cluster_id)
        return ConflictScan(cluster.wall_ms, tuple(by_key[key] for key in sorted(by_key)))

    def key_report(self, key: str, *, with_history: bool) -> KeyReport:
        """Read the simulated disks and events. The history is always included."""
        log = KeyLog(key)
        for event in self._run.cluster.node_events:
            log.add(event)
        try:
            copies = read_copies(self._run.cluster, key.encode())
        except StoreError as error:
            return KeyReport(key, problem=error.message, history=log.history(None))
        return KeyReport(key, copies, history=log.history(copies))

    def hinted_keys(self, holder: str, target: str) -> HintedKeys:
        """Return the first keys in the queue that `holder` has for `target`."""
        return fetch_hinted_keys(LabAdminClient(self._run.cluster), holder, target)

    def autoscale(self) -> None:
        """Return None, because the lab has no autoscaler."""

    def merkle_trees(self, target: TreePosition, serving: Collection[str]) -> TreeComparison:
        """Return the Merkle roots of the `serving` nodes, and the path through `target`."""
        return fetch_comparison(LabAdminClient(self._run.cluster), target, serving)

    def new_log_lines(self) -> list[LogLine]:
        """Return the node events since the last call as log lines. Simulated nodes have no logs."""
        events = self._run.cluster.node_events
        first, self._events_returned = self._events_returned, len(events)
        return [_log_line(event, number) for number, event in enumerate(events[first:], first)]

    def reset_log(self) -> None:
        """Make `new_log_lines` start from the first event again, as needed after an undo."""
        self._events_returned = 0


def _log_line(event: NodeEvent, number: int) -> LogLine:
    at = datetime.fromtimestamp(event.at_ms / 1000, UTC).isoformat(timespec="milliseconds")
    stamp = f"{at.partition('+')[0]}Z"
    text = describe_events([event]).removeprefix(f"{event.node} ")
    return LogLine(event.node, number, stamp, f"{stamp} {text}")
