"""Fan-out of a put to the other replicas.

A put is sent to each remote data center once, and a replica there relays it to the others. A retry
is sent to every replica directly, because any relay may be what failed the earlier attempt. Every
replica responds directly to the coordinator, which stores a hint for any that does not.

The message to a fallback names the unreachable primary that it replaces. For a primary without a
fallback, the coordinator stores the hint itself. If all replicas in a data center miss the put,
they share one hint.

While a range moves, both its old and new replicas receive the put. Only the replicas that serve
reads report the versions that they held before.
"""

import msgspec

from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.ports import Instant
from kvctl_node.protocol.peer_messages import RelayedPut, ReplicaPut, ReplicaPuts


def fan_out(
    here: CoordinatingNode,
    plan: ReplicaPlan,
    message: ReplicaPut | ReplicaPuts,
    is_retry: bool = False,
) -> None:
    """Send `message` to every other node in `plan`. HOT PATH."""
    fallbacks, relays = plan.fallbacks, () if is_retry else plan.relays
    if not (fallbacks or relays or plan.read_subplan):
        here.outbox.send_to_all(plan.others, message)
        return
    relayed = {node for owners in relays for node in owners}
    direct = [node for node in plan.others if node not in relayed]
    read_replicas = plan.read_plan.by_node
    for node in direct:
        if node in fallbacks:
            hinted = msgspec.structs.replace(message, stands_for=fallbacks[node])
            here.outbox.send(node, hinted)
        elif node in read_replicas:
            here.outbox.send(node, message)
    # Replicas that cannot report their previous versions are sent the put last.
    others = [node for node in direct if node not in read_replicas]
    here.outbox.send_to_all(others, msgspec.structs.replace(message, report=False))
    for relay, *onward in relays:
        here.outbox.send(relay, RelayedPut(here.name, message, tuple(onward)))


def store_hints_for_unreachable(
    here: CoordinatingNode, plan: ReplicaPlan, partition: int, key: bytes, now: Instant
) -> None:
    """Store the hints that this node must hold for unreachable primaries.

    These are the primary for which this node is the fallback, and any primary that has no fallback.
    """
    if here.name in plan.fallbacks:
        here.handoff.store_hints([plan.fallbacks[here.name]], partition, key, now, counted=True)
    store_local_hints(here, plan.missing, partition, key, now)


def store_local_hints(
    here: CoordinatingNode, primaries: tuple[str, ...], partition: int, key: bytes, now: Instant
) -> None:
    """Store expiring hints on this node for primaries that missed a write."""
    targets = here.handoff.targets.for_missed_write(primaries, partition)
    here.handoff.store_hints(targets, partition, key, now, counted=False)
