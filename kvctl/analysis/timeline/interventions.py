"""The faults and recoveries that were injected into a cluster, according to its events."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from kvctl.analysis.event_format import format_members
from kvctl.engine.operator_events import OPERATOR_KINDS, ActionEvent
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import FaultLifted, FaultSet, NodeEvent, QuorumChanged
from kvctl_node.protocol.link_fault import CLIENT, LinkFault, merge_fault_reports

INTERVENTION_KINDS = frozenset((*OPERATOR_KINDS, "fault_set", "fault_lifted"))
_HEAL_SPAN_MS = 1000
"""Faults that end within this time of each other share a label."""


class Action(NamedTuple):
    """An action on nodes, or the start or end of a fault, with the events that report it."""

    at_ms: int
    events: Sequence[NodeEvent]
    fault: LinkFault | None = None
    """The fault that started or ended, if the events describe it."""


class Intervention(NamedTuple):
    """An action as it is labeled on a time axis."""

    at_ms: int
    label: str
    """A short name that is safe to print, such as `kill n2` or `heal`."""
    is_recovery: bool


def interventions(events: Sequence[NodeEvent]) -> list[Intervention]:
    """Return a label for each action and each change of the quorums, in time order."""
    found: list[Intervention] = []
    for entry in map(_label, find_actions(events)):
        follows_heal = found and found[-1].label == entry.label == "heal"
        if not (follows_heal and entry.at_ms - found[-1].at_ms <= _HEAL_SPAN_MS):
            found.append(entry)
    return sorted((*found, *_quorum_changes(events)), key=attrgetter("at_ms"))


def _quorum_changes(events: Iterable[NodeEvent]) -> Iterator[Intervention]:
    """Yield the first report of each new setting. The label names the mode if it is strict."""
    previous = ""
    for event in events:
        if isinstance(event, QuorumChanged):
            label = f"R={event.r} W={event.w}"
            if event.mode == "strict":
                label += " strict"
            if label != previous:
                yield Intervention(event.at_ms, escape_unprintable(label), is_recovery=False)
            previous = label


def find_actions(events: Iterable[NodeEvent]) -> list[Action]:
    """Return the actions in time order.

    Every affected node reports a fault, and does so again when it restarts.
    """
    on_nodes = []
    starts: dict[str, list[FaultSet]] = {}
    ends: dict[str, list[FaultLifted]] = {}
    for event in events:
        if isinstance(event, ActionEvent):
            on_nodes.append(event)
        elif isinstance(event, FaultSet):
            starts.setdefault(event.fault.id, []).append(event)
        elif isinstance(event, FaultLifted):
            ends.setdefault(event.fault, []).append(event)
    by_command = groupby(on_nodes, attrgetter("at_ms", "kind"))
    actions = [Action(at_ms, list(group)) for (at_ms, _), group in by_command]
    faults = {}
    for fault_id, reports in starts.items():
        (faults[fault_id],) = merge_fault_reports(report.fault for report in reports)
        began_ms = min(report.injected_ms for report in reports)
        actions.append(Action(began_ms, reports, faults[fault_id]))
    for fault_id, group in ends.items():
        fault = faults.get(fault_id)
        actions.append(Action(_end_ms(group[0], fault), group, fault))
    return sorted(actions, key=attrgetter("at_ms"))


def _end_ms(report: FaultLifted, fault: LinkFault | None) -> int:
    """Return when a fault ended. Its expiry is reported late if the node was down at the time."""
    if report.by == "expired" and fault and fault.expires_ms:
        return min(report.at_ms, fault.expires_ms)
    return report.at_ms


def _label(action: Action) -> Intervention:
    kind = action.events[0].kind
    if operation := OPERATOR_KINDS.get(kind):
        label = f"{operation.name.lower()} {format_members(action.events)}"
        return Intervention(action.at_ms, escape_unprintable(label), operation.is_recovery)
    if kind == "fault_lifted":
        return Intervention(action.at_ms, "heal", is_recovery=True)
    label = fault_label(action.fault) if action.fault else "fault"
    return Intervention(action.at_ms, escape_unprintable(label), is_recovery=False)


def fault_label(fault: LinkFault) -> str:
    """Name a fault in a few words, such as `slow disk n2`. The caller must escape the result."""
    if fault.nodes:
        adjectives = {"full": fault.disk_full, "slow": fault.disk_delay_ms, "skewed": fault.skew_ms}
        subject = f"{fault.kind} {format_names(fault.nodes)}"
    elif fault.kind == "link":
        adjectives = {"cut": fault.cuts, "lossy": fault.loss > 0, "slow": fault.delay_ms}
        subject = "client link" if fault.touches(CLIENT) and not fault.node_links else "link"
    else:
        hubs = set(fault.links[0]).intersection(*fault.links)
        is_named = fault.kind == "isolate" and len(hubs) == 1
        return f"isolate {hubs.pop()}" if is_named else fault.kind
    adjective = next((word for word, applies in adjectives.items() if applies), "faulty")
    return f"{adjective} {subject}"
