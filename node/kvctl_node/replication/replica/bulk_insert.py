"""The batched fast path for keys that this node has no record of.

A bulk load writes new keys, which have nothing to merge, supersede or report. Each remaining step
is applied to the entire batch before the next, so most of the work runs in C:

    keys ──▶ partitions ──▶ all new? ──▶ contents ──▶ digests ──▶ records
                                               └──▶ storage, Merkle leaves

The result is the same as calling `Replica.mint` or `Replica.apply` for each key.
"""

from collections.abc import Collection, Sequence

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, Dot
from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    compute_digest,
    decode_objects,
    encode_object,
    make_tail,
)
from kvctl_node.causality.idempotency import (
    IdempotencyLog,
    IdempotencyRecord,
    encode_idempotency_log,
    validate_idempotency_logs,
)
from kvctl_node.ports import Record
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.protocol.repair_messages import RepairRecord
from kvctl_node.replication.replica.local_replica import MintedVersion, Replica
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import PlacedKeys


def find_maybe_existing(replica: Replica, placed: PlacedKeys) -> Collection[int]:
    """Return the indices of the keys that may already exist on this node.

    If the batch contains the same key twice, return all indices.
    """
    keys = placed.keys
    return range(len(keys)) if len(set(keys)) < len(keys) else replica.storage.may_hold(placed)


def mint_new(
    replica: Replica, placed: PlacedKeys, requests: Sequence[ClientPut], stamp_ms: int
) -> list[MintedVersion]:
    """Store each put as the first version of a new key, minted by this node's actor."""
    actor = replica.identity.actor
    dot = Dot(actor, 1)
    context = EMPTY_CONTEXT.with_dot(*dot, stamp_ms)
    objects = [
        StoredObject(
            context,
            (
                Sibling(actor, 1, put.value, put.client, put.sequence)
                if put.expires_ms is None
                else _first_expiring_version(actor, put),
            ),
        )
        for put in requests
    ]
    contents = list(map(encode_object, objects))
    digests = map(compute_digest, contents)
    recents = [
        encode_idempotency_log(
            IdempotencyLog(
                0, (IdempotencyRecord(stamp_ms, put.client, put.sequence, actor, 1, 0, 0),)
            )
        )
        for put in requests
    ]
    records = [
        Record(content, digest, recent, actor)
        for content, digest, recent in zip(contents, digests, recents, strict=True)
    ]
    replica.store_new(placed, records, objects)
    return [MintedVersion(record, dot, 1, context) for record in records]


def _first_expiring_version(actor: str, put: ClientPut) -> Sibling:
    tail = make_tail(0, put.expires_ms)
    return Sibling(actor, 1, put.value, put.client, put.sequence, tail=tail)


def apply_new(
    replica: Replica, placed: PlacedKeys, contents: Sequence[bytes], recents: Sequence[bytes]
) -> None:
    """Store records that another replica sent for new keys.

    Raise `ProtocolError` without storing anything if a record is malformed.
    """
    objects = decode_objects(contents)
    validate_idempotency_logs(recents)
    records = list(map(Record, contents, map(compute_digest, contents), recents))
    replica.store_new(placed, records, objects)


def merge_records(
    replica: Replica, ring: PartitionMap, copies: Sequence[RepairRecord]
) -> set[bytes]:
    """Merge another replica's records, batching the new keys. Return the keys that changed."""
    if not copies:
        return set()
    placed = ring.placed([key for key, _, _ in copies])
    existing = find_maybe_existing(replica, placed)
    new = [index for index in range(len(copies)) if index not in existing]
    if new:
        _, contents, recents = zip(*[copies[index] for index in new], strict=True)
        apply_new(replica, placed.at(new), contents, recents)
    changed = {copies[index][0] for index in new}
    for index in existing:
        partition, (key, content, recent) = placed.partitions[index], copies[index]
        before = replica.read_or_none(partition, key)
        after = replica.apply(partition, key, content, recent)
        if before is None or after.digest != before.digest:
            changed.add(key)
    return changed
