"""The rows of the timeline, which give an incident's cause, detection, impact and recovery.

    12:00:10.080  operator killed n2
    12:00:10.089  n2 is suspect: connection closed  (reported by n1,n3)
    12:00:14.277  n2 is down  (reported by n1,n3)
    12:00:20.720  operator killed n3
    12:00:20.720  1,500 requests from bench failed in 15s  (1,500 rejected)
    12:00:20.729  cause: no quorum  (4,512 attempts, with retries)
    12:00:34.535  operator started n2,n3
    12:00:37.565  n2 caught up on 3,342 hints from n1,n3

Each event belongs to exactly one row, and a row has the time of what its sentence describes.
"""

from __future__ import annotations

import re
from bisect import insort_left
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise
from operator import attrgetter

from kvctl.analysis.diagrams.space_time import ClientRow, TimelineEntry, TimelineRow
from kvctl.analysis.event_format import (
    OUTAGE_KINDS,
    PACE_KINDS,
    RECOVERY_KINDS,
    describe_events,
    described_event,
    group_events,
    integer_field,
    liveness_subject,
)
from kvctl.analysis.happened_before import EventKey, event_key
from kvctl.analysis.timeline.failure_periods import (
    BACKLOG_MS,
    Span,
    failure_periods,
    follows_pause,
    read_failures,
)
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.interventions import (
    INTERVENTION_KINDS,
    Action,
    fault_label,
    find_actions,
)
from kvctl.dashboard.model.fault_summary import partition_groups
from kvctl.dashboard.model.lateness_rows import lateness_rows
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault

_QUEUE_LENGTH = re.compile(r" \(\d+ pending\)$")


def folded_rows(
    events: Sequence[NodeEvent], outages: Sequence[Incident] = (), members: Collection[str] = ()
) -> list[TimelineEntry]:
    """Group events that are in causal order into rows, and add one for each of the `outages`."""
    reactions = [
        event
        for event in events
        if event.kind not in INTERVENTION_KINDS and read_failures(event) is None
    ]
    positions = {event_key(event): index for index, event in enumerate(reactions)}
    final_deliveries = set(_final_deliveries(reactions))
    groups = _group_reactions([event for event in reactions if event.kind not in PACE_KINDS])
    logged = [row for group in groups for row in _rows_of(group, final_deliveries)]
    logged += lateness_rows(reactions, members)
    logged.sort(key=lambda row: positions[event_key(row.anchor)])
    actions = find_actions(events)
    timed: list[TimelineEntry] = [
        *map(_action_row, actions),
        *(_outage_row(outage, actions) for outage in outages),
        *_attempt_rows(events, outages),
    ]
    rows: list[TimelineEntry] = [*logged]
    for row in reversed(timed):  # Among rows with the same time, the last one inserted comes first.
        insort_left(rows, row, key=attrgetter("at_ms"))
    return rows


def _group_reactions(events: Sequence[NodeEvent]) -> list[list[NodeEvent]]:
    """Group the events, and add the outages that repeated stalls caused to the stalls' group."""
    groups = group_events(events)
    stalls = [
        [*group, *_outages_during(group, groups)]
        for group in groups
        if group[0].kind == "was_stalled" and len(group) > 1
    ]
    taken = {event_key(event) for group in stalls for event in group}
    # Without the outages between them, the hints for the stalled node form one group too.
    return stalls + group_events(event for event in events if event_key(event) not in taken)


def _outages_during(
    stalls: Sequence[NodeEvent], groups: Sequence[Sequence[NodeEvent]]
) -> Iterator[NodeEvent]:
    """Yield the events of each outage that began and ended during a node's stalls.

    The first one in which the node was marked down is left out, so that it keeps its rows.
    """
    about_node = [group for group in groups if liveness_subject(group[0]) == stalls[0].node]
    first_ms, last_ms, was_down = stalls[0].at_ms, stalls[-1].at_ms + BACKLOG_MS, False
    for outage, recovery in pairwise(about_node):
        is_pair = outage[0].kind in OUTAGE_KINDS and recovery[0].kind in RECOVERY_KINDS
        if is_pair and first_ms <= recovery[-1].at_ms <= last_ms:
            if not was_down and any(event.kind == "member_down" for event in outage):
                was_down = True
            elif first_ms <= outage[0].at_ms:
                yield from (*outage, *recovery)


