"""Replication of the trimmed idempotency logs of records that a put has proved stable.

`kvctl_node.replication.replica.trim_policy` decides when a log is trimmed. The coordinator then
replicates the same versions with the shorter log. A replica adopts that log only if it still has
the one that was proved stable, and otherwise keeps the union. The message is not awaited: a replica
that misses it reports its longer log to a later put.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from kvctl_node.causality.idempotency import fingerprint_log
from kvctl_node.coordinator.base import CoordinatingNode, RequestCoordinator
from kvctl_node.coordinator.fanout import fan_out
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.ports import Record
from kvctl_node.protocol.peer_messages import ObjectPut, ReplicaPuts
from kvctl_node.replication.replica.local_replica import MintedVersion

StablePut = tuple[int, bytes, MintedVersion]
"""The partition, the key and the version of a put that all primaries confirmed without a report."""


def on_stable(
    coordinator: RequestCoordinator,
    plan: ReplicaPlan,
    stable: Iterable[StablePut],
    *,
    is_overwrite: bool,
) -> None:
    """Use the proofs that `coordinator` has completed in this turn. HOT PATH."""
    here, now_ms = coordinator.here, coordinator.began.wall_ms
    on_proof = here.replica.trim_policy.on_proof
    puts = []
    for partition, key, minted in stable:
        trimmed = on_proof(key, minted.record, minted.proof_plan, now_ms, is_overwrite=is_overwrite)
        if trimmed and (put := _trim_locally(here, partition, key, minted.record, trimmed)):
            puts.append(put)
    if puts:
        fan_out(here, plan, ReplicaPuts(here.outbox.next_id(), puts, coordinator.deadline_ms))


def _trim_locally(
    here: CoordinatingNode, partition: int, key: bytes, stable: Record, trimmed: bytes
) -> ObjectPut | None:
    """Store the trimmed log, and return the put that does the same on the other replicas.

    Return None if the record has changed since it was `stable`, or cannot be written.
    """
    if not here.storage.accepts_writes():
        return None
    local, is_authoritative = here.replica.read_for_quorum(partition, key)
    if local != stable or not is_authoritative:
        return None
    here.storage.put(partition, key, replace(stable, recent=trimmed))
    return ObjectPut(key, stable.content, trimmed, stable.digest, fingerprint_log(stable.recent))
