"""What the nodes noticed after each cause of an incident.

A finding is the first wave of one symptom after a cause. Each says who reported what, and none says
that the cause brought it about.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import TimelineEntry, TimelineRow
from kvctl.analysis.event_format import OUTAGE_KINDS, describe_events, of_type
from kvctl.analysis.timeline.incidents import Incident
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names, sort_names
from kvctl_node.protocol.events import (
    ClockCorrected,
    MemberAlive,
    MemberNewDisk,
    NodeEvent,
    NodeStarted,
    RequestsFailed,
)

WAVE_MS = 3000
"""How long after the first report of a symptom others still count as part of that finding."""
CLAUSES_MAX = 2
_SUSPICIONS = OUTAGE_KINDS - {"peer_unreachable"}


class Finding(NamedTuple):
    """A symptom that the nodes reported."""

    at_ms: int
    text: str
    """A sentence that is safe to print."""


def find_detections(incident: Incident, rows: Sequence[TimelineEntry]) -> list[Finding]:
    """Return the findings in time order. The verdicts on lateness are taken from `rows`."""
    starts_ms = sorted({incident.span.began_ms, *(cause.at_ms for cause in incident.causes)})
    own = set(map(id, incident.events))
    verdicts = [
        row
        for row in rows
        if isinstance(row, TimelineRow) and row.finding and id(row.anchor) in own
    ]
    findings: dict[str, Finding] = {}
    suspected: set[tuple[str, str]] = set()
    for began_ms, ended_ms in zip(starts_ms, [*starts_ms[1:], math.inf], strict=True):
        events = [event for event in incident.events if began_ms <= event.at_ms < ended_ms]
        late = [
            Finding(row.at_ms, row.finding) for row in verdicts if began_ms <= row.at_ms < ended_ms
        ]
        for finding in (*_suspicions(events, suspected), *late[:1], *_host_symptoms(events)):
            findings.setdefault(finding.text, finding)
    return sorted(findings.values())


def _suspicions(events: Sequence[NodeEvent], held: set[tuple[str, str]]) -> Iterator[Finding]:
    """Yield the first wave of new suspicions, and update `held`, the ones that still stand."""
    new = []
    for event in events:
        pair = event.node, event.subject
        if isinstance(event, MemberAlive):
            held.discard(pair)
        elif isinstance(event, NodeStarted):
            held -= {(observer, subject) for observer, subject in held if observer == event.node}
        elif event.kind in _SUSPICIONS and pair not in held:
            held.add(pair)
            new.append(event)
    if new:
        first_ms = min(event.at_ms for event in new)
        pairs = {(event.node, event.subject) for event in new if event.at_ms - first_ms <= WAVE_MS}
        yield Finding(first_ms, escape_unprintable(_describe_suspicions(pairs)))


def _describe_suspicions(pairs: set[tuple[str, str]]) -> str:
    """Describe (observer, subject) pairs, joining the subjects that have the same observers."""
    groups: dict[str, list[str]] = {}
    for subject in sort_names({subject for _, subject in pairs}):
        reporters = [observer for observer, other in pairs if other == subject]
        groups.setdefault(format_names(reporters), []).append(subject)
    claims = {format_names(subjects): observers for observers, subjects in groups.items()}
    clauses = []
    for subjects, observers in list(claims.items()):
        if subjects not in claims:
            continue
        if claims.get(observers) == subjects:
            del claims[observers]
            clauses.append(f"{subjects} and {observers} suspect each other")
        else:
            is_one = any(observer == observers for observer, _ in pairs)
            clauses.append(f"{observers} suspect{'s' * is_one} {subjects}")
    rest = ["other nodes are suspected too"] if len(clauses) > CLAUSES_MAX else []
    return "; ".join([*clauses[:CLAUSES_MAX], *rest])


def _host_symptoms(events: Sequence[NodeEvent]) -> Iterator[Finding]:
    """Yield the first reports of a full disk, a replaced disk and a wrong clock."""
    if full := [item for item in of_type(RequestsFailed, events) if "disk full" in item.causes]:
        nodes = escape_unprintable(format_names({report.node for report in full}))
        yield Finding(full[0].at_ms, f"the disk is full on {nodes}")
    corrections = [event for event in of_type(ClockCorrected, events) if event.by_ms]
    for event in (*corrections[:1], *of_type(MemberNewDisk, events)[:1]):
        yield Finding(event.at_ms, describe_events([event]))
