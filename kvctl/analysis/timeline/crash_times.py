"""When the crashes happened. kvctl may notice a crash long afterward.

A peer reports the closed connection at once, and that dates the crash. If no peer did, then each
was dead, cut off or stalled. Such crashes are dated at the last sign of life of any node that was
found dead with them.
"""

from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from kvctl.analysis.event_format import EXIT_REASONS, of_type
from kvctl.engine.operator_events import ActionEvent, NodeCrashed
from kvctl_node.protocol.events import NodeEvent, PeerUnreachable, WasStalled

SIMULTANEOUS_MS = 1000
"""Crashes within this time count as one."""


class Crash(NamedTuple):
    """The nodes that crashed at one time."""

    at_ms: int
    events: list[NodeCrashed]
    is_witnessed: bool


def date_crashes(events: Sequence[NodeEvent]) -> Iterator[Crash]:
    """Yield the crashes that the cluster's log has recorded."""
    for _, noticed in groupby(of_type(NodeCrashed, events), attrgetter("at_ms")):
        dated = [_date(crash, events) for crash in noticed]
        latest_ms = max(crash.at_ms for crash in dated)
        dated = [item if item.is_witnessed else item._replace(at_ms=latest_ms) for item in dated]
        yield from _join_simultaneous(sorted(dated, key=attrgetter("at_ms")))


def _date(crash: NodeCrashed, events: Sequence[NodeEvent]) -> Crash:
    """Date a crash at the first report of it, or else just after the node's last sign of life."""
    # A node may have crashed before it logged anything since the last action on it.
    acted_ms = [
        action.at_ms + 1
        for action in of_type(ActionEvent, events)
        if action.member == crash.member and action.seq < crash.seq
    ]
    alive_ms = max([crash.last_seen_ms, *acted_ms]) or crash.at_ms
    since = [event for event in events if alive_ms <= event.at_ms <= crash.at_ms + SIMULTANEOUS_MS]
    reports = [
        report
        for report in of_type(PeerUnreachable, since)
        if report.peer == crash.member and report.reason in EXIT_REASONS
    ]
    stalls = of_type(WasStalled, since)
    reports_ms = [report.at_ms for report in reports if not _follows_stall(report, stalls)]
    # The modification time of a file can be a few milliseconds older than its last event.
    own_ms = [
        event.at_ms + 1
        for event in since
        if event.node == crash.member and event.at_ms < crash.at_ms
    ]
    at_ms = min(reports_ms, default=max([alive_ms, *own_ms]))
    return Crash(min(at_ms, crash.at_ms), [crash], is_witnessed=bool(reports_ms))


def _follows_stall(report: PeerUnreachable, stalls: Sequence[WasStalled]) -> bool:
    """Return whether the report is from a node that had just woken up, and so may be late."""
    return any(
        stall.node == report.node and abs(stall.at_ms - report.at_ms) <= SIMULTANEOUS_MS
        for stall in stalls
    )


def _join_simultaneous(crashes: Sequence[Crash]) -> list[Crash]:
    joined: list[Crash] = []
    for crash in crashes:
        if joined and crash.at_ms - joined[-1].at_ms <= SIMULTANEOUS_MS:
            at_ms, events, is_witnessed = joined.pop()
            joined.append(Crash(at_ms, events + crash.events, is_witnessed or crash.is_witnessed))
        else:
            joined.append(crash)
    return joined
