"""The choice of events to keep when there are too many.

Under load, an outage produces several events per second, so dropping the oldest ones would soon
drop its cause. Instead, the topic with the most events gives up its oldest. Reports of failed
requests are merged before any is dropped, which keeps the totals of a long outage exact.
"""

from collections import Counter
from collections.abc import Sequence

from kvctl.analysis.event_format import OUTAGE_KINDS, RECOVERY_KINDS
from kvctl.analysis.timeline.failure_periods import FAILURE_KIND, merge_reports
from kvctl.analysis.timeline.interventions import INTERVENTION_KINDS
from kvctl_node.protocol.events import (
    HintEvent,
    NodeEvent,
    PeerLate,
    PeerPrompt,
    SiblingCreated,
    SiblingsSettled,
    types_by_kind,
)

_TOPICS = {
    **dict.fromkeys(OUTAGE_KINDS | RECOVERY_KINDS, "liveness"),
    **dict.fromkeys(types_by_kind((PeerLate, PeerPrompt)), "paces"),
    **dict.fromkeys(INTERVENTION_KINDS, "interventions"),
    **dict.fromkeys(types_by_kind(HintEvent.__subclasses__()), "hints"),
    **dict.fromkeys(types_by_kind((SiblingCreated, SiblingsSettled)), "siblings"),
}
"""The kinds that share a topic, so that no event outlasts the one that reverses it."""


def trim_events(events: Sequence[NodeEvent], limit: int) -> Sequence[NodeEvent]:
    """Return at most `limit` of the events, in their original order."""
    if len(events) <= limit:
        return events
    excess = _excess_by_topic(events, limit)
    merged = _merge_oldest_reports(events, excess[FAILURE_KIND])
    excess[FAILURE_KIND] -= len(events) - len(merged)
    kept = []
    for event in merged:
        if excess[topic := _topic(event)]:
            excess[topic] -= 1
        else:
            kept.append(event)
    return kept


def _topic(event: NodeEvent) -> str:
    return _TOPICS.get(event.kind, event.kind)


def _excess_by_topic(events: Sequence[NodeEvent], limit: int) -> Counter[str]:
    """Return how far each topic exceeds its max-min fair share of `limit`."""
    remaining = Counter(map(_topic, events)).most_common()
    excess = Counter[str]()
    while remaining:
        share = limit // len(remaining)
        topic, count = remaining.pop()
        excess[topic] = max(0, count - share)
        limit -= min(count, share)
    return excess


def _merge_oldest_reports(events: Sequence[NodeEvent], count: int) -> list[NodeEvent]:
    """Merge up to `count` reports of failed requests into their node's previous report."""
    result: list[NodeEvent] = []
    previous: dict[str, int] = {}
    for event in events:
        if count and event.kind == FAILURE_KIND:
            index = previous.get(event.node)
            if index is not None and (merged := merge_reports(result[index], event)):
                result[index] = merged
                count -= 1
                continue
            previous[event.node] = len(result)
        result.append(event)
    return result
