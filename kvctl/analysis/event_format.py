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

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from statistics import median_low
from typing import Any

import msgspec
from msgspec.structs import replace

from kvctl.engine.operator_events import OPERATOR_KINDS
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.event_text import describe_action
from kvctl_node.protocol.events import NodeEvent

OUTAGE_KINDS = frozenset(("member_suspected", "member_down", "peer_unreachable"))
RECOVERY_KINDS = frozenset(("member_alive", "member_refuted", "peer_reachable"))
PACE_KINDS = frozenset(("peer_late", "peer_prompt"))
GROUP_GAP_MAX_MS = 10_000
"""The longest gap between consecutive events of a group."""

_SUBJECT_FIELDS = {
    "hint_stored": "target",
    "hint_delivered": "target",
    "member_left": "member",
    "member_new_disk": "member",
    "map_learned": "epoch",
    "quorum_changed": "mode",
}
"""The field that names the subject of each event kind. Unlisted kinds have no subject."""
_GROUPED_ACROSS_KEYS = frozenset(
    ("sibling_created", "siblings_settled", "copies_brought_home", "read_repaired")
)
"""Event kinds that are grouped regardless of which key they refer to."""
_COUNTED_KINDS = frozenset(("hint_stored", "hint_delivered", "copies_brought_home"))
"""Event kinds whose groups are described by their total count."""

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
    if event.kind not in OUTAGE_KINDS | RECOVERY_KINDS:
        return ""
    name = event.fields.get("member", event.fields.get("peer"))
    return name if isinstance(name, str) else ""


def outage_reason(group: Sequence[NodeEvent]) -> str:
    """Return the first reported reason for an outage, or "" if no event gives one.

    A broken link takes precedence, because it is more informative than the suspicion that it
    causes.
    """
    reasons = (event.fields.get(name) for name in ("reason", "because") for event in group)
    return next((str(reason) for reason in reasons if reason is not None), "")


def group_events(events: Iterable[NodeEvent]) -> list[EventGroup]:
    """Group related events, and return the groups in the order of their first events."""
    groups: list[EventGroup] = []
    outages: dict[str, _Outage] = {}
    newest: dict[tuple[str, str], EventGroup] = {}
    for event in events:
        if member := liveness_subject(event):
            group = outages.setdefault(member, _Outage()).group_for(event)
            if not group:  # Hints that follow belong to this outage or recovery.
                kind = "hint_stored" if event.kind in OUTAGE_KINDS else "hint_delivered"
                newest.pop((kind, member), None)
                newest.pop(("copies_brought_home", ""), None)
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
    is_new_setting = event.kind == "quorum_changed" and event.fields != group[-1].fields
    return _is_within_gap(group, event) and not is_new_setting


def _is_within_gap(group: EventGroup, event: NodeEvent) -> bool:
    began_ms = event.at_ms - integer_field(event, "stalled_ms")  # A stall is logged at its end.
    return began_ms - group[-1].at_ms <= GROUP_GAP_MAX_MS


def _grouping_key(event: NodeEvent) -> tuple[str, str] | None:
    """Return the kind and subject by which `event` is grouped, or None if it stands alone."""
    if event.kind in _GROUPED_ACROSS_KEYS:
        return event.kind, ""
    if event.kind == "was_stalled":
        return event.kind, event.node
    if event.kind == "node_started":
        return event.kind, str(event.generation)
    subject = event.fields.get(_SUBJECT_FIELDS.get(event.kind, ""))
    return None if subject is None else (event.kind, str(subject))


def described_event(group: Sequence[NodeEvent]) -> NodeEvent:
    """Return the event that best represents a group.

    For an outage or a recovery, it is the first report of the state that the sentence names.
    """
    if not liveness_subject(group[-1]):
        return group[0] if group[0].kind in _COUNTED_KINDS else group[-1]
    kinds = ("member_down", "member_suspected", "member_alive")
    return next((event for kind in kinds for event in group if event.kind == kind), group[0])


def describe_events(group: Sequence[NodeEvent]) -> str:
    """Describe a group of related events in one sentence that is safe to print on a terminal."""
    last = group[-1]
    if action := OPERATOR_KINDS.get(last.kind):
        note = "  (--for expired)" if last.fields.get("scheduled") else ""
        return escape_unprintable(f"operator {action.past_tense} {format_members(group)}{note}")
    if len(group) > 1 and liveness_subject(last):
        return escape_unprintable(_describe_liveness_change(group))
    if len(group) > 1 and last.kind in _COUNTED_KINDS:
        return escape_unprintable(_describe_total(group))
    if len(group) > 1 and last.kind == "read_repaired":
        return escape_unprintable(_describe_read_repairs(group))
    if last.kind == "was_stalled" and (len(group) > 1 or _blames_disk(last)):
        return escape_unprintable(_describe_stalls(group))
    if last.kind == "node_started":
        started = format_names({event.node for event in group})
        return escape_unprintable(_describe_event(replace(last, node=started)))
    sentence = _describe_event(last)
    other_keys = {event.fields.get("key") for event in group} - {last.fields.get("key")}
    nodes = {event.node for event in group} - {last.node}
    if other_keys:
        sentence += f" and {pluralize(len(other_keys), 'other key')}"
    elif nodes:
        sentence += f"  (also {format_names(nodes)})"
    elif len(group) > 1:
        sentence += f"  ({len(group)} events)"
    return escape_unprintable(sentence)


