"""What the nodes noticed after each cause of an incident.

A finding is the first wave of one symptom after a cause. Each says who reported what, and none says
that the cause brought it about.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import TimelineEntry, TimelineRow
from kvctl.analysis.event_format import describe_events, of_type
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.suspicions import describe_opinions
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import (
    ClockCorrected,
    MemberAlive,
    MemberDown,
    MemberNewDisk,
    MemberSuspected,
    NodeEvent,
    NodeStarted,
    RequestsFailed,
    WasStalled,
)

WAVE_MS = 3000
"""How long after the first report of a symptom others still count as part of that finding."""


class Finding(NamedTuple):
    """A symptom that the nodes reported."""

    at_ms: int
    text: str
    """A sentence that is safe to print."""


def find_detections(incident: Incident, rows: Sequence[TimelineEntry]) -> list[Finding]:
    """Return the findings in time order. The verdicts on lateness are taken from `rows`."""
    onsets_ms = (max(cause.at_ms, incident.span.began_ms) for cause in incident.causes)
    starts_ms = sorted({incident.span.began_ms, *onsets_ms})
    own = set(map(id, incident.events))
    events: defaultdict[int, list[NodeEvent]] = defaultdict(list)
    for event in incident.events:
        events[bisect_right(starts_ms, event.at_ms)].append(event)
    late: dict[int, Finding] = {}
    for row in rows:
        if isinstance(row, TimelineRow) and row.finding and id(row.anchor) in own:
            late.setdefault(bisect_right(starts_ms, row.at_ms), Finding(row.at_ms, row.finding))
    findings = [*late.values(), *(() if incident.causes else _stalls(incident))]
    suspected: set[tuple[str, str]] = set()
    lasting: dict[str, Finding] = {}
    for _, group in sorted(events.items()):
        findings += _suspicions(group, suspected)
        for finding in _host_symptoms(group):
            lasting.setdefault(finding.text, finding)
    return sorted((*findings, *lasting.values()))


def _stalls(incident: Incident) -> Iterator[Finding]:
    """Yield the longest stall that a suspected node reported, which explains a hang."""
    suspects = {suspicion.subject for suspicion in incident.suspicions}
    stalls = [event for event in of_type(WasStalled, incident.events) if event.node in suspects]
    if stall := max(stalls, key=attrgetter("stalled_ms"), default=None):
        text = f"{stall.node} reports that it was stalled for {Span(0, stall.stalled_ms).length}"
        yield Finding(stall.at_ms, escape_unprintable(text))


def _suspicions(events: Sequence[NodeEvent], held: set[tuple[str, str]]) -> Iterator[Finding]:
    """Yield the first wave of new suspicions, and update `held`, the ones that still stand."""
    new = []
    for event in events:
        pair = event.node, event.subject
        if isinstance(event, MemberAlive):
            held.discard(pair)
        elif isinstance(event, NodeStarted):
            held -= {(observer, subject) for observer, subject in held if observer == event.node}
        elif isinstance(event, MemberSuspected | MemberDown) and pair not in held:
            held.add(pair)
            new.append(event)
    if new:
        first_ms = min(event.at_ms for event in new)
        pairs = {(event.node, event.subject) for event in new if event.at_ms - first_ms <= WAVE_MS}
        yield Finding(first_ms, escape_unprintable(describe_opinions(pairs, is_down=False)))


def _host_symptoms(events: Sequence[NodeEvent]) -> Iterator[Finding]:
    """Yield the first reports of a full disk, a replaced disk and a wrong clock."""
    if full := [item for item in of_type(RequestsFailed, events) if "disk full" in item.causes]:
        nodes = escape_unprintable(format_names({report.node for report in full}))
        yield Finding(full[0].at_ms, f"the disk is full on {nodes}")
    corrections = [event for event in of_type(ClockCorrected, events) if event.by_ms]
    for event in (*corrections[:1], *of_type(MemberNewDisk, events)[:1]):
        yield Finding(event.at_ms, describe_events([event]))
