"""The timeline's rows about what the nodes detected and did between two actions.

Related events share a row (`kvctl.analysis.event_format`). So do rows that differ only in the node
that they are about, which keeps a partition to one page, and the repeated outages of one node.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass

from kvctl.analysis.diagrams.space_time import TimelineRow
from kvctl.analysis.event_format import (
    OUTAGE_KINDS,
    Sentence,
    described_event,
    group_events,
    group_sentence,
    liveness_state,
    liveness_subject,
    of_type,
    outage_reason,
    split_by_state,
    total_event,
)
from kvctl.analysis.happened_before import EventKey, event_key
from kvctl.analysis.timeline.failure_periods import PERIOD_GAP_MAX_MS
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.protocol.event_text import describe_action
from kvctl_node.protocol.events import (
    CopiesBroughtHome,
    HintDelivered,
    HintDropped,
    HintEvent,
    HintStored,
    MemberDown,
    NodeEvent,
)

_HINT_REPORT_LAG_MS = 1250
"""How long a node can hold a hint before it logs it, so that it seems to have none."""


@dataclass
class _Fold:
    """The events that say the same thing about one or more nodes."""

    events: list[NodeEvent]
    reporters: dict[str, set[str]]
    """The nodes that reported on each subject."""

    def stays_true_with(self, other: _Fold) -> bool:
        """Return whether one sentence can name the subjects and reporters of both."""
        if other.events[0].at_ms - self.events[0].at_ms > PERIOD_GAP_MAX_MS:
            return False
        by_subject = self.reporters | other.reporters
        everyone = set[str]().union(*by_subject.values())
        if isinstance(self.events[0], HintEvent):  # A total of hints, for one side of a partition.
            return everyone.isdisjoint(by_subject)
        return all(everyone - {name} <= found for name, found in by_subject.items())


def reaction_rows(events: Sequence[NodeEvent], finals: Collection[EventKey]) -> list[TimelineRow]:
    """Fold events into rows. `finals` are the `final_deliveries` of hints."""
    by_member: defaultdict[str, list[NodeEvent]] = defaultdict(list)
    for event in events:
        by_member[liveness_subject(event)].append(event)
    groups, rows = group_events(by_member.pop("", [])), []
    for member, reports in by_member.items():
        changes = group_events(reports)
        repeats = changes[2:-1]
        if sum(group[0].kind in OUTAGE_KINDS for group in repeats) > 1:
            rows.append(_flapping_row(member, repeats))
            del changes[2:-1]
        for group in changes:
            groups += split_by_state(group)
    groups.sort(key=lambda group: group[0].at_ms)
    return rows + [_row(group, finals) for group in _merge_subjects(groups, finals)]


def _flapping_row(member: str, changes: Sequence[Sequence[NodeEvent]]) -> TimelineRow:
    outages = [group for group in changes if group[0].kind in OUTAGE_KINDS]
    text = f"{member} was suspected {len(outages)} more times"
    if verdicts := sum(any(isinstance(item, MemberDown) for item in group) for group in outages):
        text += f", and marked down {pluralize(verdicts, 'time')}"
    reporters = format_names({item.node for group in outages for item in group})
    events = [event for group in changes for event in group]
    return TimelineRow.of_events(Sentence(text, f"reported by {reporters}"), events)


def _merge_subjects(
    groups: Iterable[list[NodeEvent]], finals: Collection[EventKey]
) -> list[list[NodeEvent]]:
    """Merge the groups that differ only in their subject, keeping each subject's rows in order."""
    folds: list[tuple[object, _Fold]] = []
    next_index: defaultdict[tuple[str, bool], int] = defaultdict(int)
    for group in groups:
        first, member = group[0], liveness_subject(group[0])
        claim: object = None
        if member:
            claim = liveness_state(group), outage_reason(group)
        elif isinstance(first, HintStored | HintDelivered):
            claim = type(first), event_key(group[-1]) in finals
        subject = first.subject
        new = _Fold(group, {subject: {event.node for event in group}})
        index = len(folds)
        for earlier in reversed(range(next_index[subject, bool(member)], index) if claim else ()):
            other_claim, fold = folds[earlier]
            if other_claim == claim and fold.stays_true_with(new):
                fold.events += group
                fold.reporters |= new.reporters
                index = earlier
                break
        else:
            folds.append((claim, new))
        next_index[subject, bool(member)] = index + 1
    return [fold.events for _, fold in folds]


def plain_row(group: Sequence[NodeEvent]) -> TimelineRow:
    """Return the row for one event, or for related events that need no special wording."""
    anchor = described_event(group) if liveness_subject(group[0]) else group[0]
    return TimelineRow.of_events(group_sentence(group), group)._replace(anchor=anchor)


def _row(group: Sequence[NodeEvent], finals: Collection[EventKey]) -> TimelineRow:
    nodes = format_names({event.node for event in group})
    # Neither a queue's length nor the number of records adds up with the counts of hints.
    if event_key(group[-1]) in finals:
        hints = pluralize(sum(event.count for event in of_type(HintEvent, group)), "hint")
        targets = format_names({event.subject for event in group})
        text = f"{targets} caught up on {hints} from {nodes}"
    elif isinstance(group[0], HintStored):
        action = describe_action(total_event(group), with_queue=False)
        text = f"{nodes} {action}"
    elif isinstance(group[0], CopiesBroughtHome):
        text = f"{nodes} handed off records to their primary replicas"
    else:
        return plain_row(group)
    return TimelineRow.of_events(Sentence(text), group)


def final_deliveries(events: Sequence[NodeEvent]) -> set[EventKey]:
    """Return the deliveries that left no node with hints for the target, unless some were lost."""
    holders: defaultdict[str, set[str]] = defaultdict(set)
    incomplete: set[str] = set()
    finals: defaultdict[str, list[NodeEvent]] = defaultdict(list)
    for event in events:
        target = event.subject
        if isinstance(event, HintDropped):
            incomplete.add(target)
        elif isinstance(event, HintStored | HintDelivered) and event.queued:
            holders[target].add(event.node)
            while finals[target] and event.at_ms - finals[target][-1].at_ms <= _HINT_REPORT_LAG_MS:
                finals[target].pop()
        elif isinstance(event, HintStored | HintDelivered):
            holders[target].discard(event.node)
            if isinstance(event, HintDelivered) and not holders[target]:
                if target not in incomplete:
                    finals[target].append(event)
                incomplete.discard(target)
    return {event_key(event) for found in finals.values() for event in found}