def format_members(group: Sequence[NodeEvent]) -> str:
    """List the nodes that the events name in `member`. The caller must escape the result."""
    return format_names({str(event.fields.get("member")) for event in group})


def _describe_read_repairs(group: Sequence[NodeEvent]) -> str:
    keys = {str(event.fields.get("key")) for event in group}
    subject = keys.pop() if len(keys) == 1 else pluralize(len(keys), "key")
    return f"{format_names({event.node for event in group})} started read repairs of {subject}"


def _describe_stalls(group: Sequence[NodeEvent]) -> str:
    node, count = group[0].node, len(group)
    if commits_ms := [integer_field(event, "commit_ms") for event in group if _blames_disk(event)]:
        commit = format_duration(median_low(commits_ms) / 1000)
        return f"{node} has a slow disk: commits take {commit}  ({pluralize(count, 'stall')})"
    longest_ms = max(integer_field(event, "stalled_ms") for event in group)
    return f"{node} was stalled {count} times, for up to {format_duration(longest_ms / 1000)}"


def _blames_disk(stall: NodeEvent) -> bool:
    """Return whether the node's latest commits took long enough to explain most of a stall."""
    return 2 * integer_field(stall, "commit_ms") > integer_field(stall, "stalled_ms")


def _describe_total(group: Sequence[NodeEvent]) -> str:
    """Describe a group as one event, with the total count and the total length of the queues.

    A queue counts at its longest for stored hints, whose last event can follow their delivery.
    """
    queues: dict[tuple[str, str], int] = {}
    for event in group:
        queue = event.node, str(event.fields.get("target"))
        floor = queues.get(queue, 0) if event.kind == "hint_stored" else 0
        queues[queue] = max(floor, integer_field(event, "queued"))
    holders, targets = (format_names(set(names)) for names in zip(*queues, strict=True))
    count = sum(integer_field(event, "count") for event in group)
    fields = {**group[-1].fields, "count": count, "queued": sum(queues.values()), "target": targets}
    if group[-1].kind == "hint_stored":
        writes = (integer_field(item, "writes") or integer_field(item, "count") for item in group)
        fields["writes"] = sum(writes)
        if not all("writes" in event.fields for event in group):  # Up to 0.7.0, nodes count writes.
            fields["count"] = fields.pop("writes")
    return _describe_event(replace(group[-1], node=holders, fields=fields))


def integer_field(event: NodeEvent, name: str) -> int:
    """Return a field's value, or 0 if it is not an integer."""
    value = event.fields.get(name)
    return value if isinstance(value, int) else 0


def _describe_liveness_change(group: Sequence[NodeEvent]) -> str:
    """Summarize several reports that one or more nodes are down or up."""
    members, observers = set(map(liveness_subject, group)), {event.node for event in group}
    subject = f"{format_names(members)} {'is' if len(members) == 1 else 'are'}"
    if group[0].kind not in OUTAGE_KINDS:
        return f"{subject} up  (reported by {format_names(observers)})"
    down = {event.node for event in group if event.kind == "member_down"}
    state = "down" if down else "suspect"
    reason = outage_reason(group)
    reporters = format_names(down or observers)
    summary = f"{state}: {reason}" if reason else state
    return f"{subject} {summary}  (reported by {reporters})"


def _describe_event(event: NodeEvent) -> str:
    """Describe one event, or list its raw fields if it does not match a known template.

    An event from another release may have an unknown kind or different fields.
    """
    action = describe_action(event.kind, {"generation": event.generation, **event.fields})
    if action is not None:
        return f"{event.node} {action}"
    return f"{event.node}: {format_event(event)}"


def format_fields(fields: Mapping[str, Any]) -> str:
    """Format an event's fields as one line that is safe to print on a terminal."""
    return escape_unprintable(
        " ".join(f"{name}={_to_json(value)}" for name, value in fields.items())
    )


def format_event(event: NodeEvent) -> str:
    """Format an event's kind and fields as one line."""
    return f"{escape_unprintable(event.kind)}  {format_fields(event.fields)}".rstrip()


def _to_json(value: Any) -> str:
    return value if isinstance(value, str) else msgspec.json.encode(value).decode()


def is_clean_background_exchange(event: NodeEvent) -> bool:
    """Return True if `event` is a background anti-entropy exchange that found no differences."""
    fields = event.fields
    is_background = event.kind == "merkle_round" and fields.get("trigger") == "background"
    return is_background and fields.get("state") == "equal"


def is_routine(event: NodeEvent) -> bool:
    """Return True for a clean background exchange or an uneventful Merkle tree build."""
    fields = event.fields
    is_built = event.kind == "merkle_built"
    return is_clean_background_exchange(event) or (
        is_built and not fields.get("damaged") and not fields.get("drifted")
    )
