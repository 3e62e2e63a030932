"""The division of a cluster's history into incidents.

    kill n2   failures   handoff          start n2   handoff
       ├─────────┴──────────┴──╌╌╌╌┤         ├──────────┤
       a burst, and 10 quiet seconds         a later burst, which continues the incident

A *burst* begins with a cause, the end of a cause, or a failure. Those, and any handoff or rebuild,
prolong it. It ends at `kvctl down`, or once `QUIET_MS` pass without any of them. Each burst is an
incident, unless it has no new cause and ends an earlier one. It then continues that one's incident.

Every sample and every event is looked up by one time, so it belongs to at most one incident. Each
failure prolongs a burst, so it belongs to exactly one.
"""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClientRun, LoadSample
from kvctl.analysis.timeline.causes import DOWN, Cause, Ending, find_causes
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.transfers import find_transfers
from kvctl_node.protocol.events import CopiesBroughtHome, HintDelivered, NodeEvent, RequestsFailed

QUIET_MS = 10_000


@dataclass(eq=False)
class Incident:
    """Some causes, and everything that was observed while they had their effect."""

    causes: list[Cause]
    earlier_causes: list[Cause]
    """The causes that were already in force when the incident began."""
    foreign_endings: list[tuple[Cause, Ending]] = field(default_factory=list)
    """The ends of other incidents' causes that fell within this one."""
    periods: list[Span] = field(default_factory=list)
    """One period, or several if other incidents came between its bursts."""
    is_over: bool = True
    samples: list[tuple[ClientRun, LoadSample]] = field(default_factory=list)
    events: list[NodeEvent] = field(default_factory=list)

    @property
    def span(self) -> Span:
        return Span(self.periods[0].began_ms, self.periods[-1].ended_ms)

    def reaches(self, since_ms: float) -> bool:
        """Return whether the incident, or one of its causes, lasted until `since_ms` or later."""
        is_in_force = any(cause.is_in_force(max(since_ms, cause.at_ms)) for cause in self.causes)
        return self.span.ended_ms >= since_ms or not self.is_over or is_in_force


class _Activity(NamedTuple):
    """Something that prolongs a burst."""

    span: Span
    can_begin: bool = True
    cause: Cause | None = None
    ending: Ending | None = None
    """The end of `cause`, or None if this is its beginning."""


@dataclass
class _Burst:
    activities: list[_Activity]
    ended_ms: int
    closed_ms: float
    """The time of the next `kvctl down`, or infinity."""

    @cached_property
    def began_ms(self) -> int:
        """The time of the first action, unless a failure was complete before it.

        A client reports whole seconds, so the sample with the first failure can predate the cause.
        """
        openers = (item for item in self.activities if item.can_begin)
        first = min(openers, key=lambda item: (item.span.ended_ms, not item.cause))
        return (first if first.cause else self.activities[0]).span.began_ms


def find_incidents(
    events: Sequence[NodeEvent], runs: Collection[ClientRun], now_ms: int
) -> list[Incident]:
    """Return the incidents in the order in which they began."""
    causes = find_causes(events)
    shutdowns_ms = [cause.at_ms for cause in causes if cause.is_shutdown]
    activities = [*_actions(causes), *_failures(events, runs), *_repairs(events, now_ms)]
    owned: list[tuple[_Burst, Incident]] = []
    owners: dict[Cause, tuple[_Burst, Incident]] = {}
    for burst in _bursts(activities, shutdowns_ms):
        incident = _continued_incident(burst, owners) or _new_incident(burst, causes)
        _add_period(incident, burst, now_ms, follows=bool(owned) and owned[-1][1] is incident)
        incident.foreign_endings += [
            (cause, ending)
            for _, _, cause, ending in burst.activities
            if cause and ending and cause not in incident.causes
        ]
        owned.append((burst, incident))
        owners |= dict.fromkeys(incident.causes, owned[-1])
    _distribute(owned, events, runs)
    return list(dict.fromkeys(incident for _, incident in owned))


def _actions(causes: Iterable[Cause]) -> Iterator[_Activity]:
    for cause in causes:
        if not cause.is_shutdown:
            yield _Activity(Span(cause.at_ms, cause.at_ms), cause=cause)
            for ending in cause.endings:
                if ending.verb != DOWN:
                    yield _Activity(Span(ending.at_ms, ending.at_ms), cause=cause, ending=ending)


