"""A node's own copies: reading them, merging into them, and minting new versions.

Everything here happens inside one turn of the loop and becomes durable with the turn's commit,
before any message that speaks of it leaves the node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence

import msgspec

from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.recent_requests import (
    HARD_CAP_FACTOR,
    NO_REQUESTS,
    PER_CLIENT,
    Applied,
    RecentRequests,
    decode_recent,
    encode_recent,
    fingerprint_of,
)
from kvctl_node.causality.siblings import (
    EMPTY_OBJECT,
    Sibling,
    StoredObject,
    decode_object,
    digest_of,
    encode_object,
    end_with_their_requests,
    merge_objects,
    put_version,
)
from kvctl_node.causality.truncation import truncate_context
from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.errors import CorruptRecordError, OverloadedError
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ownership.ring.key_hash import PlacedKeys
from kvctl_node.ownership.topology.in_force import RingInForce
from kvctl_node.ports import Record, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.replication.replica.conflicts import Conflicts
from kvctl_node.replication.replica.doubted_copies import DoubtedCopies
from kvctl_node.replication.replica.forgotten import note_full_clock
from kvctl_node.replication.replica.merkle_tree import MerkleTree
from kvctl_node.replication.replica.shared_copies import SharedCopies


class Minted(msgspec.Struct, frozen=True, gc=False):
    """A new version, stored locally and ready to be replicated."""

    record: Record
    dot: Dot
    base: bytes
    """Digest of the copy it was built on, b"" if there was none."""
    base_recent: int
    """Fingerprint of the requests which that copy remembered, 0 for none."""
    versions: int
    """`StoredObject.versions_left` of the record."""
    answer: CausalContext
    """What the client may be told it has seen: what its put superseded, and the new dot."""
    may_shrink: bool = False
    """Whether something of the record may be forgotten once all primaries hold it."""


class Copy(msgspec.Struct, frozen=True, gc=False):
    """The copy of a key, as read and decoded in this very turn."""

    record: Record | None
    stored: StoredObject


class Replica:
    """The copies this node holds."""

    def __init__(
        self,
        ring: RingInForce,
        storage: StorageEngine,
        identity: NodeIdentity,
        limits: LimitsConfig,
        timing: TimingConfig,
        outbox: Outbox,
        merkle: MerkleTree,
    ) -> None:
        self._ring = ring
        self.storage = storage
        self.merkle = merkle
        """Told of every change of a copy, in the turn that makes it."""
        self.unproven: set[int] = set()
        """Partitions, owned or gained, of which nothing here counts in reads after a loss
        (`kvctl_node.replication.filling.filling`)."""
        self.gaining: set[int] = set()
        """Partitions that are only being filled
        (`kvctl_node.replication.filling.filling`)."""
        self.doubted = DoubtedCopies(storage)
        """Keys whose copy replaced a damaged one and proves nothing yet."""
        self.identity = identity
        self.limits = limits
        self._timing = timing
        self._outbox = outbox
        self.shared = SharedCopies()
        """What all primaries were seen to hold."""
        self.conflicts = Conflicts(storage, merkle.partitions, outbox)
        self.conflicted = self.conflicts.keys
        self._first_stamp_ms = 0
        """When `follow_on` was first called. What this node minted before may be of an earlier
        life."""

    def witness(self, partition: int, key: bytes) -> tuple[Record | None, bool]:
        """The copy, and whether it, or its absence, counts toward R. HOT PATH.

        A damaged copy does not, nor does one in doubt. Only an owner's missing copy says that a key
        does not exist.
        """
        try:
            record = self.storage.get(partition, key)
        except CorruptRecordError:
            if partition not in self.merkle.damaged:
                self.merkle.on_lost(partition)  # which is how anti-entropy learns of it
            return None, False
        if record is None and not self._ring.owns(partition):
            return None, False
        is_filled = partition not in self.unproven and partition not in self.gaining
        return record, is_filled and key not in self.doubted.keys

    @property
    def all_authoritative(self) -> bool:
        """Whether every copy here, and every missing one, is authoritative.

        Partitions that are being gained are left out: nobody reads them here until they are whole.
        """
        return not (self.unproven or self.doubted.keys)

    def partitions_in_doubt(self) -> set[int]:
        """Those of which something may be missing here after a loss: all of it, or single keys."""
        return self.unproven.union(map(self._ring.map.partition_of, self.doubted.keys))

    def readable(self, partition: int, key: bytes) -> Record | None:
        """The copy, or None if there is none or it is damaged: a repair treats both the same."""
        try:
            return self.storage.get(partition, key)
        except CorruptRecordError:
            return None

    def apply(
        self,
        partition: int,
        key: bytes,
        content: bytes,
        recent: bytes,
        base: bytes = b"",
        base_recent: int = 0,
    ) -> Record:
        """Merge another replica's object into the copy; returns the copy as it is now.

        A copy whose digest is `base` is in the very state that the coordinator's put started from,
        so the put's result is taken as it is; and so are the requests it remembers, if theirs is
        `base_recent`. Raises `ProtocolError` on bytes that are no object.
        """
        local = self.read_or_lose(partition, key)
        return self.merge_into(local, partition, key, content, recent, base, base_recent)

    def merge_into(
        self,
        local: Record | None,
        partition: int,
        key: bytes,
        content: bytes,
        recent: bytes,
        base: bytes,
        base_recent: int,
    ) -> Record:
        """`apply`, for a caller that has just read the copy: `local`."""
        if local is not None and local.content == content:
            merged, merged_content, digest = None, content, local.digest
        elif local is None or local.digest == base:
            merged, merged_content, digest = decode_object(content), content, digest_of(content)
        else:
            requests = self._union_of(local.recent, recent)
            merged = merge_objects(
                decode_object(local.content), decode_object(content), requests.applied
            )
            merged_content = encode_object(merged)
            digest = digest_of(merged_content)
        if local is None:
            decode_recent(recent)
            record = Record(merged_content, digest, recent)
        else:
            if base_recent and fingerprint_of(local.recent) == base_recent:
                decode_recent(recent)
                merged_recent = recent
            else:
                merged_recent = self._merge_recent(local.recent, recent)
            if digest == local.digest and merged_recent == local.recent:
                return local
            record = Record(merged_content, digest, merged_recent, local.my_actor, local.hints)
        if merged is not None:
            self.note_full_clocks([merged])
            self.store(partition, key, local, record, len(merged.siblings))
        else:
            self.storage.put(partition, key, record)  # other requests, of the same versions
        return record

    def note_full_clocks(self, objects: Iterable[StoredObject]) -> None:
        """Note which clocks of others may have been shortened (`forgotten`). HOT PATH."""
        entries_max = self.limits.clock_entries
        for stored in objects:
            if len(stored.context.vector) >= entries_max:
                note_full_clock(self.storage, stored.context)

    def mint(
        self,
        partition: int,
        key: bytes,
        value: bytes | None,
        *,
        seen: CausalContext | None,
        request: tuple[int, int],
        stamp_ms: int,
        copy: Copy | None = None,
        attempt: int = 0,
        store: bool = True,
    ) -> Minted:
        """Coordinate a put on the local copy. `seen` None: everything the copy has seen.

        `copy`: the local copy, from a caller that has read it just now. `store` False: the caller
        stores the record, together with others.

        Raises `OverloadedError` (nothing stored) if it would have too many siblings, or too large.
        """
        if copy is None:
            local = self.read_or_lose(partition, key)
            stored = EMPTY_OBJECT if local is None else decode_object(local.content)
        else:
            local, stored = copy.record, copy.stored
        if local is None:
            actor, base = self.identity.actor, b""
        else:
            actor, base = self.identity.actor_of(local.my_actor), local.digest
        superseded = stored.context if seen is None else seen
        minted, write = put_version(
            stored,
            value,
            actor=actor,
            seen=superseded,
            stamp_ms=stamp_ms,
            request=request,
            attempt=attempt,
        )
        if local is not None and len(minted.siblings) > 1:
            minted = end_with_their_requests(minted, decode_recent(local.recent).applied)
        content = encode_object(minted)
        if len(minted.siblings) > 1:
            self._check_limits(len(minted.siblings), len(content))
        if len(minted.context.vector) > self.limits.clock_entries:
            minted = self._truncate(key, minted, actor, base)
            content = encode_object(minted)
        if superseded is stored.context:
            answer = minted.context
        else:
            answer = superseded.with_dot(write.actor, write.counter, stamp_ms)
        kept = self.follow_on(key, local, minted, content, write, stamp_ms, answer)
        if store:
            self.store(partition, key, local, kept.record, kept.versions)
        return kept

    def _check_limits(self, siblings: int, size_bytes: int) -> None:
        """Raises `OverloadedError` for a record of too many siblings, or of too large ones."""
        limits = self.limits
        if siblings <= limits.siblings_max and size_bytes <= limits.record_bytes_max:
            return
        hint = "kvctl resolve KEY shows them; settle them first."
        if siblings > limits.siblings_max:
            raise OverloadedError(f"the key already has {siblings - 1} siblings.", hint=hint)
        raise OverloadedError(
            f"the key's {siblings} siblings would have {size_bytes} bytes; "
            f"the limit is {limits.record_bytes_max}.",
            hint=hint,
        )

    def follow_on(
        self,
        key: bytes,
        local: Record | None,
        minted: StoredObject,
        content: bytes,
        write: Sibling,
        stamp_ms: int,
        answer: CausalContext,
    ) -> Minted:
        """What takes the place of the copy `local`: a minted object, encoded as `content`, and the
        requests remembered so far with that of its new version, `write`."""
        before = NO_REQUESTS if local is None else decode_recent(local.recent)
        self._first_stamp_ms = self._first_stamp_ms or stamp_ms
        if len(before.applied) >= HARD_CAP_FACTOR * self.limits.recent_requests_max:
            before = before.after_restart(
                self._ring.name,
                started_ms=self._first_stamp_ms,
                entries_max=self.limits.recent_requests_max,
            )
        hints = () if local is None else local.hints
        applied = (
            stamp_ms,
            write.client,
            write.sequence,
            write.actor,
            write.counter,
            write.attempt,
            write.basis,
        )
        settled: Collection[Applied] = ()
        if local is not None and len(before.applied) >= PER_CLIENT:
            settled = self.shared.settled_requests(key, local.recent, before)
        remembered = before.with_request(
            applied,
            entries_max=self.limits.recent_requests_max,
            retry_window_ms=self._timing.retry_window_ms,
            settled=settled,
        )
        if len(remembered.applied) <= len(before.applied) and settled is not before.applied:
            self._tell_forgotten(key, {*before.applied}.difference(remembered.applied, settled))
        return Minted(
            Record(content, digest_of(content), encode_recent(remembered), write.actor, hints),
            write.dot,
            b"" if local is None else local.digest,
            0 if local is None else fingerprint_of(local.recent),
            minted.versions_left,
            answer,
            len(remembered.applied) >= PER_CLIENT
            or len(minted.context.vector) >= self.limits.clock_entries,
        )

    def _tell_forgotten(self, key: bytes, forgotten: Collection[Applied]) -> None:
        """Requests went, though a copy may be left that does not know them."""
        if forgotten:
            self._outbox.record(
                "requests_forgotten", key=key.decode("utf-8", "replace"), count=len(forgotten)
            )

    def store(
        self, partition: int, key: bytes, local: Record | None, record: Record, siblings: int
    ) -> None:
        """Put a record in the place of the copy `local`."""
        if siblings > 1 or self.conflicted:
            self.conflicts.note(key, siblings, record)
        self.storage.put(partition, key, record)
        self.merkle.on_change(partition, key, local, record)

    def store_all(
        self,
        placed: PlacedKeys,
        copies: Sequence[Record | None],
        records: Sequence[Record],
        siblings: Sequence[int],
    ) -> None:
        """Put records in the places of these copies of different keys. HOT PATH."""
        if self.conflicted or max(siblings) > 1:
            for key, count, record in zip(placed.keys, siblings, records, strict=True):
                self.conflicts.note(key, count, record)
        self.storage.put_all(placed, records)
        self.merkle.on_changes(placed, copies, records)

    def adopt(
        self, partition: int, key: bytes, merged: StoredObject, recent: RecentRequests
    ) -> Record:
        """Merge what a quorum was found to hold, so that it can be replicated from here."""
        return self.apply(partition, key, encode_object(merged), encode_recent(recent))

    def forget(self, partition: int, key: bytes) -> None:
        """Drop the copy. If it minted dots in the current epoch, a new epoch begins first."""
        record = self.read_or_lose(partition, key)
        if record is not None and record.my_actor == self.identity.actor:
            self.identity.raise_actor_epoch(self.storage)
        self.conflicts.note(key, 0, None)
        if key in self.doubted:
            self.doubted.settle([key])
        self.storage.drop(partition, key)
        self.merkle.on_change(partition, key, record, None)

    def read_or_lose(self, partition: int, key: bytes) -> Record | None:
        """The copy; a damaged one is given up, under a new epoch, since its counters are gone.

        What takes its place is doubted, since it may be older.
        """
        try:
            return self.storage.get(partition, key)
        except CorruptRecordError as error:
            self.identity.raise_actor_epoch(self.storage)
            self.merkle.on_lost(partition)
            self.doubted.add(key)
            if self.doubted.overflowed:
                self.unproven.update(self._ring.map.partitions_of(self._ring.name))
            self._outbox.record(
                "copy_lost",
                key=key.decode("utf-8", "replace"),
                reason=error.message,
                actor_epoch=self.identity.actor_epoch,
            )
            return None

    def _union_of(self, ours: bytes, theirs: bytes) -> RecentRequests:
        return decode_recent(ours).union(
            decode_recent(theirs), entries_max=self.limits.recent_requests_max
        )

    def _merge_recent(self, ours: bytes, theirs: bytes) -> bytes:
        if ours == theirs or not theirs:
            return ours
        return encode_recent(self._union_of(ours, theirs))

    def _truncate(self, key: bytes, minted: StoredObject, actor: str, base: bytes) -> StoredObject:
        shared_by_all = self.shared.is_everywhere(key, base)
        shortened, dropped = truncate_context(
            minted,
            own_actor=actor,
            entries_max=self.limits.clock_entries,
            shared_by_all=shared_by_all,
        )
        if dropped:
            note_full_clock(self.storage, shortened.context)
            self._outbox.record(
                "clock_truncated",
                key=key.decode("utf-8", "replace"),
                dropped=[f"{name}:{counter}" for name, counter, _ in dropped],
                forced=not shared_by_all,
            )
        return shortened
