"""Copies of keys that this node holds nothing of, many at once.

Loading a store writes new keys. For a new key there is nothing to merge with, to supersede or to
report. The remaining steps are done for all keys at once, one step after the other, so that most of
the work runs in C:

    keys ──▶ partitions ──▶ none of them held? ──▶ contents ──▶ digests ──▶ records
                                                        └──▶ storage, Merkle leaves

The outcome is that of `Replica.mint` and `Replica.apply`, one by one.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, Dot
from kvctl_node.causality.dvvset import (
    Sibling,
    StoredObject,
    decode_objects,
    digest_of,
    encode_object,
)
from kvctl_node.causality.idempotency import RecentRequests, check_all_recent, encode_recent
from kvctl_node.ports import Record
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.protocol.repair_messages import SentCopy
from kvctl_node.replication.replica.local_replica import Minted, Replica
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.ring.partitioner import PlacedKeys


def may_be_held(replica: Replica, placed: PlacedKeys) -> Collection[int]:
    """Which of these keys, by index, are perhaps not new here; or are named twice."""
    keys = placed.keys
    return range(len(keys)) if len(set(keys)) < len(keys) else replica.storage.may_hold(placed)


def mint_new(
    replica: Replica, placed: PlacedKeys, requests: Sequence[ClientPut], stamp_ms: int
) -> list[Minted]:
    """Coordinate puts of new keys: each is the first write of its key, by this node's actor."""
    actor = replica.identity.actor
    dot = Dot(actor, 1)
    context = EMPTY_CONTEXT.with_dot(*dot, stamp_ms)
    objects = [
        StoredObject(context, (Sibling(actor, 1, put.value, put.client, put.sequence),))
        for put in requests
    ]
    contents = list(map(encode_object, objects))
    digests = map(digest_of, contents)
    recents = [
        encode_recent(RecentRequests(0, ((stamp_ms, put.client, put.sequence, actor, 1, 0, 0),)))
        for put in requests
    ]
    records = [
        Record(content, digest, recent, actor)
        for content, digest, recent in zip(contents, digests, recents, strict=True)
    ]
    replica.store_new(placed, records, objects)
    return [Minted(record, dot, 1, context) for record in records]


def apply_new(
    replica: Replica, placed: PlacedKeys, contents: Sequence[bytes], recents: Sequence[bytes]
) -> None:
    """Store what another replica sends of new keys.

    Raises `ProtocolError` on bytes that are no object; nothing is stored then.
    """
    objects = decode_objects(contents)
    check_all_recent(recents)
    records = list(map(Record, contents, map(digest_of, contents), recents))
    replica.store_new(placed, records, objects)


def merge_copies(replica: Replica, ring: PartitionMap, copies: Sequence[SentCopy]) -> set[bytes]:
    """Merge another replica's copies, those of new keys together.

    Returns the keys whose copies here are other ones now.
    """
    if not copies:
        return set()
    placed = ring.placed([key for key, _, _ in copies])
    held = may_be_held(replica, placed)
    new = [at for at in range(len(copies)) if at not in held]
    if new:
        _, contents, recents = zip(*[copies[at] for at in new], strict=True)
        apply_new(replica, placed.at(new), contents, recents)
    changed = {copies[at][0] for at in new}
    for at in held:
        partition, (key, content, recent) = placed.partitions[at], copies[at]
        before = replica.readable(partition, key)
        after = replica.apply(partition, key, content, recent)
        if before is None or after.digest != before.digest:
            changed.add(key)
    return changed
