"""Overwriting many copies at once.

Usually an overwrite was built on exactly the copy that a replica holds, so there is nothing to
merge and nothing to report. Such overwrites are stored together for all keys of a frame, as in
`new_copies`. All other keys are handled one by one. The result is the same as with `Replica.mint`
and `Replica.apply`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import Final

from kvctl_node.causality.recent_requests import check_all_recent, fingerprint_of, mentions
from kvctl_node.causality.siblings import StoredObject, decode_object, decode_objects, digest_of
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ownership.ring.key_hash import PlacedKeys
from kvctl_node.ports import Record
from kvctl_node.protocol.client_messages import ClientPut
from kvctl_node.protocol.peer_messages import ObjectPut
from kvctl_node.replication.replica.copies import Copy, Minted, Replica

TOGETHER_MIN: Final = 16
"""Fewer copies are renewed sooner one by one. Clients with few requests under way send so few, and
the nodes of large clusters to each other."""


def mint_renewed(
    replica: Replica, placed: PlacedKeys, requests: Sequence[ClientPut], stamp_ms: int
) -> tuple[list[int], list[Minted], list[StoredObject]]:
    """Coordinate overwriting puts of keys that are here and prove what they say.

    Returns the indices of those that were stored, what was minted for each, and the copy on which
    it was built. The others are a retry, or a copy that is damaged or missing.
    """
    done: list[int] = []
    minted: list[Minted] = []
    copies: list[Record] = []
    before: list[StoredObject] = []
    if _can_renew_together(replica, placed.keys):
        for at, (partition, put) in enumerate(zip(placed.partitions, requests, strict=True)):
            key, request = put.key, (put.client, put.sequence)
            record = replica.readable(partition, key)
            if record is None or mentions(record.recent, *request):
                continue
            copy = Copy(record, decode_object(record.content))
            done.append(at)
            copies.append(record)
            before.append(copy.stored)
            minted.append(
                replica.mint(
                    partition,
                    key,
                    put.value,
                    seen=None,
                    request=request,
                    stamp_ms=stamp_ms,
                    copy=copy,
                    store=False,
                )
            )
    if done:
        records = [one.record for one in minted]
        replica.store_all(placed.at(done), copies, records, [1] * len(done))
    return done, minted, before


def apply_renewed(
    replica: Replica, placed: PlacedKeys, puts: Sequence[ObjectPut]
) -> Collection[int]:
    """Store what was built on the copies here; returns the indices of the other puts.

    Raises `ProtocolError` on bytes that are no object; nothing is stored then.
    """
    keys = placed.keys
    if not _can_renew_together(replica, keys):
        return range(len(keys))
    read = replica.storage.get
    others: list[int] = []
    copies: list[Record] = []
    for at, (partition, (key, _, _, base, base_recent)) in enumerate(
        zip(placed.partitions, puts, strict=True)
    ):
        try:
            copy = read(partition, key)
        except CorruptRecordError:
            copy = None
        if (
            copy is None
            or copy.digest != base
            or not base_recent
            or fingerprint_of(copy.recent) != base_recent
        ):
            others.append(at)
        else:
            copies.append(copy)
    if others:
        renewed = sorted({*range(len(keys))}.difference(others))
        puts, placed = [puts[at] for at in renewed], placed.at(renewed)
    if puts:
        _, contents, recents, _, _ = zip(*puts, strict=True)
        objects = decode_objects(contents)
        check_all_recent(recents)
        replica.note_full_clocks(objects)
        siblings = [len(stored.siblings) for stored in objects]
        actors = [copy.my_actor for copy in copies]
        hints = [copy.hints for copy in copies]
        records = list(map(Record, contents, map(digest_of, contents), recents, actors, hints))
        replica.store_all(placed, copies, records, siblings)
    return others


def _can_renew_together(replica: Replica, keys: Sequence[bytes]) -> bool:
    return replica.all_authoritative and TOGETHER_MIN <= len(keys) == len(set(keys))