def _failures(events: Iterable[NodeEvent], runs: Iterable[ClientRun]) -> Iterator[_Activity]:
    """Yield the failed requests, and the failed attempts, which stand for other clients."""
    for run in runs:
        for sample in run.samples:
            if sample.is_disrupted:
                yield _Activity(sample.span, can_begin=bool(sample.failed))
    for event in events:
        if isinstance(event, RequestsFailed):
            yield _Activity(Span(event.first_ms, event.last_ms))


def _repairs(events: Sequence[NodeEvent], now_ms: int) -> Iterator[_Activity]:
    for event in events:
        if isinstance(event, HintDelivered | CopiesBroughtHome):
            yield _Activity(Span(event.at_ms, event.at_ms), can_begin=False)
    for start, end in find_transfers(events):
        yield _Activity(Span(start.at_ms, end.at_ms if end else now_ms), can_begin=False)


def _bursts(activities: Iterable[_Activity], shutdowns_ms: Sequence[int]) -> list[_Burst]:
    bursts: list[_Burst] = []
    for activity in sorted(activities, key=lambda activity: activity.span.began_ms):
        began_ms, ended_ms = activity.span
        last = bursts[-1] if bursts else None
        if last and began_ms < min(last.ended_ms + QUIET_MS, last.closed_ms):
            last.activities.append(activity)
            last.ended_ms = max(last.ended_ms, ended_ms)
        elif activity.can_begin:
            closed_ms = next((at_ms for at_ms in shutdowns_ms if at_ms > began_ms), math.inf)
            bursts.append(_Burst([activity], ended_ms, closed_ms))
    return bursts


def _continued_incident(
    burst: _Burst, owners: dict[Cause, tuple[_Burst, Incident]]
) -> Incident | None:
    """Return the latest incident with a cause that the burst ends, if it has no new cause."""
    ended = [item.cause for item in burst.activities if item.cause]
    if not all(cause in owners for cause in ended):
        return None
    # No incident continues across `kvctl down`.
    incidents = [
        owners[cause][1] for cause in ended if owners[cause][0].closed_ms == burst.closed_ms
    ]
    return max(incidents, key=lambda incident: incident.span.began_ms, default=None)


def _new_incident(burst: _Burst, causes: Iterable[Cause]) -> Incident:
    own = [item.cause for item in burst.activities if item.cause and not item.ending]
    before_ms = burst.began_ms - 1
    return Incident(own, [cause for cause in causes if cause.is_in_force(before_ms)])


def _add_period(incident: Incident, burst: _Burst, now_ms: int, *, follows: bool) -> None:
    """Add a burst, with its quiet seconds if a cause stays in force during them."""
    ended_ms = burst.ended_ms
    if any(cause.is_in_force(ended_ms) for cause in incident.causes):
        ended_ms = max(ended_ms, min(ended_ms + QUIET_MS, now_ms))
    began_ms = incident.periods.pop().began_ms if follows else burst.began_ms
    incident.periods.append(Span(began_ms, int(min(ended_ms, burst.closed_ms))))
    incident.is_over = now_ms >= burst.ended_ms + QUIET_MS or burst.closed_ms < math.inf


def _distribute(
    owned: Sequence[tuple[_Burst, Incident]], events: Iterable[NodeEvent], runs: Iterable[ClientRun]
) -> None:
    """Give each event and sample to the incident of the latest burst before it, if it is close."""
    starts_ms = [burst.began_ms for burst, _ in owned]

    def owner(at_ms: int, began_ms: int, *, includes_quiet: bool = False) -> Incident | None:
        """Return the owner of something that lasted from `began_ms` to `at_ms`."""
        if not (index := bisect_right(starts_ms, at_ms)):
            return None
        burst, incident = owned[index - 1]
        period = next(span for span in reversed(incident.periods) if span.began_ms <= at_ms)
        until_ms = max(period.ended_ms, burst.ended_ms + QUIET_MS * includes_quiet)
        return incident if began_ms <= until_ms and began_ms < burst.closed_ms else None

    for event in events:
        if isinstance(event, RequestsFailed):
            incident = owner(event.last_ms, event.first_ms)
        else:
            incident = owner(event.at_ms, event.at_ms, includes_quiet=True)
        if incident:
            incident.events.append(event)
    for run in runs:
        for sample in run.samples:
            # A slow response belongs to the time at which its request was sent.
            sent_ms = min(sample.began_ms, sample.at_ms - int(sample.p99_ms or 0))
            if incident := owner(sample.at_ms, sent_ms):
                incident.samples.append((run, sample))
