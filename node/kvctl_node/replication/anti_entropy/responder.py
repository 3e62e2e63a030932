"""The answering side of anti-entropy.

It keeps no state: every question contains all that is needed to answer it. A lost question is asked
again, which is safe because a repair is a merge, and merging twice changes nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any

import msgspec

from kvctl_node.errors import CorruptRecordError, ProtocolError
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.repair_messages import (
    MerkleKeys,
    MerkleKeysReply,
    MerkleQuery,
    MerkleReply,
    MerkleState,
    RepairKeys,
    RepairKeysReply,
    SentCopy,
)
from kvctl_node.replication.anti_entropy.key_listing import list_keys
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel, PairTree
from kvctl_node.replication.anti_entropy.repair_batch import Parcel
from kvctl_node.replication.replica.bulk_insert import merge_copies
from kvctl_node.replication.replica.local_replica import NO_COPY, Replica
from kvctl_node.replication.replica.merkle_tree import HASH_BYTES
from kvctl_node.replication.replica.reap_watermark import reaped_through_ms
from kvctl_node.topology.active import RingInForce

SMALL_COPY_BYTES = 2048
"""Copies up to this size are sent along with their digests: there are few in one answer."""


class AntiEntropyAnswers(msgspec.Struct, frozen=True):
    """Answers the questions of other nodes' comparisons."""

    ring: RingInForce
    replica: Replica
    outbox: Outbox
    pair_with: Callable[[str], PairTree]
    """The tree shared with a peer."""

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            MerkleQuery: self.on_merkle_query,
            MerkleKeys: self.on_merkle_keys,
            RepairKeys: self.on_repair_keys,
        }

    def on_merkle_query(self, sender: str, message: MerkleQuery, now: Instant) -> None:
        """Say which hashes differ from the asker's. Raises `ProtocolError`."""
        pair = self.pair_with(sender)
        if not pair.ready:
            self.outbox.send(sender, MerkleReply(message.id, MerkleState.BUILDING))
            return
        try:
            level = MerkleLevel(message.level)
        except ValueError as error:
            raise ProtocolError(f"invalid Merkle tree level {message.level}") from error
        if message.closing:
            unproven = tuple(sorted(self._unproven_of(pair)))
            reaped_ms = reaped_through_ms(self.replica.storage)
            reply = MerkleReply(message.id, MerkleState.READY, (), unproven, reaped_ms)
            self.outbox.send(sender, reply)
            return
        if len(message.hashes) != HASH_BYTES * len(pair.children(level, message.parents)):
            raise ProtocolError("the number of hashes does not match the shared Merkle tree")
        differing = pair.differing(level, message.parents, message.hashes)
        if level is MerkleLevel.PARTITION:
            # What this node cannot read it repairs as the asker, key by key.
            differing = [one for one in differing if one not in pair.damaged]
        self.outbox.send(sender, MerkleReply(message.id, MerkleState.READY, tuple(differing)))

    def _unproven_of(self, pair: PairTree) -> set[int]:
        """Shared partitions of which this node may lack something, or cannot read something."""
        return {*pair.damaged, *self.replica.partitions_in_doubt().intersection(pair.partitions)}

    def on_merkle_keys(self, sender: str, message: MerkleKeys, now: Instant) -> None:
        """Say which keys differ: those listed, and those of the page the asker does not have."""
        if message.sparse:  # kvctl 0.2.0 asks for many partitions at once, or else one by one
            reply = MerkleKeysReply(message.id, (), None, message.sparse)
            self.outbox.send(sender, reply)
            return
        theirs, end = dict(message.entries), None
        if message.partition < 0:
            ours = self._copies_of(theirs)
        elif message.partition in self.pair_with(sender).partitions:
            ours, end = self._page(message)
        else:
            raise ProtocolError("cannot compare a token range that the two nodes do not share")
        differing: list[tuple[bytes, bytes]] = []
        copies: list[SentCopy] = []
        for key in {**theirs, **ours}:
            record = ours.get(key, NO_COPY)
            if record.digest == theirs.get(key, b"") or (end is not None and key >= end):
                continue
            differing.append((key, record.digest))
            if (
                message.with_copies
                and key not in theirs
                and len(record.content) <= SMALL_COPY_BYTES
            ):
                copies.append((key, record.content, record.recent))
        reply = MerkleKeysReply(message.id, tuple(differing), end, copies=tuple(copies))
        self.outbox.send(sender, reply)

    def _page(self, message: MerkleKeys) -> tuple[dict[bytes, Record], bytes | None]:
        """What is here of the leaves asked for, and before which key; of damaged ones only what the
        asker has, too."""
        partition, leaves, start = message.partition, message.leaves, message.start
        storage, merkle = self.replica.storage, self.replica.merkle
        try:
            return list_keys(
                storage, partition, leaves, start, message.stop, keys_max=message.keys_max
            )
        except CorruptRecordError:
            if partition not in merkle.damaged:
                merkle.on_lost(partition)  # the closing answer has to know
            return self._copies_of(key for key, _ in message.entries), message.stop

    def _copies_of(self, keys: Iterable[bytes]) -> dict[bytes, Record]:
        partition_of, readable = self.ring.map.partition_of, self.replica.readable
        records = ((key, readable(partition_of(key), key)) for key in keys)
        return {key: record for key, record in records if record is not None}

    def on_repair_keys(self, sender: str, message: RepairKeys, now: Instant) -> None:
        """Merge what came, durably with this turn, and answer with what the asker lacks."""
        if not self.replica.storage.accepts_writes():
            self.outbox.send(sender, RepairKeysReply(message.id, MerkleState.REFUSED))
            return
        ring = self.ring.map
        changed = merge_copies(self.replica, ring, [one for one in message.copies if one[1]])
        parcel, deferred = Parcel(), []
        for key, content, _ in message.copies:
            record = self.replica.readable(ring.partition_of(key), key)
            if record is None or record.content == content:
                continue
            if not parcel.takes(key, record):
                deferred.append(key)
        places = range(len(message.copies))
        reply = RepairKeysReply(
            message.id,
            MerkleState.READY,
            tuple(parcel.copies),
            tuple(deferred),
            tuple(at for at in places if message.copies[at][0] in changed),
            unproven=tuple(places),  # kvctl 0.2.0 then asks all owners of what it doubts
        )
        self.outbox.send(sender, reply)
