"""Fan-out of a put to the other replicas.

A put is sent to each remote data center once, and a replica there relays it to the others. A retry
uses a different relay. Every replica responds directly to the coordinator, which stores a hint for
any that does not.

The message to a fallback names the unreachable primary that it replaces. For a primary without a
fallback, the coordinator stores the hint itself. If all replicas in a data center miss the put,
they share one hint.

While a range moves, both its old and new replicas receive the put. Only the replicas that serve
reads report the versions that they held before.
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
    """Send `message` to every other node in `plan`. HOT PATH."""
    fallbacks = slots.stand_ins
    if not (fallbacks or slots.relays or slots.in_read_row):
        here.outbox.send_to_all(slots.others, message)
        return
    relayed = {node for owners in slots.relays for node in owners}
    direct = [node for node in slots.others if node not in relayed]
    read_replicas = slots.read_row.by_node
    for node in direct:
        if node in fallbacks:
            hinted = msgspec.structs.replace(message, stands_for=fallbacks[node])
            here.outbox.send(node, hinted)
        elif node in read_replicas:
            here.outbox.send(node, message)
    # Replicas that cannot report their previous versions are sent the put last.
    others = [node for node in direct if node not in read_replicas]
    here.outbox.send_to_all(others, msgspec.structs.replace(message, report=False))
    for owners in slots.relays:
        relay = owners[attempt % len(owners)]
        onward = tuple(node for node in owners if node != relay)
        here.outbox.send(relay, RelayedPut(here.name, message, onward))


def keep_hints_for_away(
    here: CoordinatingNode, slots: Slots, partition: int, key: bytes, now: Instant
) -> None:
    """Store hints for the primary that this node replaces and for those without a fallback."""
    if here.name in slots.stand_ins:
        here.handoff.keep([slots.stand_ins[here.name]], partition, key, now, counted=True)
    keep_hints_here(here, slots.missing, partition, key, now)


def keep_hints_here(
    here: CoordinatingNode, primaries: tuple[str, ...], partition: int, key: bytes, now: Instant
) -> None:
    """Store expiring hints on this node for primaries that missed a write."""
    targets = here.handoff.targets.of_owners(primaries, partition)
    here.handoff.keep(targets, partition, key, now, counted=False)
