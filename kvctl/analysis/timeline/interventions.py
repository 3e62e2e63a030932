"""The faults, actions, crashes and membership changes of a cluster, according to its events.

The cluster's own log says what happened and when. The nodes' reports of a fault stand in for it in
an old log, or if the command was interrupted before it could record the fault.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import NamedTuple

from kvctl.analysis.event_format import format_members, of_type
from kvctl.analysis.timeline.crash_times import date_crashes
from kvctl.analysis.timeline.roster import Roster
from kvctl.engine.fault_text import is_on_all_links
from kvctl.engine.operator_events import (
    OPERATOR,
    OPERATOR_EVENT_KINDS,
    ActionEvent,
    ChangeCanceled,
    ChangeEnded,
    ChangeRequested,
    FaultHidden,
    NodeCrashed,
)
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import (
    FaultLifted,
    FaultSet,
    NodeEvent,
    QuorumChanged,
    types_by_kind,
)
from kvctl_node.protocol.link_fault import CLIENT, REDACTED_KIND, LinkFault, merge_fault_reports

INTERVENTION_KINDS = frozenset(OPERATOR_EVENT_KINDS | types_by_kind((FaultSet, FaultLifted)))
FAULT_ENDINGS = {"expired": "expired", "removal": "ended with the removal of its node"}
"""How a fault ended, by the `by` of its event, unless it was healed."""
_HEAL_SPAN_MS = 1000
"""Faults that end within this time of each other share a label."""


class Action(NamedTuple):
    """An action on nodes, a crash, or the start or end of a fault or of a membership change."""

    at_ms: int
    events: Sequence[NodeEvent]
    """The events that report it. The first one says what kind of action it is."""
    fault: LinkFault | None = None
    """The fault that started or ended, if the events describe it. A hidden one is redacted."""
    is_estimate: bool = False
    """Whether `at_ms` is only the last sign of life before a crash that no peer reported."""
    is_on_all_links: bool = False
    """Whether the fault was on every link between the members."""


class Intervention(NamedTuple):
    """An action as it is labeled on a time axis."""

    at_ms: int
    label: str
    """A short name that is safe to print, such as `kill n2` or `heal`."""
    is_recovery: bool


def interventions(events: Sequence[NodeEvent]) -> list[Intervention]:
    """Return a label for each action and each change of the quorums, in time order."""
    found: list[Intervention] = []
    follows_heal = False
    for action in find_actions(events):
        is_heal = isinstance(action.events[0], FaultLifted)
        if not (is_heal and follows_heal and action.at_ms - found[-1].at_ms <= _HEAL_SPAN_MS):
            found.append(_label(action))
        follows_heal = is_heal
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


def find_actions(events: Iterable[NodeEvent], roster: Roster | None = None) -> list[Action]:
    """Return the actions in time order. Without a roster, no fault is known to be on all links."""
    events = list(events)
    by_command = groupby(of_type(ActionEvent, events), lambda event: (event.at_ms, type(event)))
    actions = [
        *(
            Action(crash.at_ms, crash.events, is_estimate=not crash.is_witnessed)
            for crash in date_crashes(events)
        ),
        *(Action(at_ms, list(group)) for (at_ms, _), group in by_command),
        *(_with_extent(action, roster) if roster else action for action in _fault_actions(events)),
        *(
            Action(event.at_ms, [event])
            for event in events
            if isinstance(event, ChangeRequested | ChangeCanceled | ChangeEnded)
        ),
    ]
    return sorted(actions, key=_position)


def _position(action: Action) -> tuple[int, int]:
    """Order by time, and then as in the cluster's log, where one command can add several."""
    first = action.events[0]
    return action.at_ms, first.seq if first.node == OPERATOR else 0


