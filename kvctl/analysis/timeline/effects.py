"""The times during which each cause of an incident had its effect on requests.

    kill n2      start n2   n2 is running   its peers reach it
       ├────────────┼────────────┼───────────────┤
       └─ in force ─┘
       └────────────────── in effect ────────────┘

A command only begins a recovery. A node's outage or a fault remains in effect until the nodes have
found each other again, and until the clients' requests that it held up have ended. A wipe is in
effect until the rebuild has finished.
"""

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.causes import Cause, Ending
from kvctl.analysis.timeline.failure_periods import ONGOING, Span
from kvctl.analysis.timeline.incidents import Incident
from kvctl.engine.operator_events import (
    ActionEvent,
    NodeCrashed,
    OperatorAction,
    OperatorRemoved,
    OperatorWiped,
)
from kvctl_node.protocol.events import NodeEvent, NodeStarted, PeerReachable, RebuildFinished

RECONNECT_MS = 1000
"""How long nodes take to find each other. If they take longer, something else keeps them apart."""
HELD_UP_MS = 250
"""The shortest wait that shows that a request was held up, rather than merely in flight."""
_STARTED, _RESUMED = OperatorAction.START.past_tense, OperatorAction.RESUME.past_tense


class Effect(NamedTuple):
    """The effect of a cause on some of its nodes, or its whole effect if it has no nodes."""

    cause: Cause
    nodes: Sequence[str]
    span: Span

    def lasts_at(self, at_ms: int) -> bool:
        """Return whether the effect had begun and not ended. A momentary one counts at its time."""
        return self.span.began_ms == at_ms or self.span.began_ms < at_ms < self.span.ended_ms


def find_effects(incident: Incident) -> Iterator[Effect]:
    """Yield the effects in the order of their causes."""
    for cause in incident.causes:
        if isinstance(cause.action.events[0], OperatorWiped):
            yield Effect(cause, cause.nodes, Span(cause.at_ms, _rebuilt_ms(incident, cause)))
        elif not cause.is_lasting:
            yield Effect(cause, cause.nodes, cause.span)
        for ending in cause.endings:
            yield Effect(cause, ending.nodes, Span(cause.at_ms, _end_ms(incident, cause, ending)))
        if cause.is_in_force():
            yield Effect(cause, cause.remaining_nodes(), cause.span)


def _rebuilt_ms(incident: Incident, wipe: Cause) -> int:
    """Return when the last of the wiped nodes had rebuilt its ranges, or was removed."""
    ends_ms: dict[str, int] = {}
    for event in incident.events:
        if isinstance(event, RebuildFinished | OperatorRemoved) and event.at_ms > wipe.at_ms:
            ends_ms.setdefault(event.subject or event.node, event.at_ms)
    return max(ends_ms.get(name, ONGOING) for name in wipe.nodes)


def _end_ms(incident: Incident, cause: Cause, ending: Ending) -> int:
    """Return when requests stopped feeling the part of a cause that `ending` ended."""
    fault = cause.action.fault
    if not (fault or ending.verb in (_STARTED, _RESUMED)):
        return ending.at_ms
    later = [event for event in incident.events if event.at_ms >= ending.at_ms]
    interrupted_ms = _next_outage_ms(later, ending)
    later = [event for event in later if event.at_ms < interrupted_ms]
    running_ms = _running_ms(later, ending)
    links = {frozenset(link) for link in fault.links} if fault else set()
    reconnections_ms = [
        report.at_ms
        for report in of_type(PeerReachable, later)
        if report.at_ms <= running_ms + RECONNECT_MS
        and ((ends := {report.node, report.peer}) in links or ends.intersection(ending.nodes))
    ]
    serving_ms = max([running_ms, *reconnections_ms])
    return min(_drained_ms(incident, serving_ms), interrupted_ms)


def _next_outage_ms(events: Sequence[NodeEvent], ending: Ending) -> int:
    """Return when another cause had taken over all the nodes that came back, or `ONGOING`."""
    began_ms: dict[str, int] = {}
    for event in events:
        is_action = isinstance(event, ActionEvent) and not event.action.is_recovery
        if is_action or isinstance(event, NodeCrashed):
            began_ms.setdefault(event.subject, event.at_ms)
    return max((began_ms.get(name, ONGOING) for name in ending.nodes), default=ONGOING)


def _running_ms(events: Sequence[NodeEvent], ending: Ending) -> int:
    """Return when the last of the started nodes was running, as far as their logs show."""
    started_ms: dict[str, int] = {}
    for event in of_type(NodeStarted, events):
        if ending.verb == _STARTED and event.node in ending.nodes:
            started_ms.setdefault(event.node, event.at_ms)
    return max(started_ms.values(), default=ending.at_ms)


def _drained_ms(incident: Incident, serving_ms: int) -> int:
    """Return a time in the second in which the last request from before `serving_ms` ended."""
    held_up_ms = [
        sample.at_ms + 1
        for _, sample in incident.samples
        if sample.oldest_waiting_ms >= HELD_UP_MS
        and sample.at_ms - sample.oldest_waiting_ms < serving_ms
    ]
    return max([serving_ms, *held_up_ms])
