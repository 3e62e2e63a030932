"""The summary of an incident, as `kvctl timeline` and the dashboard show it.

    2027-01-04 22:08:56  14s  partition n1,n2 | n3,n4,n5 (f1), healed after 9s
      detected   after 3.3s: n1,n2 and n3,n4,n5 suspect each other
      cost       20 of 700 requests from bench failed; p99 rose from 2ms to 2.0s (high for 3s)
      liveness   n1,n2 and n3,n4,n5 marked each other down for 6s
      recovery   227 hints delivered
      in force   36 keys have siblings

Each `after` counts from the start of the incident, except that a cause's end counts from the cause.
If there are several causes, they are listed in time order with the detections and with the phases
that had a cost. The totals follow, except that lost writes come before everything else.
"""

import math
from collections.abc import Iterable, Iterator, Sequence
from textwrap import TextWrapper
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import TimelineEntry, format_local_time
from kvctl.analysis.keys.lost_writes import LostWrites
from kvctl.analysis.timeline.cause_text import (
    describe_cause,
    describe_state,
    name_phase,
    name_symptom,
)
from kvctl.analysis.timeline.failure_periods import ONGOING
from kvctl.analysis.timeline.impact import Impacts, describe_unconfirmed, measure_impacts
from kvctl.analysis.timeline.incident_cost import (
    UNMEASURED_MS_MIN,
    describe_attempts,
    describe_cost,
    format_latency,
)
from kvctl.analysis.timeline.incident_detection import Finding, find_detections
from kvctl.analysis.timeline.incident_recovery import Leftovers, describe_repairs
from kvctl.analysis.timeline.incidents import Incident
from kvctl.text.escaping import escape_unprintable
from kvctl.text.plural import pluralize
from kvctl.text.width import truncate_middle

LABEL_WIDTH = 11
WIDTH_MIN = 40
KEYS_NAMED_MAX, KEY_WIDTH = 3, 40
_INDENT = 2 + LABEL_WIDTH


class _Step(NamedTuple):
    """A line about one time in an incident."""

    at_ms: int
    label: str
    text: str


