"""The responding side of an anti-entropy exchange.

The responder is stateless because every request is self-contained. Resending a lost request is
safe, since a repair is a merge and merging is idempotent.
"""

from collections.abc import Callable, Iterable
from typing import Any

import msgspec

from kvctl_node.errors import CorruptRecordError, ProtocolError
from kvctl_node.ports import Instant, Record
from kvctl_node.ports.outbox import Outbox
from kvctl_node.ports.pacing import ClientActivity
from kvctl_node.protocol.repair_messages import (
    MerkleKeys,
    MerkleKeysReply,
    MerkleQuery,
    MerkleReply,
    MerkleState,
    RepairKeys,
    RepairKeysReply,
    RepairRecord,
)
from kvctl_node.replication.anti_entropy.key_listing import list_keys
from kvctl_node.replication.anti_entropy.merkle_pair import MerkleLevel, PairTree
from kvctl_node.replication.anti_entropy.repair_batch import RepairBatch
from kvctl_node.replication.replica.bulk_insert import merge_records
from kvctl_node.replication.replica.local_replica import NO_RECORD, Replica
from kvctl_node.replication.replica.merkle_tree import HASH_BYTES
from kvctl_node.topology.active_ring import ActiveRing

INLINE_RECORD_BYTES_MAX = 2048
"""Records up to this size are sent along with their digests. One response holds only a few."""


