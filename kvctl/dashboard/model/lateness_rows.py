"""The timeline's rows about late nodes and links.

    12:00:12.241  n2 is late: 1.4s  (reported by n1,n3)
    12:00:42.658  n2 is no longer late  (reported by n1,n3)

A node with slow links finds its healthy peers late, so no single report can name the culprit. The
reports are therefore replayed through `find_lateness`, which is the rule of `kvctl status`. A
report that involves no late node is about its link.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import zip_longest

from kvctl.analysis.diagrams.space_time import TimelineRow
from kvctl.analysis.event_format import GROUP_GAP_MAX_MS, PACE_KINDS, integer_field
from kvctl.engine.lateness import LateNode, find_lateness
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names, natural_order
from kvctl_node.config.sections import TimingConfig
from kvctl_node.membership.pace import Pace
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.status import NodeSnapshot, PeerSnapshot

QUIET_MS = 2000
"""How long the reports must pause before they are judged. The first of a burst can mislead."""
_PROMPT = PeerSnapshot(pace=Pace.PROMPT.label)

_Direction = tuple[str, str]
"""An observer and its peer."""


@dataclass
class _LatePeriod:
    """A time during which one node was late."""

    node: str
    evidence: LateNode
    first_ms: int
    last_ms: int
    """The time of the last verdict that names the node."""
    cleared_ms: float = math.inf
    reports: list[NodeEvent] = field(default_factory=list)
    recoveries: list[NodeEvent] = field(default_factory=list)

    def includes(self, report: NodeEvent) -> bool:
        """Return whether a report is about this period. A verdict needs only a majority of them."""
        if self.node not in _direction(report):
            return False
        if report.kind == "peer_late":
            return self.first_ms - GROUP_GAP_MAX_MS <= report.at_ms <= self.cleared_ms
        return self.first_ms <= report.at_ms <= self.cleared_ms + GROUP_GAP_MAX_MS

    def rows(self) -> Iterator[TimelineRow]:
        round_trip = _format_round_trip(self.evidence.round_trip_ms)
        for state, group in (
            (f"late: {round_trip}", self.reports),
            ("no longer late", self.recoveries),
        ):
            if group:
                observers = {report.node for report in group} - {self.node} or {self.node}
                yield _row(f"{self.node} is {state}", group, observers)._replace(subject=self.node)


def lateness_rows(events: Sequence[NodeEvent], members: Collection[str]) -> list[TimelineRow]:
    """Return the rows for the reports of a peer's pace. The other events show who was observing."""
    periods, about_links = _late_periods(events, members), []
    for report in (event for event in events if event.kind in PACE_KINDS):
        matching = [period for period in periods if period.includes(report)]
        begun = [period for period in matching if period.first_ms <= report.at_ms]
        if not matching:
            about_links.append(report)
            continue
        period = begun[-1] if begun else matching[0]
        has_ended = report.at_ms > period.last_ms and period.cleared_ms < math.inf
        is_recovery = has_ended and report.kind == "peer_prompt"
        (period.recoveries if is_recovery else period.reports).append(report)
    node_rows = [row for period in periods for row in period.rows()]
    return [*node_rows, *map(_link_row, _group_link_reports(about_links))]


def _late_periods(events: Sequence[NodeEvent], members: Collection[str]) -> list[_LatePeriod]:
    periods: list[_LatePeriod] = []
    current: dict[str, _LatePeriod] = {}
    for at_ms, late_nodes in _verdicts(events, members):
        for name in current.keys() - late_nodes.keys():
            current.pop(name).cleared_ms = at_ms
        for name, evidence in late_nodes.items():
            if name not in current:
                current[name] = _LatePeriod(name, evidence, at_ms, at_ms)
                periods.append(current[name])
            current[name].last_ms = at_ms
    return periods


def _verdicts(
    events: Sequence[NodeEvent], members: Collection[str]
) -> Iterator[tuple[int, Mapping[str, LateNode]]]:
    """Yield the late nodes after each burst of reports or restarts, with the time of its end."""
    changes = [event for event in events if event.kind in (*PACE_KINDS, "node_started")]
    burst_ends = {
        id(event)
        for event, following in zip_longest(changes, changes[1:])
        if following is None or following.at_ms - event.at_ms >= QUIET_MS
    }
    joining = {
        event.node for event in changes if event.kind == "node_started" and event.generation == 1
    }
    observers = set(members) - joining
    paces: dict[_Direction, PeerSnapshot] = {}
    for event in events:
        observers.add(event.node)
        if event.kind in ("member_down", "member_left"):
            observers.discard(str(event.fields.get("member")))
        elif event.kind == "node_started":  # A restart discards the measurements at both ends.
            paces = {ends: pace for ends, pace in paces.items() if event.node not in ends}
        elif event.kind == "peer_prompt":
            paces.pop(_direction(event), None)
        elif event.kind == "peer_late":
            paces[_direction(event)] = PeerSnapshot(
                pace=str(event.fields.get("pace")),
                round_trip_ms=integer_field(event, "round_trip_ms"),
            )
        if id(event) in burst_ends:
            yield event.at_ms, _late_nodes(observers, paces) if paces else {}


def _late_nodes(
    observers: Collection[str], paces: Mapping[_Direction, PeerSnapshot]
) -> Mapping[str, LateNode]:
    peers = {*observers, *(peer for _, peer in paces)}
    snapshots = {
        name: NodeSnapshot(
            peers={peer: paces.get((name, peer), _PROMPT) for peer in peers - {name}}
        )
        for name in observers
    }
    # The timeout applies only to the duration of commits, which these reports do not include.
    return find_lateness(snapshots, TimingConfig().replica_timeout_ms).nodes


def _group_link_reports(reports: Sequence[NodeEvent]) -> list[list[NodeEvent]]:
    """Group consecutive reports of one kind. A change between two late paces starts no group."""
    groups: list[list[NodeEvent]] = []
    previous: dict[_Direction, tuple[NodeEvent, list[NodeEvent]]] = {}
    for report in reports:
        earlier, group = previous.get(_direction(report), (report, []))
        if earlier.kind != report.kind or earlier.fields.get("pace") == report.fields.get("pace"):
            if not (groups and _follows(groups[-1][-1], report)):
                groups.append([])
            group = groups[-1]
        group.append(report)
        previous[_direction(report)] = report, group
    return groups


def _follows(earlier: NodeEvent, report: NodeEvent) -> bool:
    return earlier.kind == report.kind and report.at_ms - earlier.at_ms <= GROUP_GAP_MAX_MS


def _link_row(group: Sequence[NodeEvent]) -> TimelineRow:
    links = {"<>".join(sorted(_direction(report), key=natural_order)) for report in group}
    subject = f"{len(links)} links are" if len(links) > 1 else f"link {min(links)} is"
    longest = _format_round_trip(max(integer_field(report, "round_trip_ms") for report in group))
    state = f"late: {longest}" if group[0].kind == "peer_late" else "no longer late"
    return _row(f"{subject} {state}", group, {report.node for report in group})


def _row(conclusion: str, group: Sequence[NodeEvent], observers: Collection[str]) -> TimelineRow:
    text = escape_unprintable(f"{conclusion}  (reported by {format_names(observers)})")
    return TimelineRow(group[0].at_ms, text, group, group[0])


def _direction(report: NodeEvent) -> _Direction:
    return report.node, str(report.fields.get("peer"))


def _format_round_trip(milliseconds: int) -> str:
    """Format a round trip with two significant digits, since each probe measures another."""
    return format_duration(float(f"{milliseconds / 1000:.2g}"))
