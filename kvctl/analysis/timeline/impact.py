"""The impact of an incident and of each of its phases, on the clients and on the nodes."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import pairwise, product
from typing import NamedTuple

from kvctl.analysis.timeline.failure_periods import ONGOING, Span, covered_ms
from kvctl.analysis.timeline.incident_cost import (
    UNMEASURED_MS_MIN,
    Cost,
    CostMeter,
    Samples,
    describe_cost,
)
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.phases import Phase, find_phases
from kvctl.analysis.timeline.suspicions import describe_opinions
from kvctl.text.node_names import format_names, sort_names
from kvctl.text.plural import pluralize

NOTABLE_MS = 500
"""The shortest outage that is worth stating, because durations are shown in whole seconds."""
SAME_OUTAGE_MS = 1500
"""Nodes that were marked down for nearly the same time share a clause."""


class Impact(NamedTuple):
    """What happened to the clients and the nodes during a span of time."""

    span: Span
    cost: Cost | None
    """None if no client reported on any part of the span."""
    marked_down_ms: Mapping[str, int]
    """For how long any running peer had each node marked down."""
    blackout_ms: int
    """For how long every node was stopped, dead or paused."""
    split: Collection[tuple[str, str]] = ()
    """The (observer, subject) pairs that had each other marked down at the same time."""

    @property
    def lost_ms(self) -> float:
        """The longest outage, or the failed requests' share of the time if that is more."""
        if (cost := self.cost) is None:
            return self.blackout_ms
        failed_ms = cost.failed / max(1, cost.requests) * max(1, self.span.duration_ms)
        return max(self.blackout_ms, failed_ms, cost.no_write_ms or 0, cost.no_read_ms or 0)

    @property
    def severity(self) -> tuple[float, ...]:
        """A sort key, in which the service that was lost counts before any lesser cost."""
        cost = self.cost
        lesser = (cost.stale or 0, cost.slow_ms + cost.waited_ms) if cost else (0, 0)
        marked_down_ms = max(self.marked_down_ms.values(), default=0)
        return self.lost_ms, *lesser, marked_down_ms if marked_down_ms >= NOTABLE_MS else 0

    @property
    def is_harmless(self) -> bool:
        """Whether none of the known figures shows any harm."""
        return not any(self.severity)

    def describe(self) -> str:
        """Describe all of it in brief, worst first. The caller must escape the result."""
        requests = describe_cost(self.cost, is_brief=True) if self.cost else "cost unknown"
        is_measured = self.cost is not None and self.cost.unmeasured_ms < UNMEASURED_MS_MIN
        outage = self._describe_unserved() if is_measured else self.describe_outage()
        stale, marked_down = self.describe_stale_reads(), self.describe_marked_down()
        return "; ".join((*outage, requests, *stale, *marked_down))

    def describe_outage(self) -> Iterator[str]:
        """Yield a clause for each time during which some service was unavailable, worst first."""
        if self.blackout_ms >= NOTABLE_MS:
            yield f"no node was running for {_length(self.blackout_ms)}"
        yield from self._describe_unserved()

    def _describe_unserved(self) -> Iterator[str]:
        if self.cost is None:
            return
        durations_ms = {"write": self.cost.no_write_ms, "read": self.cost.no_read_ms}
        lengths = {
            noun: _length(duration_ms)
            for noun, duration_ms in durations_ms.items()
            if duration_ms and duration_ms >= NOTABLE_MS
        }
        if len(lengths) == 2 and lengths["write"] == lengths["read"]:
            lengths = {"request": lengths["write"]}
        for noun, length in lengths.items():
            yield f"no {noun} succeeded for {length}"

    def describe_stale_reads(self) -> Iterator[str]:
        if self.cost and self.cost.stale:
            yield pluralize(self.cost.stale, "stale read")

    def describe_marked_down(self) -> Iterator[str]:
        """Yield clauses such as `n2,n3 were marked down for 9s`, which the caller must escape.

        Nodes that marked each other down were running, so that clause names both sides.
        """
        remaining = dict(self.marked_down_ms)
        split_ms = {name: remaining.pop(name) for name in {subject for _, subject in self.split}}
        if max(split_ms.values(), default=0) >= NOTABLE_MS:
            yield f"{describe_opinions(self.split, is_down=True)} for {_longest(split_ms)}"
        while (longest_ms := max(remaining.values(), default=0)) >= NOTABLE_MS:
            group = {name: ms for name, ms in remaining.items() if longest_ms - ms < SAME_OUTAGE_MS}
            remaining = {name: ms for name, ms in remaining.items() if name not in group}
            verb = "was" if len(group) == 1 else "were"
            yield f"{format_names(group)} {verb} marked down for {_longest(group)}"


