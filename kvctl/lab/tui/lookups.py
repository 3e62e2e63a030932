"""What single pages of the dashboard look up, read from a run."""

from __future__ import annotations

from datetime import UTC, datetime

from kvctl.analysis.event_format import plain_words
from kvctl.analysis.feeds.merkle_lookup import look_into
from kvctl.analysis.merkle_diff import LevelSeen, TreePosition
from kvctl.analysis.model.observation import ConflictsSeen, KeyConflict
from kvctl.client.results import GetResult
from kvctl.dashboard.lookups import LogLine, Lookups, conflict_of
from kvctl.lab.steps.admin_client import LabNodes
from kvctl.lab.steps.session import Run
from kvctl_node.protocol.events import NodeEvent


class LabLookups(Lookups):
    """Reads from the run that is shown. Nothing here waits."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self._told = 0
        """How many events the page of logs has."""

    def conflicts(self) -> ConflictsSeen:
        """The keys of which some disk holds siblings."""
        found: dict[str, KeyConflict] = {}
        cluster = self._run.cluster
        for host in cluster.hosts.values():
            for key in sorted(host.storage.conflicted):
                record = host.storage.committed(cluster.ring.partition_of(key), key)
                if record is not None:
                    result = GetResult(key, record.content, cluster_id=cluster.config.cluster_id)
                    found.setdefault(result.text, conflict_of(result))
        return ConflictsSeen(cluster.wall_ms, tuple(found[key] for key in sorted(found)))

    def merkle_level(self, place: TreePosition) -> LevelSeen:
        """The hashes or keys of both nodes at a position in their tree."""
        return look_into(LabNodes(self._run.cluster), place)

    def new_log_lines(self) -> list[LogLine]:
        """What the nodes have told since the last call: there are no processes that write logs."""
        events = self._run.cluster.node_events
        first, self._told = self._told, len(events)
        return [_line_of(event, number) for number, event in enumerate(events[first:], first)]

    def begin_again(self) -> None:
        """A step was taken back: what was told is told anew."""
        self._told = 0


def _line_of(event: NodeEvent, number: int) -> LogLine:
    at = datetime.fromtimestamp(event.at_ms / 1000, UTC).isoformat(timespec="milliseconds")
    stamp = f"{at.partition('+')[0]}Z"
    said = plain_words([event]).removeprefix(f"{event.node} ")
    return LogLine(event.node, number, stamp, f"{stamp} {said}")