class AntiEntropyResponder(msgspec.Struct, frozen=True):
    """The handlers for requests from exchanges that other nodes initiated."""

    ring: ActiveRing
    replica: Replica
    outbox: Outbox
    pair_with: Callable[[str], PairTree]
    """A function that returns the tree shared with a peer."""
    clients: ClientActivity

    def handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        return {
            MerkleQuery: self.on_merkle_query,
            MerkleKeys: self.on_merkle_keys,
            RepairKeys: self.on_repair_keys,
        }

    def on_merkle_query(self, sender: str, message: MerkleQuery, now: Instant) -> None:
        """Reply with the hashes that differ from the sender's. Raise `ProtocolError` if invalid."""
        pair = self.pair_with(sender)
        if not pair.is_ready:
            self.outbox.send(sender, MerkleReply(message.id, MerkleState.BUILDING))
            return
        try:
            level = MerkleLevel(message.level)
        except ValueError as error:
            raise ProtocolError(f"invalid Merkle tree level {message.level}") from error
        if message.closing:
            self.outbox.send(sender, self._closing_reply(message.id, pair))
            return
        if len(message.hashes) != HASH_BYTES * len(pair.children(level, message.parents)):
            raise ProtocolError("the number of hashes does not match the shared Merkle tree")
        differing = pair.differing(level, message.parents, message.hashes)
        if level is MerkleLevel.PARTITION:
            # This node repairs its corrupt partitions key by key, in exchanges that it initiates.
            differing = [partition for partition in differing if partition not in pair.corrupt]
        corrupt, lost = tuple(sorted(pair.corrupt)), tuple(sorted(self.ring.lost))
        reply = MerkleReply(
            message.id, MerkleState.READY, tuple(differing), corrupt=corrupt, lost=lost
        )
        self.outbox.send(sender, reply)

    def _closing_reply(self, query_id: int, pair: PairTree) -> MerkleReply:
        """Return this node's standing as a source, and the marks that the peer adopts."""
        marks, authority = self.replica.marks.read(), self.replica.authority
        return MerkleReply(
            query_id,
            MerkleState.READY,
            unproven=tuple(sorted(self._unverified_partitions(pair))),
            corrupt=tuple(sorted(pair.corrupt)),
            ballot_ceiling=self.replica.promises.ceiling,
            reap_watermark_ms=marks.reap_watermark_ms,
            reap_consent_ms=marks.reap_consent_ms,
            prune_watermark_ms=marks.prune_watermark_ms,
            prune_consent_ms=marks.prune_consent_ms,
            pruned_length=marks.pruned_length,
            incomplete=tuple(sorted({*pair.partitions} - authority.complete)),
            losses=authority.losses.of(pair.partitions),
        )

    def _unverified_partitions(self, pair: PairTree) -> set[int]:
        """Return the shared partitions in which this node may have missing or corrupt data."""
        unverified = self.replica.authority.unverified_partitions()
        return {*pair.corrupt, *unverified.intersection(pair.partitions)}

    def on_merkle_keys(self, sender: str, message: MerkleKeys, now: Instant) -> None:
        """Reply with the keys whose digests differ, including keys that the sender lacks."""
        theirs, end, is_partial = dict(message.entries), None, False
        if message.partition < 0:
            ours = self._read_records(theirs)
        elif message.partition in self.pair_with(sender).partitions:
            page = self._read_page(message)
            is_partial = page is None
            ours, end = page or (self._read_records(theirs), message.stop)
        else:
            raise ProtocolError("cannot compare a token range that the two nodes do not share")
        differing: list[tuple[bytes, bytes]] = []
        copies: list[RepairRecord] = []
        for key in {**theirs, **ours}:
            record = ours.get(key, NO_RECORD)
            if record.digest == theirs.get(key, b"") or (end is not None and key >= end):
                continue
            differing.append((key, record.digest))
            if (
                message.with_copies
                and key not in theirs
                and len(record.content) <= INLINE_RECORD_BYTES_MAX
            ):
                copies.append((key, record.content, record.recent))
        reply = MerkleKeysReply(
            message.id,
            tuple(differing),
            end,
            copies=tuple(copies),
            is_partial=is_partial,
            has_clients=self.clients.is_active(now.monotonic_s),
        )
        self.outbox.send(sender, reply)

    def _read_page(self, message: MerkleKeys) -> tuple[dict[bytes, Record], bytes | None] | None:
        """Return the local records in the requested leaves, and the end of the range covered.

        Return None if the partition is corrupt.
        """
        partition, leaves, start = message.partition, message.leaves, message.start
        storage = self.replica.storage
        try:
            return list_keys(
                storage, partition, leaves, start, message.stop, keys_max=message.keys_max
            )
        except CorruptRecordError:
            self.replica.on_unreadable(partition)
            return None

    def _read_records(self, keys: Iterable[bytes]) -> dict[bytes, Record]:
        partition_of, readable = self.ring.map.partition_of, self.replica.read_or_none
        records = ((key, readable(partition_of(key), key)) for key in keys)
        return {key: record for key, record in records if record is not None}

    def on_repair_keys(self, sender: str, message: RepairKeys, now: Instant) -> None:
        """Merge the received records durably, and reply with the versions that the sender lacks.

        A node that is not accepting writes merges nothing, but still returns its records.
        """
        ring, received = self.ring.map, [copy for copy in message.copies if copy[1]]
        is_read_only = bool(received) and not self.replica.storage.accepts_writes()
        changed = set() if is_read_only else merge_records(self.replica, ring, received)
        batch, deferred = RepairBatch(), []
        for key, content, _ in message.copies:
            try:
                record = self.replica.storage.get(ring.partition_of(key), key)
            except CorruptRecordError:  # The sender must not count this exchange as complete.
                self.replica.on_unreadable(ring.partition_of(key))
                self.outbox.send(sender, RepairKeysReply(message.id, MerkleState.REFUSED))
                return
            if record is None or record.content == content:
                continue
            if not batch.try_add(key, record):
                deferred.append(key)
        indices = range(len(message.copies))
        reply = RepairKeysReply(
            message.id,
            MerkleState.REFUSED if is_read_only else MerkleState.READY,
            tuple(batch.copies),
            tuple(deferred),
            tuple(index for index in indices if message.copies[index][0] in changed),
            is_read_only=is_read_only,
        )
        self.outbox.send(sender, reply)
