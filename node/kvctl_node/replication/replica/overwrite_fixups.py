"""Corrections that a coordinator makes to its local record after storing an overwrite.

An overwrite is stored before the other replicas report what they held. If their reports show that
it must supersede more versions, it gets a second dot (`reissue_version`). If they show that the
request had already been applied, the new version is retracted (`retract_version`). If too few
replicas respond, the client may retry on nodes that have not seen the request, so its idempotency
record is kept longer (`pin_idempotency_record`). Such a record can be evicted from the replicas
only after their logs match the coordinator's again (`merge_idempotency_log`).
"""

from msgspec import structs

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import (
    StoredObject,
    compute_digest,
    decode_object,
    encode_object,
    is_superseded,
    merge_objects,
    replace_version,
)
from kvctl_node.causality.expiry import count_versions
from kvctl_node.causality.idempotency import decode_idempotency_log, encode_idempotency_log
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.peer_messages import ObjectPut
from kvctl_node.replication.replica.local_replica import MintedVersion, Replica


def reissue_version(
    replica: Replica,
    partition: int,
    key: bytes,
    dot: Dot,
    known: StoredObject,
    seen: CausalContext,
    now: Instant,
) -> MintedVersion | None:
    """Give the write at `dot` a second dot that also supersedes `known`.

    `seen` is the causal context that the client would have received without the second dot. Return
    None if the write has been superseded in the meantime, either locally or in `known`, or if the
    record that created it was lost.
    """
    local = replica.read_for_update(partition, key)
    if local is None or replica.identity.actor_for(local.my_actor) != dot.actor:
        return None  # Only the record that created a dot knows its actor's next counter.
    stored, stamp_ms = decode_object(local.content), now.wall_ms
    if dot not in [sibling.dot for sibling in stored.siblings] or is_superseded(known, dot):
        return None
    replaced, write = replace_version(stored, dot, known, stamp_ms=stamp_ms)
    client_context = seen.union(known.context).with_dot(write.actor, write.counter, stamp_ms)
    return replica.store_minted(partition, key, local, replaced, write, stamp_ms, client_context)


def retract_version(
    replica: Replica,
    partition: int,
    key: bytes,
    dot: Dot,
    known: StoredObject,
    base: Record,
    *,
    applied: Dot,
    given: CausalContext,
    now_ms: int,
) -> MintedVersion | None:
    """Retract the version at `dot`, because `known` shows that its request was already applied.

    Return the earlier version, `applied`, merged with everything that followed it, ready to be
    replicated. `given` is the request's causal context. Return None if the new version is no longer
    live here, or if it superseded a version in `base` that `known` has not also superseded.
    """
    local = replica.read_for_update(partition, key)
    if local is None:
        return None
    stored = decode_object(local.content)
    others = tuple(sibling for sibling in stored.siblings if sibling.dot != dot)
    alive = {sibling.dot for sibling in known.siblings}
    superseded = decode_object(base.content).siblings if base.content else ()
    if len(others) == len(stored.siblings) or any(
        sibling.dot in alive or not known.context.covers(*sibling.dot) for sibling in superseded
    ):
        return None
    remaining = merge_objects(
        StoredObject(stored.context, others, stored.overtaken),
        known,
        decode_idempotency_log(local.recent).applied,
    )
    content = encode_object(remaining)
    record = structs.replace(local, content=content, digest=compute_digest(content))
    replica.store(partition, key, local, record, remaining)
    client_context = given.with_dot(applied.actor, applied.counter, 0)
    return MintedVersion(record, applied, count_versions(remaining, now_ms), client_context)


def pin_idempotency_record(
    replica: Replica, partition: int, key: bytes, request: tuple[int, int]
) -> None:
    """Keep a request's idempotency record, if any, until all replicas have it.

    `request` is (client, sequence). The client may retry it on other replicas.
    """
    local = replica.read_or_none(partition, key)
    if local is None or not replica.storage.accepts_writes():
        return
    before = decode_idempotency_log(local.recent)
    after = before.pin(*request, entries_max=replica.limits.recent_requests_max)
    if after != before:
        replica.storage.put(
            partition, key, structs.replace(local, recent=encode_idempotency_log(after))
        )


def merge_idempotency_log(
    replica: Replica, partition: int, key: bytes, content: bytes, recent: bytes
) -> None:
    """Merge the idempotency log of a replica's record, if the local record has seen its versions.

    Otherwise the log would name dots that are unknown here, which pass for superseded ones.
    """
    local = replica.read_or_none(partition, key)
    if local is None or not replica.storage.accepts_writes():
        return
    if decode_object(local.content).context.includes(decode_object(content).context):
        replica.merge_into(local, partition, ObjectPut(key, local.content, recent))
        replica.stability.mark_unstable(key)
