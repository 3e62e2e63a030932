"""What the nodes repaired during an incident, and the hints and siblings that it has left."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.transfers import Transfer, find_transfers
from kvctl.engine.operator_events import OperatorRemoved, OperatorWiped
from kvctl.text.node_names import format_names
from kvctl.text.plural import pluralize
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.protocol.events import (
    GainStarted,
    HintDelivered,
    HintDropped,
    HintEvent,
    HintStored,
    KeysRepaired,
    NodeEvent,
    RebuildStarted,
    SiblingCreated,
    SiblingsSettled,
)

_TRANSFER_VERBS = (
    (RebuildStarted, "rebuilt", "rebuilding"),
    (GainStarted, "streamed", "streaming"),
)


class Leftovers:
    """The siblings and the hint queues that exist now, each with the event that began it."""

    def __init__(self, events: Iterable[NodeEvent]) -> None:
        self._siblings: dict[str, NodeEvent] = {}
        self._queues: dict[tuple[str, str], tuple[NodeEvent, int]] = {}
        """The first event and the length of each queue, by holder and target."""
        for event in events:
            match event:
                case SiblingCreated():
                    self._siblings.setdefault(event.key, event)
                case SiblingsSettled():
                    self._siblings.pop(event.key, None)
                case HintEvent():
                    self._on_hints(event)
                case OperatorWiped() | OperatorRemoved():
                    self._forget_queues(event)

    def _on_hints(self, event: HintEvent) -> None:
        first, length = self._queues.pop((event.node, event.target), (event, 0))
        if isinstance(event, HintStored | HintDelivered):
            length = event.queued
        else:
            length -= event.count
        if length > 0:
            self._queues[event.node, event.target] = first, length

    def _forget_queues(self, event: OperatorWiped | OperatorRemoved) -> None:
        is_gone = isinstance(event, OperatorRemoved)
        for holder, target in list(self._queues):
            if holder == event.member or (is_gone and target == event.member):
                del self._queues[holder, target]

    def of(self, incident: Incident) -> tuple[int, int]:
        """Return the keys with siblings and the pending hints that began during the incident."""
        own = set(map(id, incident.events))
        siblings = sum(id(first) in own for first in self._siblings.values())
        return siblings, sum(length for first, length in self._queues.values() if id(first) in own)


def hints_delivered(incident: Incident) -> int:
    return sum(event.count for event in of_type(HintDelivered, incident.events))


def describe_repairs(incident: Incident) -> Iterator[str]:
    """Yield a clause for each kind of repair. The caller must escape the result."""
    if delivered := hints_delivered(incident):
        yield f"{pluralize(delivered, 'hint')} delivered"
    if dropped := sum(event.count for event in of_type(HintDropped, incident.events)):
        yield f"{pluralize(dropped, 'hint')} dropped"
    transfers = _without_first_rebuilds(find_transfers(incident.events))
    for kind, past, present in _TRANSFER_VERBS:
        own = [transfer for transfer in transfers if isinstance(transfer.start, kind)]
        if finished := [transfer.start for transfer in own if transfer.is_finished]:
            ranges = pluralize(sum(start.partitions for start in finished), "range")
            yield f"{format_names({start.node for start in finished})} {past} {ranges}"
        if unfinished := {item.start.node for item in own if item.end is None}:
            yield f"{format_names(unfinished)} still {present}"
    if repaired := sum(event.count for event in of_type(KeysRepaired, incident.events)):
        yield f"{pluralize(repaired, 'key')} repaired"


def _without_first_rebuilds(transfers: list[Transfer]) -> list[Transfer]:
    """Omit the rebuild of a joining node's new disk, whose ranges count as streamed."""
    joining = {item.start.node for item in transfers if isinstance(item.start, GainStarted)}
    return [
        item
        for item in transfers
        if not (
            isinstance(item.start, RebuildStarted)
            and item.start.reason == RebuildReason.NEW_DISK
            and item.start.node in joining
        )
    ]
