"""The reports that members send of themselves to the node that drives a change.

A member is silent only if it was asked. So its silence is counted from its last report, or from the
first question since then, whichever is later.

`Progress` is the other side: what this node has done for the change, as it reports it.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from typing import Final, Protocol

from kvctl_node.consensus.next_topology import MemberReport, has_new_disk
from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.topology.cluster_map import ClusterMap


class Progress(Protocol):
    """What this node has done for the map in force."""

    @property
    def is_whole(self) -> bool:
        """Whether it lacks nothing of what it owns, or is to own."""

    @property
    def is_drained(self) -> bool:
        """Whether it keeps nothing that belongs elsewhere."""


QUESTION_PAUSE_S: Final = 1.0
"""Members are asked this often, while there is something to ask for."""
ROW_ENDS_S: Final = 5 * QUESTION_PAUSE_S


NOTHING_SAID: Final = MapStatus("", 0, b"", True, False, False, False)


class MemberReports:
    """The last status of every member, and when it came. Times are monotonic seconds."""

    def __init__(self) -> None:
        self._heard: dict[str, tuple[MapStatus, float]] = {}
        self._answers: dict[str, MapStatus] = {}
        """The last status of each member that was an answer: another may come soon after it."""
        self._asked_s = -ROW_ENDS_S
        self._asking_since_s = 0.0

    def is_time_to_ask(self, now_s: float) -> bool:
        """Whether to ask everybody again; the caller then does."""
        if now_s < self._asked_s + QUESTION_PAUSE_S:
            return False
        if now_s >= self._asked_s + ROW_ENDS_S:
            self._asking_since_s = now_s
        self._asked_s = now_s
        return True

    def hear(self, sender: str, status: MapStatus, now_s: float) -> None:
        """Keep what a member said."""
        self._heard[sender] = (status, now_s)
        if status.answers:
            self._answers[sender] = status

    def forget(self, lost: Iterable[str]) -> None:
        """These were given up: a new disk that one of them had told of is not to be admitted."""
        for name in lost:
            self._heard.pop(name, None)

    def answers_to(self, question: int) -> dict[str, MapStatus]:
        """Who answered the question of this number, and what. Former ones tell nothing."""
        return {name: one for name, one in self._answers.items() if one.answers == question}

    def knows_new_disk(self, current: ClusterMap) -> bool:
        """Whether a member acts on a disk that the map does not list."""
        return any(has_new_disk(current, name, one) for name, (one, _) in self._heard.items())

    def who_know(self, cluster_map: ClusterMap) -> set[str]:
        """The disks that have this map, or a later one."""
        return {
            status.uuid for status, _ in self._heard.values() if status.epoch >= cluster_map.epoch
        }

    def of_members(self, current: ClusterMap, now_s: float) -> dict[str, MemberReport]:
        """A report for every member of the map; whose disk is lost is silent for ever."""
        reports = {}
        for member in current.members:
            status, heard_s = self._heard.get(member.name, (NOTHING_SAID, 0.0))
            silent_s = math.inf if member.lost else now_s - max(heard_s, self._asking_since_s)
            reports[member.name] = MemberReport(status, silent_s)
        return reports
