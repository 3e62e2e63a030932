"""The names of causes, and of the phases that they make. The caller must escape them."""

import math
from collections.abc import Collection

from kvctl.analysis.timeline.action_rows import (
    describe_action,
    name_crash,
    name_fault,
    unnamed_effect,
)
from kvctl.analysis.timeline.causes import Cause
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incident_cost import format_latency
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.interventions import change_label
from kvctl.analysis.timeline.phases import Phase
from kvctl.engine.operator_events import (
    ActionEvent,
    ChangeRequested,
    NodeCrashed,
    OperatorPaused,
    OperatorStopped,
)
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import NodeEvent

_STATES: dict[type[NodeEvent], str] = {OperatorPaused: "paused", OperatorStopped: "stopped"}
"""The state in which an action leaves a node, unless that is `down`."""


def describe_cause(cause: Cause, *, with_delays: bool = True) -> str:
    """Describe a cause and its end, as in `killed n2, started after 9s`."""
    clauses = [name_cause(cause)]
    for at_ms, verb, nodes in cause.endings:
        subject = f"{format_names(nodes)} " if len(nodes) < len(cause.nodes) else ""
        delay = f" after {format_delay(at_ms - cause.at_ms)}" if with_delays else ""
        clauses.append(f"{subject}{verb}{delay}")
    return ", ".join(clauses)


def name_cause(cause: Cause) -> str:
    first, fault = cause.action.events[0], cause.action.fault
    if isinstance(first, ActionEvent):
        return f"{first.action.past_tense} {format_names(cause.nodes)}"
    if isinstance(first, NodeCrashed):
        text, notes = name_crash(cause.action)
        return f"{text} ({'; '.join(notes)})" if notes else text
    if isinstance(first, ChangeRequested):
        return f"{change_label(first)} (requested by {first.requested_by})"
    if fault:
        name = name_fault(fault, is_on_all_links=cause.action.is_on_all_links)
        effect = unnamed_effect(fault)
        return f"{name} ({fault.id}{f': {effect}' if effect else ''})"
    return describe_action(cause.action)


def describe_state(cause: Cause, names: Collection[str]) -> str:
    """Name the state that a cause brings about. `names` are those of its nodes that it affects."""
    first = cause.action.events[0]
    if state := _node_state(cause):
        return f"{format_names(names)} {'is' if len(names) == 1 else 'are'} {state}"
    return change_label(first) if isinstance(first, ChangeRequested) else name_cause(cause)


def _node_state(cause: Cause) -> str:
    """Return the state in which a cause leaves its nodes, or "" if it leaves them running."""
    is_halting = cause.nodes and cause.is_lasting
    return _STATES.get(type(cause.action.events[0]), "down") if is_halting else ""


def name_phase(incident: Incident, phase: Phase) -> str:
    """Name a phase by what was in effect, as in `f1, n2,n3 are down`. A fault goes by its ID."""
    at_ms = phase.span.began_ms
    groups: dict[str | Cause, tuple[Cause, set[str]]] = {}
    for cause, nodes in phase.causes.items():  # Nodes in the same state share a clause.
        groups.setdefault(_node_state(cause) or cause, (cause, set()))[1].update(nodes)
    names = [
        cause.action.fault.id if cause.action.fault else describe_state(cause, nodes)
        for cause, nodes in groups.values()
    ]
    return ", ".join(names) or ("recovery" if at_ms > incident.span.began_ms else "no known cause")


def name_symptom(incident: Incident) -> str:
    """Name the main symptom before the incident's first cause, if it has one."""
    until_ms = min((cause.at_ms for cause in incident.causes), default=math.inf)
    suspicions = [item for item in incident.suspicions if item.span.began_ms < until_ms]
    if marked_down := {item.subject for item in suspicions if item.is_down}:
        return f"{format_names(marked_down)} marked down"
    if suspicions:
        return f"{format_names({item.subject for item in suspicions})} suspected"
    has_failed = any(sample.failed and sample.at_ms <= until_ms for _, sample in incident.samples)
    return "failed requests" if has_failed else "errors from the nodes"


def format_delay(milliseconds: int) -> str:
    return format_latency(milliseconds) if milliseconds < 1000 else Span(0, milliseconds).length
