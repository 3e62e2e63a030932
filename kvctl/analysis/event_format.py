"""Grouping of related events, and their descriptions as sentences.

    n1 cannot reach n3    ┐
    n2 marked n3 suspect  │
    n1 marked n3 suspect  ├  n3 is down  (reported by n1,n2)
    n1 marked n3 down     │
    n2 marked n3 down     ┘

A node's outage lasts until the nodes that reported it see the node again. Other events are grouped
if they have the same kind and subject and occur within a few seconds of each other, even if
unrelated events come between them.
"""

from collections.abc import Iterable, Mapping, Sequence
from statistics import median_low
from typing import Any, NamedTuple

import msgspec
from msgspec.structs import replace

from kvctl.engine.event_parsing import UnknownEvent
from kvctl.engine.operator_events import ActionEvent
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.event_text import describe_action
from kvctl_node.protocol.events import (
    CopiesBroughtHome,
    HintDelivered,
    HintEvent,
    HintStored,
    KeyEvent,
    MapLearned,
    MemberAlive,
    MemberDown,
    MemberLeft,
    MemberNewDisk,
    MemberRefuted,
    MemberSuspected,
    MerkleBuilt,
    MerkleRound,
    NodeEvent,
    NodeStarted,
    PeerReachable,
    PeerUnreachable,
    QuorumChanged,
    ReadRepaired,
    SiblingCreated,
    SiblingsSettled,
    WasStalled,
    types_by_kind,
)

OUTAGE_KINDS = frozenset(types_by_kind((MemberSuspected, MemberDown, PeerUnreachable)))
RECOVERY_KINDS = frozenset(types_by_kind((MemberAlive, MemberRefuted, PeerReachable)))
_LIVENESS_KINDS = OUTAGE_KINDS | RECOVERY_KINDS
_STATES: dict[type[NodeEvent], str] = {
    MemberDown: "down",
    MemberSuspected: "suspect",
    MemberAlive: "up",
}
"""The state in which each kind of event leaves a member, most severe first.

Being up takes both a new heartbeat and direct contact, so neither report says that alone.
"""
EXIT_REASONS = ("connection closed", "stopping")
"""The reasons of `peer_unreachable` that mean that the peer's process has ended."""
GROUP_GAP_MAX_MS = 10_000
"""The longest gap between consecutive events of a group."""

_GroupedAcrossKeys = SiblingCreated | SiblingsSettled | CopiesBroughtHome | ReadRepaired
"""The events that are grouped regardless of which key they refer to."""

_Counted = HintStored | HintDelivered | CopiesBroughtHome
"""The events whose groups are described by their total count."""
EventGroup = list[NodeEvent]


class _Outage:
    """The events of one node's most recent outage and recovery."""

    def __init__(self) -> None:
        self.outage: EventGroup = []
        self.recovery: EventGroup = []
        self.reporters: set[str] = set()
        """The nodes that reported the outage and have not seen the node since."""

    def group_for(self, event: NodeEvent) -> EventGroup:
        """Return the group that `event` belongs to, or an empty list if it starts a new group."""
        is_outage = event.kind in OUTAGE_KINDS
        group = self.outage if is_outage else self.recovery
        if event.node not in self.reporters:
            has_returned = is_outage and any(other.node == event.node for other in self.recovery)
            if not group or has_returned or not _is_within_gap(group, event):
                group = []
        if is_outage:
            if not group:
                self.recovery = []
            self.outage = group
            self.reporters.add(event.node)
        else:
            self.recovery = group
            self.reporters.discard(event.node)
        return group


def liveness_subject(event: NodeEvent) -> str:
    """Return the node that `event` reports as down or up, or "" for other kinds of events."""
    return event.subject if event.kind in _LIVENESS_KINDS else ""


def outage_reason(group: Sequence[NodeEvent]) -> str:
    """Return the first reported reason for an outage, or "" if no event gives one.

    A broken link takes precedence, because it is more informative than the suspicion that it
    causes.
    """
    reasons = [event.reason for event in group if isinstance(event, PeerUnreachable)]
    reasons += [event.because for event in group if isinstance(event, MemberSuspected)]
    return reasons[0] if reasons else ""