class Summary(NamedTuple):
    """An incident, and what there is to say about it."""

    incident: Incident
    impacts: Impacts
    findings: Sequence[Finding]
    siblings: int
    """The number of keys that got siblings during the incident, and still have them."""
    pending_hints: int
    lost: LostWrites = LostWrites()
    """The acknowledged writes that the incident destroyed. Only a read of the nodes finds them."""

    @property
    def heading(self) -> str:
        """The start, the duration and the first cause."""
        incident = self.incident
        began = format_local_time(incident.span.began_ms, with_date=True).partition(".")[0]
        length = incident.span.length + ("" if incident.is_over else " so far")
        return f"{began}  {length}  {escape_unprintable(self._story()[0][1])}"

    def _story(self, *, with_delays: bool = True) -> list[tuple[int, str]]:
        """Return the time and description of what began the incident, and of each later cause."""
        began_ms, story = self.incident.span.began_ms, []
        for cause in self.incident.causes:
            text = describe_cause(cause, with_delays=with_delays)
            if cause.at_ms < began_ms:
                text = f"still in force at `up`: {describe_cause(cause, with_delays=False)}"
            story.append((max(began_ms, cause.at_ms), text))
        if not story or story[0][0] > began_ms:
            story.insert(0, (began_ms, f"{name_symptom(self.incident)}, with no cause on record"))
        return story

    def facts(self) -> list[tuple[str, str]]:
        """Return the lines below the heading, each as a label and a text that is safe to print."""
        steps = [*self._later_causes(), *self._detections(), *self._phases()]
        steps.sort(key=lambda step: step.at_ms)  # A phase still follows the causes that began it.
        return self._with_totals((label, text) for _, label, text in steps)

    def _with_totals(self, steps: Iterable[tuple[str, str]]) -> list[tuple[str, str]]:
        incident, total = self.incident, self.impacts.total
        facts = [
            ("lost", _describe_lost(self.lost)),
            *steps,
            ("already", "the cluster is down" * incident.began_while_down),
            ("cost", "; ".join((describe_cost(total.cost), *total.describe_stale_reads()))),
            ("outage", "; ".join(total.describe_outage())),
            (
                "liveness",
                "; ".join((*total.describe_marked_down(), *describe_unconfirmed(incident))),
            ),
            ("attempts", describe_attempts(incident)),
            ("recovery", self._recovery()),
            ("in force", "; ".join(self.in_force())),
        ]
        return [(label, escape_unprintable(text)) for label, text in facts if text]

    def _later_causes(self) -> Iterator[_Step]:
        for at_ms, text in self._story()[1:]:
            delay = format_latency(at_ms - self.incident.span.began_ms)
            yield _Step(at_ms, "then", f"after {delay}: {text}")

    def _detections(self) -> list[_Step]:
        incident, began_ms = self.incident, self.incident.span.began_ms
        steps = [
            _Step(at_ms, "detected", f"after {format_latency(max(1, at_ms - began_ms))}: {text}")
            for at_ms, text in self.findings
        ]
        if len(steps) > 2 and not incident.is_divided:  # A single fault takes at most eight lines.
            steps[1:] = [steps[1]._replace(text="; ".join(step.text for step in steps[1:]))]
        causes = [cause for cause in incident.causes if cause.is_lasting]
        if not steps and any(cause.nodes or cause.action.fault for cause in causes):
            answer = "no" if incident.is_over else "not yet"
            text = f"{answer}: no node suspected a peer or found one late"
            return [_Step(ONGOING, "detected", text)]
        return steps

    def _phases(self, *, worst_first: bool = False) -> Iterator[_Step]:
        """Yield the phases that had a cost, and the gaps in the cost, if any of it is known."""
        is_measured = self.impacts.total.cost is not None
        phases = self.impacts.phases if self.incident.is_divided and is_measured else ()
        if worst_first:
            phases = sorted(phases, key=lambda pair: pair[1].severity, reverse=True)
        for phase, impact in phases:
            is_long = phase.span.duration_ms >= UNMEASURED_MS_MIN
            if (is_long and impact.cost is None) or not impact.is_harmless:
                began = format_local_time(phase.span.began_ms).partition(".")[0]
                period = f"{began} for {phase.span.length} ({name_phase(self.incident, phase)})"
                yield _Step(phase.span.began_ms, "phase", f"{period}: {impact.describe()}")

    def _recovery(self) -> str:
        repairs = "; ".join(describe_repairs(self.incident))
        if not self.incident.is_over:
            return "the incident is not over" + (f"; so far, {repairs}" if repairs else "")
        if self.incident.was_taken_down:
            return "`down` ended the incident" + (f"; until then, {repairs}" if repairs else "")
        return repairs or "no hints delivered and no keys repaired during the incident"

    def in_force(self) -> Iterator[str]:
        """Yield what is left of the incident now."""
        for cause in self.incident.causes:
            if cause.is_in_force():
                yield describe_state(cause, cause.remaining_nodes())
        if self.pending_hints:
            yield f"{pluralize(self.pending_hints, 'hint is', 'hints are')} pending"
        if self.siblings:
            yield f"{pluralize(self.siblings, 'key has', 'keys have')} siblings"

    def lines(self, width: int | None = None, height: float = math.inf) -> list[str]:
        """Return the heading and the facts, wrapped to `width` if that is given.

        If they exceed `height`, the facts with the same label share a row, to leave room for the
        cost. If they still do, each is cut to one row.
        """
        lines = _lay_out(self.heading, self.facts(), width)
        if len(lines) <= height:
            return lines
        condensed = self._condensed_facts(max(width or math.inf, WIDTH_MIN) - _INDENT)
        lines = _lay_out(self.heading, condensed, width)
        return (
            lines if len(lines) <= height else _lay_out(self.heading, condensed, width, rows_max=1)
        )

    def _condensed_facts(self, width: float) -> list[tuple[str, str]]:
        """Yield one fact per label. Several later causes lose their times, so that more fit."""
        causes = [step.text for step in self._later_causes()]
        if len(causes) > 1:
            causes = [text for _, text in self._story(with_delays=False)[1:]]
        groups = {
            "then": causes,
            "detected": [step.text for step in self._detections()],
            "phase": [step.text for step in self._phases(worst_first=True)],
        }
        rows = [(label, _fill_row(texts, width)) for label, texts in groups.items() if texts]
        return self._with_totals(rows)


def _describe_lost(lost: LostWrites) -> str:
    if not lost.writes:
        return ""
    writes = pluralize(len(lost.writes), "acknowledged write")
    keys = list(dict.fromkeys(item.key for item in lost.writes))
    named = ", ".join(f"'{truncate_middle(key, KEY_WIDTH)}'" for key in keys[:KEYS_NAMED_MAX])
    others = len(keys) - KEYS_NAMED_MAX
    more = f" and {pluralize(others, 'more key')}" if others > 0 else ""
    return f"{'' if lost.is_complete else 'at least '}{writes}, to {named}{more}"


def _fill_row(texts: Sequence[str], width: float) -> str:
    """Join as many texts as fit in `width`, but at least one, and count the rest."""
    if len(row := "; ".join(texts)) <= width or len(texts) == 1:
        return row
    row = f"{texts[0]}; {len(texts) - 1} more"
    for shown in range(2, len(texts)):
        longer = "; ".join([*texts[:shown], f"{len(texts) - shown} more"])
        if len(longer) > width:
            break
        row = longer
    return row


def _lay_out(
    heading: str, facts: Sequence[tuple[str, str]], width: int | None, rows_max: int | None = None
) -> list[str]:
    lines = [heading, *(f"  {label:<{LABEL_WIDTH}}{text}" for label, text in facts)]
    if not width:
        return lines
    wrapper = TextWrapper(
        max(width, WIDTH_MIN),
        subsequent_indent=" " * _INDENT,
        break_long_words=False,
        break_on_hyphens=False,
        max_lines=rows_max,
        placeholder=" …",
    )
    return [row for line in lines for row in wrapper.wrap(line)]


def summarize(incident: Incident, rows: Sequence[TimelineEntry], leftovers: Leftovers) -> Summary:
    """Return the summary, given the rows and the leftovers of the events that it was found in."""
    findings = find_detections(incident, rows)
    return Summary(incident, measure_impacts(incident), findings, *leftovers.of(incident))
