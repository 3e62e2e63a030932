"""The division of a cluster's history into incidents.

    slow link  ├───────────────────────────┤
    kill n2          ├───────┤
    recovery                 ├──┤          ├──┤
    incident   ├─────┴───────┴─────────────┴──┤     with four phases

An incident begins with its first cause or symptom, and lasts while any cause is in force, and then
until the cluster has recovered: no node is suspected, and no handoff or transfer is pending. Only
an incident without a known cause ends by a quiet period. `kvctl down` ends any incident, and a
cause that outlasts it begins a new one when the cluster starts again.

Incidents do not overlap. Every sample and every event belongs to at most one, and each failure to
exactly one.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field

from kvctl.analysis.cluster_view.snapshot import ClientRun, LoadSample
from kvctl.analysis.timeline.causes import Cause, find_causes, without_interrupted_shutdowns
from kvctl.analysis.timeline.failure_periods import ONGOING, Span
from kvctl.analysis.timeline.roster import Roster
from kvctl.analysis.timeline.signs import AFTERMATH_MS, Sign, find_signs
from kvctl.analysis.timeline.suspicions import Suspicion, find_suspicions
from kvctl_node.protocol.events import KeysRepaired, NodeEvent, RequestsFailed

QUIET_MS = 10_000


@dataclass(eq=False)
class Incident:
    """Some causes, and everything that was observed while they had their effect."""

    span: Span
    roster: Roster
    next_down_ms: int
    """The time of the next `kvctl down`, or `ONGOING`."""
    began_while_down: bool
    recovered_ms: int
    """When the last cause, suspicion, handoff or transfer ended."""
    causes: list[Cause] = field(default_factory=list)
    is_over: bool = True
    suspicions: list[Suspicion] = field(default_factory=list)
    samples: list[tuple[ClientRun, LoadSample]] = field(default_factory=list)
    events: list[NodeEvent] = field(default_factory=list)

    @property
    def was_taken_down(self) -> bool:
        """Whether `kvctl down` ended the incident before the cluster had recovered."""
        return self.recovered_ms == self.next_down_ms < ONGOING

    @property
    def is_divided(self) -> bool:
        """Whether there is more to its phases than one cause and the recovery from it."""
        return len(self.causes) > 1 or any(
            len(cause.endings) > 1 or cause.at_ms > self.span.began_ms for cause in self.causes
        )

    def includes(self, sign: Sign) -> bool:
        """Return whether the next sign belongs to this incident."""
        began_ms = sign.span.began_ms
        if began_ms >= self.next_down_ms:
            return False
        if not self.causes:
            has_outlasted_down = sign.cause and sign.cause.at_ms < began_ms
            return began_ms < self.span.ended_ms + QUIET_MS and not has_outlasted_down
        return began_ms - sign.lag_ms <= (self.span.ended_ms if sign.cause else self.recovered_ms)


def find_incidents(
    events: Sequence[NodeEvent],
    runs: Collection[ClientRun],
    *,
    members: Collection[str],
    now_ms: int,
) -> list[Incident]:
    """Return the incidents in time order, given events in causal order and the present members."""
    roster = Roster(members, events)
    events = without_interrupted_shutdowns(events, roster)
    causes, suspicions = find_causes(events, roster), find_suspicions(events)
    shutdowns = [cause for cause in causes if cause.is_shutdown]
    incidents: list[Incident] = []
    recovered_ms = 0
    for sign in find_signs(events, runs, causes, suspicions):
        if sign.role.is_state:
            recovered_ms = max(recovered_ms, sign.span.ended_ms)
        if not (incidents and incidents[-1].includes(sign)):
            if not sign.role.begins_incident:
                continue
            incidents.append(_begin(sign, incidents, shutdowns, roster))
        _extend(incidents[-1], sign, recovered_ms)
    _distribute(incidents, events, runs, suspicions)
    if incidents:
        _end_at(incidents[-1], now_ms)
    return incidents


def _begin(
    sign: Sign, earlier: Sequence[Incident], shutdowns: Sequence[Cause], roster: Roster
) -> Incident:
    began_ms = max(sign.span.began_ms, earlier[-1].span.ended_ms if earlier else 0)
    next_down_ms = next((cause.at_ms for cause in shutdowns if cause.at_ms > began_ms), ONGOING)
    is_down = any(cause.is_in_force(began_ms) for cause in shutdowns)
    return Incident(Span(began_ms, began_ms), roster, next_down_ms, is_down, recovered_ms=began_ms)


def _extend(incident: Incident, sign: Sign, recovered_ms: int) -> None:
    incident.recovered_ms = max(incident.recovered_ms, recovered_ms)
    ended_ms = max(incident.span.ended_ms, sign.span.ended_ms, recovered_ms)
    incident.span = Span(incident.span.began_ms, min(ended_ms, incident.next_down_ms))
    if sign.cause:
        incident.causes.append(sign.cause)


def _end_at(incident: Incident, now_ms: int) -> None:
    """Decide whether the latest incident is over, and end its span at the present if it is not."""
    if incident.span.ended_ms == ONGOING:
        incident.span, incident.is_over = incident.span.within(Span(0, now_ms)), False
    elif not incident.causes and incident.next_down_ms == ONGOING:
        incident.is_over = now_ms >= incident.span.ended_ms + QUIET_MS


def _distribute(
    incidents: Sequence[Incident],
    events: Iterable[NodeEvent],
    runs: Iterable[ClientRun],
    suspicions: Iterable[Suspicion],
) -> None:
    """Give each observation to the latest incident before it, unless that had ended."""
    starts_ms = [incident.span.began_ms for incident in incidents]

    def owner(index: int, began_ms: int) -> Incident | None:
        is_within = index and began_ms <= incidents[index - 1].span.ended_ms
        return incidents[index - 1] if is_within else None

    for event in events:
        if isinstance(event, RequestsFailed):
            incident = owner(bisect_right(starts_ms, event.last_ms), event.first_ms)
        else:  # An exchange can report the keys that it repaired after the rebuild has finished.
            lag_ms = AFTERMATH_MS * isinstance(event, KeysRepaired)
            incident = owner(bisect_right(starts_ms, event.at_ms), event.at_ms - lag_ms)
        if incident:
            incident.events.append(event)
    for suspicion in suspicions:
        at_ms = suspicion.span.began_ms
        if incident := owner(bisect_right(starts_ms, at_ms), at_ms):
            incident.suspicions.append(suspicion)
    for run in runs:
        for sample in run.samples:
            if incident := owner(bisect_left(starts_ms, sample.at_ms), sample.began_ms + 1):
                incident.samples.append((run, sample))