def group_events(events: Iterable[NodeEvent]) -> list[EventGroup]:
    """Group related events, and return the groups in the order of their first events."""
    groups: list[EventGroup] = []
    outages: dict[str, _Outage] = {}
    newest: dict[tuple[type[NodeEvent], str], EventGroup] = {}
    for event in events:
        if member := liveness_subject(event):
            group = outages.setdefault(member, _Outage()).group_for(event)
            if not group:  # Hints that follow belong to this outage or recovery.
                kind = HintStored if event.kind in OUTAGE_KINDS else HintDelivered
                newest.pop((kind, member), None)
                newest.pop((CopiesBroughtHome, ""), None)
        else:
            subject = _grouping_key(event)
            group = newest.get(subject, []) if subject else []
            if subject and not (group and _continues(group, event)):
                group = newest[subject] = []
        if not group:
            groups.append(group)
        group.append(event)
    return groups


def _continues(group: EventGroup, event: NodeEvent) -> bool:
    is_new_setting = isinstance(event, QuorumChanged) and event.details() != group[-1].details()
    return _is_within_gap(group, event) and not is_new_setting


def _is_within_gap(group: EventGroup, event: NodeEvent) -> bool:
    stalled_ms = event.stalled_ms if isinstance(event, WasStalled) else 0  # Logged at its end.
    return event.at_ms - stalled_ms - group[-1].at_ms <= GROUP_GAP_MAX_MS


def _grouping_key(event: NodeEvent) -> tuple[type[NodeEvent], str] | None:
    """Return the kind and subject by which `event` is grouped, or None if it stands alone."""
    if isinstance(event, _GroupedAcrossKeys):
        return type(event), ""
    match event:
        case WasStalled():
            return type(event), event.node
        case NodeStarted():
            return type(event), str(event.generation)
        case HintStored() | HintDelivered() | MemberLeft() | MemberNewDisk():
            return type(event), event.subject
        case MapLearned():
            return type(event), str(event.epoch)
        case QuorumChanged():
            return type(event), event.mode
    return None


def described_event(group: Sequence[NodeEvent]) -> NodeEvent:
    """Return the event that best represents a group.

    For an outage or a recovery, it is the first report of the state that the sentence names.
    """
    if not liveness_subject(group[-1]):
        return group[0] if isinstance(group[0], _Counted) else group[-1]
    return next((event for kind in _STATES for event in of_type(kind, group)), group[0])


class Sentence(NamedTuple):
    """A description of events, with an optional note such as who reported them."""

    text: str
    note: str = ""

    def __str__(self) -> str:
        """Return a line that is safe to print on a terminal."""
        return escape_unprintable(f"{self.text}  ({self.note})" if self.note else self.text)


def describe_events(group: Sequence[NodeEvent]) -> str:
    """Describe a group of related events in one sentence that is safe to print on a terminal."""
    return str(group_sentence(group))


def group_sentence(group: Sequence[NodeEvent]) -> Sentence:
    """Like `describe_events`, but keep the note apart."""
    last = group[-1]
    if isinstance(last, ActionEvent):
        note = "--for expired" if last.scheduled else ""
        return Sentence(f"operator {last.action.past_tense} {format_members(group)}", note)
    if len(group) > 1 and liveness_subject(last):
        return _describe_liveness_change(group)
    if len(group) > 1 and isinstance(last, _Counted):
        return Sentence(_describe_event(total_event(group)))
    if len(group) > 1 and isinstance(last, ReadRepaired):
        return Sentence(_describe_read_repairs(group))
    if isinstance(last, WasStalled) and (len(group) > 1 or blames_disk(last)):
        return _describe_stalls(of_type(WasStalled, group))
    if isinstance(last, NodeStarted):
        started = format_names({event.node for event in group})
        return Sentence(_describe_event(replace(last, node=started)))
    sentence = _describe_event(last)
    keys = {event.key for event in of_type(KeyEvent, group)}
    if len(keys) > 1:
        return Sentence(f"{sentence} and {pluralize(len(keys) - 1, 'other key')}")
    if nodes := {event.node for event in group} - {last.node}:
        return Sentence(sentence, f"also {format_names(nodes)}")
    return Sentence(sentence, f"{len(group)} events" if len(group) > 1 else "")


def format_members(group: Sequence[NodeEvent]) -> str:
    """List the nodes that the events are about. The caller must escape the result."""
    return format_names({event.subject for event in group})


def _describe_read_repairs(group: Sequence[NodeEvent]) -> str:
    keys = {event.key for event in of_type(KeyEvent, group)}
    subject = keys.pop() if len(keys) == 1 else pluralize(len(keys), "key")
    return f"{format_names({event.node for event in group})} started read repairs of {subject}"


