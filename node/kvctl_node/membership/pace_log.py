"""The `peer_late` and `peer_prompt` events, from which the timeline tells who was late and why.

A late peer is logged again only if its pace, the cause or the size of the delay changes, so a
lasting fault does not fill the event log.
"""

from typing import Final, NamedTuple

from kvctl_node.membership.pace import Pace, disk_pace
from kvctl_node.membership.peer_health_check import PeerHealth
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.events import PeerLate, PeerPrompt

REPORT_RATIO: Final = 1.5
"""The factor by which a late peer's figure must change before it is logged again."""


class PaceReport(NamedTuple):
    """What a node logs about a late peer."""

    pace: Pace
    cause: str
    """`disk` or `own disk` if the commits of the peer or of this node explain the pace."""
    figure_ms: int
    """The duration of those commits, or else the round trip."""

    @classmethod
    def diagnose(
        cls, pace: Pace, round_trip_ms: int, commits_ms: tuple[int, int], timeout_ms: int
    ) -> PaceReport:
        """Find the cause, given the duration of the peer's commits and of this node's."""
        for cause, commit_ms in zip(("disk", "own disk"), commits_ms, strict=True):
            if disk_pace(commit_ms, timeout_ms, late_round_trips_ms=[round_trip_ms]):
                return cls(pace, cause, commit_ms)
        return cls(pace, "", round_trip_ms)

    def supersedes(self, logged: PaceReport) -> bool:
        """Return whether this report differs enough from the last one to be logged."""
        low_ms, high_ms = sorted((self.figure_ms, logged.figure_ms))
        is_alike = (self.pace, self.cause) == (logged.pace, logged.cause)
        return not is_alike or high_ms > REPORT_RATIO * low_ms


class PaceLog:
    """The writer of one node's events about the paces of its peers."""

    def __init__(self, outbox: Outbox, replica_timeout_ms: int) -> None:
        self._outbox = outbox
        self._replica_timeout_ms = replica_timeout_ms
        self._logged: dict[str, PaceReport] = {}
        """The latest `peer_late` event about each peer that has not been prompt since."""

    def on_prompt(self, peer: str, health: PeerHealth, own_commit_ms: int) -> bool:
        """Log the recovery of a prompt peer, and return True, if it was last logged as late."""
        if self._logged.pop(peer, None) is None:
            return False
        self._outbox.record(PeerPrompt(peer, *_measurements(health), own_commit_ms))
        return True

    def on_late(self, peer: str, health: PeerHealth, own_commit_ms: int) -> None:
        """Log a late peer, unless the last event about it still holds."""
        round_trip_ms, commit_ms = _measurements(health)
        report = PaceReport.diagnose(
            health.pace, round_trip_ms, (commit_ms, own_commit_ms), self._replica_timeout_ms
        )
        if peer not in self._logged or report.supersedes(self._logged[peer]):
            self._logged[peer] = report
            self._outbox.record(
                PeerLate(
                    peer=peer,
                    round_trip_ms=round_trip_ms,
                    commit_ms=commit_ms,
                    own_commit_ms=own_commit_ms,
                    cause=report.cause,
                    pace=health.pace.label,
                )
            )

    def forget(self, peer: str) -> None:
        """Discard the last event about a peer whose measurements have been discarded."""
        self._logged.pop(peer, None)


def _measurements(health: PeerHealth) -> tuple[int, int]:
    """Return the round trip to a peer and the duration of its commits, in milliseconds."""
    return health.round_trip_ms or 0, round(health.commit_s * 1000)