def _fault_actions(events: Sequence[NodeEvent]) -> Iterator[Action]:
    """Yield each fault's start and end. A node reports a fault again whenever it restarts."""
    hidden = {event.fault: event for event in of_type(FaultHidden, events)}
    starts: dict[str, list[FaultSet]] = {}
    ends: dict[str, list[FaultLifted]] = {}
    for event in events:
        if isinstance(event, FaultSet):
            starts.setdefault(event.fault.id, []).append(event)
        elif isinstance(event, FaultLifted):
            ends.setdefault(event.fault, []).append(event)
    faults = {}
    for fault_id, reports in starts.items():
        reports.sort(key=lambda report: not _is_record(report))
        sources = reports[:1] if _is_record(reports[0]) else reports
        (faults[fault_id],) = merge_fault_reports(report.fault for report in sources)
        began_ms = min(report.injected_ms for report in sources)
        placeholders = [hidden.pop(fault_id)] if fault_id in hidden else []
        yield Action(began_ms, [*reports, *placeholders], faults[fault_id])
    for event in hidden.values():
        yield Action(event.at_ms, [event], _redacted_fault(event))
    for fault_id, group in ends.items():
        # kvctl learns only later that a fault was deleted from the nodes' files.
        group.sort(key=lambda report: not (_is_record(report) and report.by != "file"))
        fault = faults.get(fault_id)
        yield Action(_end_ms(group[0], fault), group, fault)


def _with_extent(action: Action, roster: Roster) -> Action:
    members, fault = roster.at(action.at_ms), action.fault
    return action._replace(is_on_all_links=fault is not None and is_on_all_links(fault, members))


def _is_record(event: FaultSet | FaultLifted) -> bool:
    """Return whether this is kvctl's record of a whole fault, which is on the host's clock."""
    return event.node == OPERATOR and not event.member


def _redacted_fault(event: FaultHidden) -> LinkFault:
    return LinkFault(
        id=event.fault,
        kind=REDACTED_KIND,
        links=(),
        expires_ms=event.expires_ms,
        hidden=True,
        injected_ms=event.at_ms,
    )


def _end_ms(report: FaultLifted, fault: LinkFault | None) -> int:
    """Return when a fault ended. Its expiry is reported late if the node was down at the time."""
    if report.by == "expired" and fault and fault.expires_ms:
        return fault.expires_ms
    return report.at_ms


def _label(action: Action) -> Intervention:
    is_recovery = False
    match first := action.events[0]:
        case ActionEvent():
            label = f"{first.action.name.lower()} {format_members(action.events)}"
            is_recovery = first.action.is_recovery
        case NodeCrashed():
            label = f"crash {format_members(action.events)}"
        case ChangeRequested():
            label = change_label(first)
        case ChangeCanceled():
            label = "cancel change"
        case ChangeEnded():
            label, is_recovery = f"change {first.outcome}", True
        case FaultLifted():
            label, is_recovery = "heal", True
        case _:
            label = fault_label(action.fault) if action.fault else "fault"
    return Intervention(action.at_ms, escape_unprintable(label), is_recovery)


def change_label(change: ChangeRequested) -> str:
    """Name a change, such as `add n5, force-remove n2`. The caller must escape the result."""
    steps = {
        "add": change.joining,
        "force-remove" if change.lost else "remove": change.leaving,
        "reweight": list(change.capacities),
    }
    named = (f"{verb} {format_names(names)}" for verb, names in steps.items() if names)
    return ", ".join(named) or "rebalance"


def fault_label(fault: LinkFault) -> str:
    """Name a fault in a few words, such as `slow disk n2`. The caller must escape the result."""
    if fault.kind == REDACTED_KIND:
        return "hidden fault"
    if fault.nodes:
        subject = f"{fault.kind} {format_names(fault.nodes)}"
    elif fault.kind == "link":
        subject = "client link" if fault.touches(CLIENT) and not fault.node_links else "link"
    else:
        hubs = set(fault.links[0]).intersection(*fault.links)
        is_named = fault.kind == "isolate" and len(hubs) == 1
        return f"isolate {hubs.pop()}" if is_named else fault.kind
    return f"{fault_adjective(fault)} {subject}"


def fault_adjective(fault: LinkFault) -> str:
    """Return a word for the main effect of a fault, such as `slow`."""
    adjectives = {
        "cut": fault.cuts,
        "lossy": fault.loss > 0,
        "full": fault.disk_full,
        "slow": fault.delay_ms or fault.disk_delay_ms,
        "skewed": fault.skew_ms,
    }
    return next((word for word, applies in adjectives.items() if applies), "faulty")