def _attempt_rows(
    events: Sequence[NodeEvent], outages: Sequence[Incident]
) -> Iterator[TimelineRow]:
    """Yield a row for each period of failed attempts. After a client's row, it gives the cause."""
    for failures, group in failure_periods(events):
        attempts, is_minor = pluralize(failures.count, "attempt"), True
        if follows_pause(failures.span, events):
            text = f"{attempts} expired while a node was stalled"
        elif any(_coincide(outage.span, failures.span) for outage in outages):
            text = f"cause: {failures.listed_causes}  ({attempts}, with retries)"
        else:
            text, is_minor = failures.describe(), False
        yield TimelineRow(failures.first_ms, text, group, group[0], is_minor)


def _coincide(first: Span, second: Span) -> bool:
    return first.covers(second) and second.covers(first)


def _outage_row(outage: Incident, actions: Sequence[Action]) -> ClientRow:
    """Return the row for the failed requests of kvctl's own clients.

    Clients report once per second, so the row follows any action in the first of those seconds.
    """
    began_ms = outage.span.began_ms
    action_times_ms = (action.at_ms for action in actions if action.at_ms < began_ms + 1000)
    length = format_duration(max(1, round(outage.span.duration_ms / 1000)))
    text = f"{pluralize(outage.failed, 'request')} from {outage.clients} failed in {length}"
    outcomes = ", ".join(f"{count:,} {kind}" for kind, count in outage.load.failures.items())
    return ClientRow(max([began_ms, *action_times_ms]), text, outcomes)


def plain_row(group: Sequence[NodeEvent]) -> TimelineRow:
    """Return the row for one event, or for related events that need no special wording."""
    anchor = described_event(group) if liveness_subject(group[0]) else group[0]
    return TimelineRow(anchor.at_ms, describe_events(group), group, anchor)


def _rows_of(
    group: Sequence[NodeEvent], final_deliveries: Collection[EventKey]
) -> list[TimelineRow]:
    if event_key(group[-1]) in final_deliveries:
        return [_caught_up_row(group)]
    if group[0].kind == "was_stalled":
        stalls = [event for event in group if event.kind == "was_stalled"]
        return [plain_row(stalls)._replace(events=group)]
    # Neither a queue's length nor the number of records adds up with the counts of hints.
    if group[0].kind == "hint_stored":
        row = plain_row(group)
        return [row._replace(text=_QUEUE_LENGTH.sub("", row.text))]
    if group[0].kind == "copies_brought_home":
        nodes = escape_unprintable(format_names({event.node for event in group}))
        return [plain_row(group)._replace(text=f"{nodes} finished handoff to the primary replicas")]
    down = [event for event in group if event.kind == "member_down"]
    others = [event for event in group if event.kind != "member_down"]
    return [plain_row(part) for part in (others, down) if part]


def _final_deliveries(events: Sequence[NodeEvent]) -> Iterator[EventKey]:
    """Yield the deliveries that left no node with hints for the target, unless some were lost."""
    holders: defaultdict[str, set[str]] = defaultdict(set)
    incomplete: set[str] = set()
    for event in events:
        target = str(event.fields.get("target"))
        if event.kind == "hint_dropped":
            incomplete.add(target)
        elif event.kind in ("hint_stored", "hint_delivered"):
            if event.fields.get("queued") == 0:
                holders[target].discard(event.node)
            else:
                holders[target].add(event.node)
            if event.kind == "hint_delivered" and not holders[target]:
                if target not in incomplete:
                    yield event_key(event)
                incomplete.discard(target)


def _caught_up_row(deliveries: Sequence[NodeEvent]) -> TimelineRow:
    last = deliveries[-1]
    hints = pluralize(sum(integer_field(event, "count") for event in deliveries), "hint")
    holders = format_names({event.node for event in deliveries})
    text = f"{last.fields.get('target')} caught up on {hints} from {holders}"
    return TimelineRow(last.at_ms, escape_unprintable(text), deliveries, last)


def _action_row(action: Action) -> TimelineRow:
    first, fault = action.events[0], action.fault
    if fault is None:
        text = describe_events(action.events)
    elif first.kind == "fault_set":
        text = escape_unprintable(f"injected {fault.id}: {_describe_fault(fault)}")
    else:
        has_expired = first.fields.get("by") == "expired"
        ending = f"{fault.id} expired" if has_expired else f"healed {fault.id}"
        text = escape_unprintable(f"{ending}: {fault_label(fault)}")
    return TimelineRow(action.at_ms, text, action.events, first)


def _describe_fault(fault: LinkFault) -> str:
    if fault.kind == "partition" and (groups := partition_groups(fault)):
        return f"partition {' | '.join(sorted(map(format_names, groups)))}"
    text = fault_label(fault)
    if fault.kind in ("link", "partition"):
        text += f" {format_links(fault)}"
    is_implied = fault.cuts or (fault.disk_full and not fault.disk_delay_ms)
    effect = "" if is_implied else format_effect(fault)
    return f"{text}  ({effect})" if effect else text
