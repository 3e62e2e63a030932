"""What a coordinator corrects in its own copy after it has stored a put there.

An overwrite is stored before the other replicas have said what they held. Their reports may show
that it must supersede more: then it gets a second dot (`replace`). Or they show that the request
had been applied before: then the new version is taken back (`retract`). If too few answer, the
client may send the request again to others, who do not know it: so it is remembered for longer
(`remember_unanswered`).
"""

from __future__ import annotations

from msgspec import structs

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.dvvset import (
    StoredObject,
    decode_object,
    digest_of,
    encode_object,
    has_ended,
    merge_objects,
    replace_version,
)
from kvctl_node.causality.idempotency import decode_recent, encode_recent
from kvctl_node.ports import Instant, Record
from kvctl_node.replication.replica.local_replica import Minted, Replica


def replace(
    replica: Replica,
    partition: int,
    key: bytes,
    dot: Dot,
    known: StoredObject,
    seen: CausalContext,
    now: Instant,
) -> Minted | None:
    """Give a write of this copy, known as `dot`, a second dot that supersedes `known` as well.

    `seen`: what the client may be told it has seen so far. None if the write was superseded
    meanwhile, here or in `known`.
    """
    local = replica.read_or_lose(partition, key)
    if local is None:
        return None
    stored, stamp_ms = decode_object(local.content), now.wall_ms
    if dot not in [one.dot for one in stored.siblings] or has_ended(known, dot):
        return None
    replaced, write = replace_version(stored, dot, known, stamp_ms=stamp_ms)
    answer = seen.union(known.context).with_dot(write.actor, write.counter, stamp_ms)
    return replica.store_minted(partition, key, local, replaced, write, stamp_ms, answer)


def retract(
    replica: Replica,
    partition: int,
    key: bytes,
    dot: Dot,
    known: StoredObject,
    base: Record,
    *,
    applied: Dot,
    given: CausalContext,
) -> Minted | None:
    """Take back a version minted for a request that had been applied already, as `known` shows.

    Returns the earlier version, `applied`, with all that came of it, to be replicated. `given`: the
    context that came with the request. None if the new version is not alive here any more, or if it
    superseded something of the copy `base` that is not known to have ended otherwise.
    """
    local = replica.read_or_lose(partition, key)
    if local is None:
        return None
    stored = decode_object(local.content)
    others = tuple(one for one in stored.siblings if one.dot != dot)
    alive = {one.dot for one in known.siblings}
    superseded = decode_object(base.content).siblings if base.content else ()
    if len(others) == len(stored.siblings) or any(
        one.dot in alive or not known.context.covers(*one.dot) for one in superseded
    ):
        return None
    left = merge_objects(
        StoredObject(stored.context, others, stored.overtaken),
        known,
        decode_recent(local.recent).applied,
    )
    content = encode_object(left)
    record = structs.replace(local, content=content, digest=digest_of(content))
    replica.store(partition, key, local, record, left)
    answer = given.with_dot(applied.actor, applied.counter, 0)
    return Minted(record, applied, left.versions_left, answer)


def remember_unanswered(
    replica: Replica, partition: int, key: bytes, request: tuple[int, int]
) -> None:
    """Remember until all replicas share it that this request, (client, sequence), was applied here,
    if it was: its client was not told so."""
    local = replica.readable(partition, key)
    if local is None or not replica.storage.accepts_writes():
        return
    before = decode_recent(local.recent)
    after = before.doubting(*request, entries_max=replica.limits.recent_requests_max)
    if after != before:
        replica.storage.put(partition, key, structs.replace(local, recent=encode_recent(after)))
