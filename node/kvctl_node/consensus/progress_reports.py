"""The status reports that members send to the driver of a membership change.

A member counts as unresponsive only while it is being polled. Its silence is measured from its last
report or from the start of the current run of polls, whichever is later.

`ChangeProgress` is the reporting side: it describes this node's own progress on the change.
"""

import math
from collections.abc import Iterable
from typing import Final, Protocol

from kvctl_node.consensus.next_topology import STRAGGLER_TIMEOUT_S, MemberReport, has_new_disk
from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.topology.cluster_map import ClusterMap


class ChangeProgress(Protocol):
    """This node's progress on the work that the active topology requires."""

    @property
    def is_caught_up(self) -> bool:
        """Whether the node has all data for its current and pending ranges."""

    @property
    def is_drained(self) -> bool:
        """Whether the node holds no hints or records that belong on other nodes."""


QUERY_INTERVAL_S: Final = 1.0
"""The interval between status queries while their responses are needed."""
QUERY_INTERVAL_MIN_S: Final = 0.02
POLLING_RESET_S: Final = 5 * QUERY_INTERVAL_S


UNKNOWN_STATUS: Final = MapStatus("", 0, b"", True, False, False, False)


def query_interval_s(step_age_s: float) -> float:
    """Return the driver's query interval for a step of a change that began `step_age_s` ago.

    The interval grows with the age, so a step with little data to move ends promptly, and a long
    one costs only a dozen extra queries.
    """
    return min(QUERY_INTERVAL_S, max(QUERY_INTERVAL_MIN_S, step_age_s / 4))


class MemberReports:
    """The latest status of each member, with its arrival time in monotonic seconds."""

    def __init__(self) -> None:
        self._latest: dict[str, tuple[MapStatus, float]] = {}
        self._responses: dict[str, MapStatus] = {}
        """Each member's latest query response, kept so that a later status cannot overwrite it."""
        self._polled_s = -POLLING_RESET_S
        self._polling_since_s = 0.0

    def start_poll_if_due(self, now_s: float, interval_s: float = QUERY_INTERVAL_S) -> bool:
        """Return True if a poll is due, and record that the caller is sending it."""
        if now_s < self._polled_s + interval_s:
            return False
        if now_s >= self._polled_s + POLLING_RESET_S:
            self._polling_since_s = now_s
        self._polled_s = now_s
        return True

    def record(self, sender: str, status: MapStatus, now_s: float) -> None:
        """Record a status received from a member."""
        self._latest[sender] = (status, now_s)
        if status.answers:
            self._responses[sender] = status

    def forget(self, lost: Iterable[str]) -> None:
        """Drop the reports of lost members.

        Otherwise, a new disk that one of them had reported could still be admitted.
        """
        for name in lost:
            self._latest.pop(name, None)

    def forget_silent(self, lost: Iterable[str], now_s: float) -> None:
        """Drop the reports of lost members that returned, but have stopped responding again."""
        for name in lost:
            if name in self._latest and now_s - self._latest[name][1] >= STRAGGLER_TIMEOUT_S:
                del self._latest[name]

    def responses_to(self, query_id: int) -> dict[str, MapStatus]:
        """Return the responses to the given query by member name, ignoring earlier queries."""
        return {
            name: status for name, status in self._responses.items() if status.answers == query_id
        }

    def has_unadmitted_disk(self, current: ClusterMap) -> bool:
        """Return whether some member is running on a disk that the topology does not list."""
        return any(
            has_new_disk(current, name, status) for name, (status, _) in self._latest.items()
        )

    def disks_with_topology(self, cluster_map: ClusterMap) -> set[str]:
        """Return the UUIDs of the disks that have this topology or a later one."""
        return {
            status.uuid for status, _ in self._latest.values() if status.epoch >= cluster_map.epoch
        }

    def for_members(self, current: ClusterMap, now_s: float) -> dict[str, MemberReport]:
        """Return a report for every member.

        A lost member counts as unresponsive until it reports a new disk. The topology that readmits
        it may have no quorum without that disk.
        """
        reports = {}
        for member in current.members:
            status, received_s = self._latest.get(member.name, (UNKNOWN_STATUS, 0.0))
            is_gone = member.lost and not has_new_disk(current, member.name, status)
            silent_s = math.inf if is_gone else now_s - max(received_s, self._polling_since_s)
            reports[member.name] = MemberReport(status, silent_s)
        return reports