def _describe_stalls(group: Sequence[WasStalled]) -> Sentence:
    node, count = group[0].node, len(group)
    if commits_ms := [event.commit_ms or 0 for event in group if blames_disk(event)]:
        commit = format_duration(median_low(commits_ms) / 1000)
        return Sentence(f"{node} has a slow disk: commits take {commit}", pluralize(count, "stall"))
    longest = format_duration(max(event.stalled_ms for event in group) / 1000)
    return Sentence(f"{node} was stalled {count} times, for up to {longest}")


def blames_disk(stall: WasStalled) -> bool:
    """Return whether the node's latest commits took long enough to explain most of a stall."""
    return 2 * (stall.commit_ms or 0) > stall.stalled_ms


def total_event(group: Sequence[NodeEvent]) -> NodeEvent:
    """Return one event with a group's total count of hints or records, and total queue length.

    A queue counts at its longest for stored hints, whose last event can follow their delivery.
    """
    holders = format_names({event.node for event in group})
    if handoffs := of_type(CopiesBroughtHome, group):
        return CopiesBroughtHome(sum(event.count for event in handoffs), node=holders)
    stored, delivered = of_type(HintStored, group), of_type(HintDelivered, group)
    targets, count = format_members(group), sum(event.count for event in of_type(HintEvent, group))
    if delivered:
        queues = {(event.node, event.target): event.queued for event in delivered}
        return HintDelivered(targets, count, sum(queues.values()), node=holders)
    by_length = sorted(stored, key=lambda event: event.queued)
    queued = sum({(event.node, event.target): event.queued for event in by_length}.values())
    writes = sum(event.writes or event.count for event in stored)
    if any(event.writes is None for event in stored):
        return HintStored(targets, writes, queued=queued, node=holders)
    return HintStored(targets, count, writes=writes, queued=queued, node=holders)


def of_type[Event: NodeEvent](event_type: type[Event], events: Iterable[NodeEvent]) -> list[Event]:
    """Return the events of one type, in their order."""
    return [event for event in events if isinstance(event, event_type)]


def split_by_state(group: Sequence[NodeEvent]) -> list[EventGroup]:
    """Split an outage or a recovery into groups whose reporters have all reached the same state.

    Being marked down comes seconds after being suspected, so one node can be in both groups.
    """
    down: EventGroup = [event for event in group if isinstance(event, MemberDown)]
    others = [event for event in group if not isinstance(event, MemberDown)]
    decided = {event.node for event in others if type(event) in _STATES}
    parts = (
        [event for event in others if event.node in decided],
        [event for event in others if event.node not in decided],
        down,
    )
    return [part for part in parts if part]


def liveness_state(group: Sequence[NodeEvent]) -> str:
    """Return the state that the sentence about an outage or a recovery names."""
    event = described_event(group)
    if type(event) in _STATES:
        return _STATES[type(event)]
    return "unreachable" if event.kind in OUTAGE_KINDS else "heard from again, but not yet up"


def _describe_liveness_change(group: Sequence[NodeEvent]) -> Sentence:
    """Summarize several reports. Only the nodes that have reached the state count as reporters."""
    members, kind = set(map(liveness_subject, group)), type(described_event(group))
    reporters = {event.node for event in group if type(event) is kind or kind not in _STATES}
    state, reason = liveness_state(group), outage_reason(group)
    summary = f"{state}: {reason}" if reason else state
    verb = "is" if len(members) == 1 else "are"
    return Sentence(
        f"{format_names(members)} {verb} {summary}", f"reported by {format_names(reporters)}"
    )


def _describe_event(event: NodeEvent) -> str:
    """Describe one event, or list its raw fields if it is unknown to this release."""
    if isinstance(event, UnknownEvent):
        return f"{event.node}: {format_event(event)}"
    return f"{event.node} {describe_action(event)}"


def format_fields(fields: Mapping[str, Any]) -> str:
    """Format an event's fields as one line that is safe to print on a terminal."""
    return escape_unprintable(
        " ".join(f"{name}={_to_json(value)}" for name, value in fields.items())
    )


def format_event(event: NodeEvent) -> str:
    """Format an event's kind and fields as one line."""
    return f"{escape_unprintable(event.kind)}  {format_fields(event.details())}".rstrip()


def _to_json(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def is_clean_background_exchange(event: NodeEvent) -> bool:
    """Return True if `event` is a background anti-entropy exchange that found no differences."""
    return isinstance(event, MerkleRound) and (event.trigger, event.state) == (
        "background",
        "equal",
    )


def is_routine(event: NodeEvent) -> bool:
    """Return True for a clean background exchange or an uneventful Merkle tree build."""
    if isinstance(event, MerkleBuilt):
        return not (event.damaged or event.drifted)
    return is_clean_background_exchange(event)
