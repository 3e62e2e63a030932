"""Sending a put to the other replicas.

To each other data center it is sent once, and one owner there passes it on. All of them answer to
this node, which leaves a hint for whoever does not. A retry is relayed by another owner.

Where some owner is away, its stand-in is told whom it stands in for. For an owner without one a
hint is kept here. If all owners in a data center miss the put, they share one hint.

While a partition moves, both of its rows get the put. Only those who answer reads say what they had
held.
"""

from __future__ import annotations

import msgspec

from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.replica_plan import Slots
from kvctl_node.ports import Instant
from kvctl_node.protocol.peer_messages import RelayedPut, ReplicaPut, ReplicaPuts


def spread(
    here: CoordinatingNode, slots: Slots, message: ReplicaPut | ReplicaPuts, attempt: int = 0
) -> None:
    """Send the message to everybody in `slots`. HOT PATH."""
    stand_ins = slots.stand_ins
    if not (stand_ins or slots.relays or slots.in_read_row):
        here.outbox.send_to_all(slots.others, message)
        return
    relayed = {node for owners in slots.relays for node in owners}
    direct = [node for node in slots.others if node not in relayed]
    reads = slots.read_row.by_node
    for node in direct:
        if node in stand_ins:
            told = msgspec.structs.replace(message, stands_for=stand_ins[node])
            here.outbox.send(node, told)
        elif node in reads:
            here.outbox.send(node, message)
    # Those who cannot say what the key held come after those who can.
    others = [node for node in direct if node not in reads]
    here.outbox.send_to_all(others, msgspec.structs.replace(message, report=False))
    for owners in slots.relays:
        relay = owners[attempt % len(owners)]
        onward = tuple(node for node in owners if node != relay)
        here.outbox.send(relay, RelayedPut(here.name, message, onward))


def keep_hints_for_away(
    here: CoordinatingNode, slots: Slots, partition: int, key: bytes, now: Instant
) -> None:
    """Keep the copy here for the primary that this node stands in for, and for those without a
    stand-in."""
    if here.name in slots.stand_ins:
        here.handoff.keep([slots.stand_ins[here.name]], partition, key, now, counted=True)
    keep_hints_here(here, slots.missing, partition, key, now)


def keep_hints_here(
    here: CoordinatingNode, primaries: tuple[str, ...], partition: int, key: bytes, now: Instant
) -> None:
    """Keep the copy here for primaries that miss it, where nobody stands in."""
    targets = here.handoff.targets.of_owners(primaries, partition)
    here.handoff.keep(targets, partition, key, now, counted=False)