class Impacts(NamedTuple):
    """The impact of an incident, as a whole and by phase."""

    total: Impact
    phases: Sequence[tuple[Phase, Impact]]


def measure_impacts(incident: Incident) -> Impacts:
    meter, phases = CostMeter(incident), find_phases(incident)
    blackouts = list(_find_blackouts(incident))
    verdicts, mutual = _verdicts_by_subject(incident), list(_find_mutual_verdicts(incident))

    def measure(span: Span, samples: Samples) -> Impact:
        marked_down_ms = {
            name: duration_ms
            for name in sort_names(verdicts)
            if (duration_ms := covered_ms(verdict.within(span) for verdict in verdicts[name]))
        }
        blackout_ms = covered_ms(blackout.within(span) for blackout in blackouts)
        split = {pair for pair, overlap in mutual if overlap.gap_ms(span) < 0 < span.duration_ms}
        return Impact(span, meter.cost(span, samples), marked_down_ms, blackout_ms, split)

    return Impacts(
        measure(incident.span, incident.samples),
        [(phase, measure(phase.span, phase.samples)) for phase in phases],
    )


def _verdicts_by_subject(incident: Incident) -> dict[str, list[Span]]:
    """Return the times at which any peer had each node marked down."""
    verdicts: dict[str, list[Span]] = {}
    for suspicion in incident.suspicions:
        if suspicion.is_down:
            verdicts.setdefault(suspicion.subject, []).append(suspicion.span)
    return verdicts


def _find_mutual_verdicts(incident: Incident) -> Iterator[tuple[tuple[str, str], Span]]:
    """Yield each (observer, subject) pair with the times at which each had the other down."""
    spans: defaultdict[tuple[str, str], list[Span]] = defaultdict(list)
    for suspicion in incident.suspicions:
        if suspicion.is_down:
            spans[suspicion.observer, suspicion.subject].append(suspicion.span)
    for (observer, subject), own in spans.items():
        for one, other in product(own, spans.get((subject, observer), ())):
            if (overlap := one.within(other)).duration_ms > 0:
                yield (observer, subject), overlap


def describe_unconfirmed(incident: Incident) -> Iterator[str]:
    """Yield a clause for the nodes that were suspected, but never marked down. Escape the result.

    A node that is cut off suspects everyone, so its opinion does not count while it is marked down.
    """
    verdicts = _verdicts_by_subject(incident)
    suspects = {
        item.subject
        for item in incident.suspicions
        if item.subject not in verdicts
        and not any(item.span.gap_ms(span) < 0 for span in verdicts.get(item.observer, ()))
    }
    if suspects:
        verb = "was" if len(suspects) == 1 else "were"
        when = "never" if incident.is_over else "so far not"
        yield f"{format_names(suspects)} {verb} suspected but {when} marked down"


def _find_blackouts(incident: Incident) -> Iterator[Span]:
    """Yield the times at which every node was stopped, dead or paused."""
    causes = incident.causes
    changes_ms = {cause.at_ms for cause in causes}
    changes_ms.update(ending.at_ms for cause in causes for ending in cause.endings)
    for at_ms, until_ms in pairwise([*sorted(changes_ms), ONGOING]):
        in_force = (cause for cause in causes if cause.is_in_force(at_ms))
        halted = {name for cause in in_force for name in cause.remaining_nodes(at_ms)}
        if halted and halted >= incident.roster.at(at_ms):
            yield Span(at_ms, until_ms)


def _longest(durations_ms: Mapping[str, int]) -> str:
    is_same = len(set(map(_length, durations_ms.values()))) == 1
    return ("" if is_same else "up to ") + _length(max(durations_ms.values()))


def _length(duration_ms: int) -> str:
    return Span(0, duration_ms).length
