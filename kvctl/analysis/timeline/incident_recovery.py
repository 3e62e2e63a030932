"""What the nodes repaired during an incident, and the hints and siblings that it has left."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import sum_if_known
from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.hint_queues import HintQueues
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
    HintRedirected,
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


class _Conflict(NamedTuple):
    """A key that got siblings."""

    first: SiblingCreated
    holders: set[str]
    """The nodes whose present disks have the siblings."""


class Leftovers:
    """The siblings and the hint queues that exist now, each with the event that began it."""

    def __init__(self, events: Sequence[NodeEvent]) -> None:
        self._backlogs = HintQueues(events).backlogs.values()
        self._siblings: dict[str, _Conflict] = {}
        for event in events:
            match event:
                case SiblingCreated():
                    conflict = self._siblings.setdefault(event.key, _Conflict(event, set()))
                    conflict.holders.add(event.node)
                case SiblingsSettled():
                    self._siblings.pop(event.key, None)
                case OperatorWiped() | OperatorRemoved():
                    self._on_disk_gone(event.member)

    def _on_disk_gone(self, node: str) -> None:
        for key, (_, holders) in list(self._siblings.items()):
            holders.discard(node)
            if not holders:
                del self._siblings[key]

    def of(self, incident: Incident) -> tuple[int, int]:
        """Return the keys with siblings and the pending hints that began during the incident."""
        own = set(map(id, incident.events))
        siblings = sum(id(first) in own for first, _ in self._siblings.values())
        return siblings, sum(length for first, length in self._backlogs if id(first) in own)


def hints_delivered(incident: Incident) -> int:
    """Return the hints that reached their targets, except those that replaced redirected ones."""
    counts = Counter[tuple[str, str]]()
    for delivery in of_type(HintDelivered, incident.events):
        counts[delivery.node, delivery.target] += delivery.count
    for redirection in of_type(HintRedirected, incident.events):
        for target, count in redirection.replacements.items():
            counts[redirection.node, target] -= count
    return (+counts).total()


def describe_repairs(incident: Incident) -> Iterator[str]:
    """Yield a clause for each kind of repair. The caller must escape the result."""
    if delivered := hints_delivered(incident):
        yield f"{pluralize(delivered, 'hint')} delivered"
    if redirected := sum(event.count for event in of_type(HintRedirected, incident.events)):
        yield f"{pluralize(redirected, 'hint')} redirected to other replicas"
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
    if repairs := of_type(KeysRepaired, incident.events):
        yield f"{_count_repaired(repairs)} repaired"


def _count_repaired(repairs: Sequence[KeysRepaired]) -> str:
    """Return a phrase such as `10 keys and 90 tombstones`, unless the log does not tell which."""
    records = sum(event.count for event in repairs)
    tombstones = sum_if_known([event.tombstones for event in repairs])
    if tombstones is None:
        return pluralize(records, "record")
    counts = {"key": records - tombstones, "tombstone": tombstones}
    return " and ".join(pluralize(count, noun) for noun, count in counts.items() if count)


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
