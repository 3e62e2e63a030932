"""The summary of an incident, as `kvctl timeline` and the dashboard show it.

    2027-01-04 22:08:56  14s  partition n1,n2 | n3,n4,n5 (f1), healed after 9s
      detected   after 3.3s: n1,n2 and n3,n4,n5 suspect each other
      cost       20 of 700 requests from bench failed; p99 rose from 2ms to 2.0s (high for 3s)
      recovery   227 hints delivered
      in force   36 keys have siblings

Each `after` counts from the start of the incident, except that a cause's end counts from the cause.
"""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from itertools import groupby
from operator import itemgetter
from textwrap import TextWrapper
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import TimelineEntry, format_local_time
from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.action_rows import describe_action, name_fault, unnamed_effect
from kvctl.analysis.timeline.causes import DOWN, Cause, Ending
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incident_cost import (
    Cost,
    client_cost,
    describe_attempts,
    describe_cost,
    format_latency,
)
from kvctl.analysis.timeline.incident_detection import Finding, find_detections
from kvctl.analysis.timeline.incident_recovery import Leftovers, describe_repairs
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.interventions import change_label
from kvctl.engine.operator_events import ActionEvent, ChangeRequested, NodeCrashed
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize

LABEL_WIDTH = 11
WIDTH_MIN = 40
_INDENT = 2 + LABEL_WIDTH
_STATES = {"operator_paused": "paused", "operator_stopped": "stopped"}
"""The state in which an action leaves a node, unless that is `down`."""


class Summary(NamedTuple):
    """An incident, and what there is to say about it."""

    incident: Incident
    cost: Cost | None
    findings: Sequence[Finding]
    siblings: int
    """The number of keys that got siblings during the incident, and still have them."""
    pending_hints: int

    @property
    def heading(self) -> str:
        """The start, the duration and the first cause."""
        incident = self.incident
        began = format_local_time(incident.span.began_ms, with_date=True).partition(".")[0]
        length = incident.span.length + ("" if incident.is_over else " so far")
        return f"{began}  {length}  {escape_unprintable(self._story()[0][1])}"

    def _story(self, *, with_delays: bool = True) -> list[tuple[int, str]]:
        """Return the time and description of what began the incident, and of each later action."""
        incident = self.incident
        story = [
            (cause.at_ms, describe_cause(cause, with_delays=with_delays))
            for cause in incident.causes
        ]
        story += [
            (end.at_ms, _describe_ending(cause, end)) for cause, end in incident.foreign_endings
        ]
        story.sort(key=itemgetter(0))
        if not story or story[0][0] > incident.span.began_ms:
            noun = "failed requests" if self.cost and self.cost.failed else "errors from the nodes"
            story.insert(0, (incident.span.began_ms, f"{noun}, with no new cause on record"))
        return story

    def facts(self) -> list[tuple[str, str]]:
        """Return the lines below the heading, each as a label and a text that is safe to print."""
        incident, began_ms = self.incident, self.incident.span.began_ms
        earlier = (_describe_state(cause, began_ms - 1) for cause in incident.earlier_causes)
        later = (f"after {_delay(at_ms - began_ms)}: {text}" for at_ms, text in self._story()[1:])
        facts = [
            *(("then", text) for text in later),
            ("already", "; ".join(earlier)),
            *(("detected", text) for text in self._detections()),
            ("cost", describe_cost(self.cost)),
            ("attempts", describe_attempts(incident)),
            ("recovery", self._recovery()),
            ("in force", "; ".join(self.in_force())),
        ]
        return [(label, escape_unprintable(text)) for label, text in facts if text]

    def _detections(self) -> Iterator[str]:
        for at_ms, text in self.findings:
            yield f"after {format_latency(max(1, at_ms - self.incident.span.began_ms))}: {text}"
        causes = [cause for cause in self.incident.causes if cause.is_lasting]
        if not self.findings and any(cause.nodes or cause.action.fault for cause in causes):
            answer = "no" if self.incident.is_over else "not yet"
            yield f"{answer}: no node suspected a peer or found one late"

    def _recovery(self) -> str:
        repairs = "; ".join(describe_repairs(self.incident))
        if not self.incident.is_over:
            return "the incident is not over" + (f"; so far, {repairs}" if repairs else "")
        endings = (ending for cause in self.incident.causes for ending in cause.endings)
        if any(end.at_ms > self.incident.span.ended_ms and end.verb != DOWN for end in endings):
            return "; ".join(filter(None, (repairs, "continues in a later incident")))
        return repairs or "no hints delivered and no keys repaired during the incident"

    def in_force(self) -> Iterator[str]:
        """Yield what is left of the incident now."""
        for cause in self.incident.causes:
            if cause.is_in_force():
                yield _describe_state(cause)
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
        condensed = list(self._condensed_facts(max(width or math.inf, WIDTH_MIN) - _INDENT))
        lines = _lay_out(self.heading, condensed, width)
        return (
            lines if len(lines) <= height else _lay_out(self.heading, condensed, width, rows_max=1)
        )

    def _condensed_facts(self, width: float) -> Iterator[tuple[str, str]]:
        """Yield one fact per label. Several later actions lose their times, so that more fit."""
        for label, group in groupby(self.facts(), itemgetter(0)):
            texts = [text for _, text in group]
            if label == "then" and len(texts) > 1:
                texts = [escape_unprintable(text) for _, text in self._story(with_delays=False)[1:]]
            yield label, _fill_row(texts, width)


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
    return Summary(incident, client_cost(incident), findings, *leftovers.of(incident))


def describe_cause(cause: Cause, *, with_delays: bool = True) -> str:
    """Describe a cause and its end, as in `killed n2, started after 9s`."""
    clauses = [_name_cause(cause)]
    for at_ms, verb, nodes in cause.endings:
        subject = f"{format_names(nodes)} " if len(nodes) < len(cause.nodes) else ""
        delay = f" after {_delay(at_ms - cause.at_ms)}" if with_delays else ""
        clauses.append(f"{subject}{verb}{delay}")
    return ", ".join(clauses)


def _name_cause(cause: Cause) -> str:
    first, fault = cause.action.events[0], cause.action.fault
    if isinstance(first, ActionEvent):
        return f"{first.action.past_tense} {format_names(cause.nodes)}"
    if isinstance(first, NodeCrashed):
        return _name_crash(cause)
    if isinstance(first, ChangeRequested):
        return f"{change_label(first)} (requested by {first.requested_by})"
    if fault:
        effect = unnamed_effect(fault)
        return f"{name_fault(fault)} ({fault.id}{f': {effect}' if effect else ''})"
    return describe_action(cause.action)


def _name_crash(cause: Cause) -> str:
    reasons = (crash.reason for crash in of_type(NodeCrashed, cause.action.events))
    notes = list(dict.fromkeys(filter(None, reasons)))
    if cause.action.is_estimate:
        notes.append("last seen at this time")
    return f"{format_names(cause.nodes)} crashed" + (f" ({'; '.join(notes)})" if notes else "")


def _describe_ending(cause: Cause, ending: Ending) -> str:
    if ending.nodes:
        return f"{ending.verb} {format_names(ending.nodes)}"
    return f"{_describe_state(cause)} {ending.verb}"


def _describe_state(cause: Cause, at_ms: float = math.inf) -> str:
    """Name what a cause leaves in force at a time, or by default, now."""
    first = cause.action.events[0]
    if cause.is_shutdown:
        return "the cluster is down"
    if cause.nodes:
        names, state = cause.remaining_nodes(at_ms), _STATES.get(first.kind, "down")
        return f"{format_names(names)} {'is' if len(names) == 1 else 'are'} {state}"
    return change_label(first) if isinstance(first, ChangeRequested) else _name_cause(cause)


def _delay(milliseconds: int) -> str:
    return format_latency(milliseconds) if milliseconds < 1000 else Span(0, milliseconds).length
