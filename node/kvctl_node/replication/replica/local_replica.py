"""The node's local records: reading them, merging into them, and minting new versions.

Every operation runs within one turn of the event loop. It becomes durable with that turn's commit,
before any acknowledgment or response that depends on it leaves the node.
"""

from collections.abc import Collection, Sequence
from typing import Final

import msgspec

from kvctl_node.causality.backup_restore import merge_restored, restored_bytes_max
from kvctl_node.causality.causal_context import CausalContext, Dot
from kvctl_node.causality.crdt import Updater
from kvctl_node.causality.dvvset import (
    EMPTY_OBJECT,
    Sibling,
    StoredObject,
    ValueType,
    compute_digest,
    decode_object,
    drop_superseded_attempts,
    encode_context,
    encode_object,
    find_linked_requests,
    merge_objects,
    put_version,
)
from kvctl_node.causality.expiry import count_versions, cover_expired
from kvctl_node.causality.idempotency import (
    HARD_CAP_FACTOR,
    PER_CLIENT,
    IdempotencyLog,
    IdempotencyRecord,
    decode_idempotency_log,
    encode_idempotency_log,
    fingerprint_log,
    may_contain_request,
)
from kvctl_node.causality.pruning import prune_context, unused_entries
from kvctl_node.causality.register import decode_proposal
from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.errors import CorruptRecordError, OverloadedError
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.ports import Record, RecordReader, StorageEngine
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    ClientPut,
    ClientUpdate,
    FailureCause,
    UpdateOperation,
)
from kvctl_node.protocol.events import ClockTruncated, CopyLost, RequestsForgotten
from kvctl_node.protocol.peer_messages import ObjectPut
from kvctl_node.replication.replica.authority import ReplicaAuthority
from kvctl_node.replication.replica.backdating import BackdatingCheck
from kvctl_node.replication.replica.conflicts import ConflictTracker
from kvctl_node.replication.replica.fully_replicated_records import StabilityTracker
from kvctl_node.replication.replica.gc_marks import GcMarkStore, newest_stamp_ms
from kvctl_node.replication.replica.long_clocks import LongClocks
from kvctl_node.replication.replica.merkle_tree import MerkleTree
from kvctl_node.replication.replica.promises import Promises
from kvctl_node.replication.replica.trim_policy import ProofPlan, TrimPolicy
from kvctl_node.ring.partitioner import PlacedKeys
from kvctl_node.topology.active_ring import ActiveRing

NO_RECORD: Final = Record(b"", b"")
"""A placeholder for a missing record."""


class MintedVersion(msgspec.Struct, frozen=True, gc=False):
    """A new version, stored locally and ready to be replicated."""

    record: Record
    dot: Dot
    versions: int
    """The number of versions to report to the writer (see `count_versions`)."""
    answer: CausalContext
    """The causal context for the client: the versions that the put superseded, plus the new dot."""
    base: Record = NO_RECORD
    """The record that the version was built on. A replica with the same record needs no merge."""
    proof_plan: ProofPlan = ProofPlan.IGNORE
    """How the put helps to shorten the record's idempotency log."""


class Replica:
    """The records that this node stores."""

    def __init__(
        self,
        ring: ActiveRing,
        storage: StorageEngine,
        identity: NodeIdentity,
        limits: LimitsConfig,
        timing: TimingConfig,
        outbox: Outbox,
        merkle: MerkleTree,
        authority: ReplicaAuthority,
    ) -> None:
        self._ring = ring
        self.storage = storage
        self.reader: RecordReader = storage
        """The source of quorum reads: `storage`, except during a traced read."""
        self.merkle = merkle
        """The Merkle tree, which is updated in the same turn as every record change."""
        self.authority = authority
        self.identity = identity
        self.limits = limits
        self._timing = timing
        self._outbox = outbox
        self.stability = StabilityTracker()
        """The records that all primaries are known to hold."""
        self.trim_policy = TrimPolicy(self.stability, limits, timing)
        self.long_clocks = LongClocks()
        self.promises = Promises(storage)
        """The Paxos promises for linearizable keys."""
        self.conflicts = ConflictTracker(storage, merkle.partitions, outbox)
        self.conflicted = self.conflicts.keys
        self._first_stamp_ms = 0
        """When this process first minted a version. Older ones may predate the restart."""
        self.marks = GcMarkStore(storage)
        self.backdating = BackdatingCheck(self.marks, timing)

    def on_tick(self, now_ms: int) -> None:
        """Pass the cluster time to the parts that are not given it with each call."""
        self.backdating.on_tick(now_ms)
        self.authority.losses.now_ms = now_ms

    def read_for_quorum(self, partition: int, key: bytes) -> tuple[Record | None, bool]:
        """Return the record or None, and whether that result counts toward R. HOT PATH.

        A corrupt or unverified record does not count. A missing record counts only on a primary
        replica.
        """
        try:
            record = self.reader.get(partition, key)
        except CorruptRecordError:
            self.on_unreadable(partition)
            return None, False
        if record is None and not self._ring.owns(partition):
            return None, False
        authority = self.authority
        return record, authority.answers_for_all or authority.answers_for(partition, key)

    def on_unreadable(self, partition: int) -> None:
        """Report a corrupt record to anti-entropy, by invalidating the partition's hashes."""
        if partition not in self.merkle.corrupt:
            self.merkle.invalidate(partition)

    def read_or_none(self, partition: int, key: bytes) -> Record | None:
        """Return the record, or None if it is missing or corrupt.

        Never take None as proof that the key is absent (see `CorruptRecordError`).
        """
        try:
            return self.storage.get(partition, key)
        except CorruptRecordError:
            return None

    def apply(self, partition: int, key: bytes, content: bytes, recent: bytes) -> Record:
        """Merge another replica's object into the local record, and return the result.

        Raise `ProtocolError` if the object is malformed.
        """
        local = self.read_for_update(partition, key)
        return self.merge_into(local, partition, ObjectPut(key, content, recent))

    def merge_into(self, local: Record | None, partition: int, put: ObjectPut) -> Record:
        """Merge a put into `local`, a record that the caller has just read. HOT PATH.

        If the local digest equals the put's `base`, the coordinator started from the same state, so
        the put's object is stored without a merge. Likewise, its idempotency records are stored
        unchanged if the local ones match `base_recent`.
        """
        content, recent = put.content, put.recent
        if local is None:
            decode_idempotency_log(recent)
            merged, record = (
                decode_object(content),
                Record(content, compute_digest(content), recent),
            )
        else:
            merged = decode_object(content)
            if local.digest != put.base and local.content != content:
                requests = self._union_requests(local.recent, recent)
                merged = merge_objects(decode_object(local.content), merged, requests.applied)
                content = encode_object(merged)
            if put.base_recent and fingerprint_log(local.recent) == put.base_recent:
                decode_idempotency_log(recent)
            else:
                recent = self._merge_recent(local.recent, recent)
            if content == local.content and recent == local.recent:
                return local
            my_actor = local.my_actor and self._actor_after_merge(local, merged)
            record = Record(content, compute_digest(content), recent, my_actor, local.hints)
        self.store(partition, put.key, local, record, merged)
        return record

    def _actor_after_merge(self, local: Record, merged: StoredObject) -> str:
        """Return the record's `my_actor`, or "" if another node has pruned its entry.

        This cannot wait for the next write, because an old context may bring the entry back with a
        lower counter before then.
        """
        return self.identity.retain_actor(self.storage, local.my_actor, merged.context)

    def _actor_for_minting(self, local: Record, stored: StoredObject) -> str:
        """Return an actor that is new to the key, or whose highest counter is in `stored`."""
        identity = self.identity
        my_actor = identity.retain_actor(self.storage, local.my_actor, stored.context)
        return identity.actor_for(my_actor)

    def overwrite(self, partition: int, put: ClientPut, stamp_ms: int) -> MintedVersion | None:
        """Mint a version that supersedes everything in the local record.

        Return None if the other replicas must be read first, because the local record is not
        authoritative or the request may already have been applied.
        """
        local, is_authoritative = self.read_for_quorum(partition, put.key)
        if not is_authoritative or (
            local is not None and may_contain_request(local.recent, put.client, put.sequence)
        ):
            return None
        return self._mint_on(local, partition, put, None, stamp_ms)

    def mint(
        self, partition: int, put: ClientPut, seen: CausalContext | None, stamp_ms: int
    ) -> MintedVersion:
        """Store a put as a new version that supersedes the versions covered by `seen`.

        If `seen` is None, the put supersedes everything in the local record.

        Raise `OverloadedError`, and store nothing, if the unexpired siblings alone would exceed the
        count or size limit.
        """
        return self._mint_on(
            self.read_for_update(partition, put.key), partition, put, seen, stamp_ms
        )

    def _mint_on(
        self,
        local: Record | None,
        partition: int,
        put: ClientPut,
        seen: CausalContext | None,
        stamp_ms: int,
    ) -> MintedVersion:
        key, base = put.key, local or NO_RECORD
        stored = EMPTY_OBJECT if local is None else decode_object(local.content)
        actor = self._actor_for_minting(base, stored)
        minted, write = put_version(
            stored,
            put.value,
            actor=actor,
            seen=stored.context if seen is None else seen,
            stamp_ms=stamp_ms,
            request=(put.client, put.sequence),
            attempt=put.attempt,
            expires_ms=put.expires_ms,
        )
        if len(minted.siblings) > 1:
            minted = drop_superseded_attempts(minted, decode_idempotency_log(base.recent).applied)
        if len(minted.siblings) > 1:
            try:
                self._check_limits(minted)
            except OverloadedError:
                # Make room by also superseding the versions that have expired on every node.
                assert seen is not None, "a put that supersedes everything leaves no siblings"
                wider = cover_expired(seen, stored, stamp_ms - self._timing.clock_skew_ms - 1)
                if wider == seen:
                    raise
                return self._mint_on(local, partition, put, wider, stamp_ms)
        if seen is None or seen is stored.context:
            client_context = minted.context
        else:
            client_context = seen.with_dot(write.actor, write.counter, stamp_ms)
        if len(minted.context.vector) > self.limits.clock_entries:
            minted, dropped = self._prune_clock(key, minted, actor)
            client_context = client_context.without(dropped)  # Or its next put would restore them.
        return self.store_minted(partition, key, local, minted, write, stamp_ms, client_context)

    def update(
        self, partition: int, request: ClientUpdate, stamp_ms: int
    ) -> tuple[MintedVersion, int]:
        """Apply an update to a counter or a set, and return the new version and the result.

        Raise `InvalidRequestError`, and store nothing, if the key has another type or the update
        would exceed a limit.
        """
        local = self.read_for_update(partition, request.key)
        base = local or NO_RECORD
        stored = EMPTY_OBJECT if local is None else decode_object(local.content)
        actor = self._actor_for_minting(base, stored)
        updater = Updater(stored, actor, stamp_ms, request.expires_ms)
        if request.operation == UpdateOperation.INCREMENT:
            updated, write, result = updater.increment(request.by)
        elif request.operation == UpdateOperation.ADD:
            bytes_max = self.limits.value_bytes_max
            updated, write, result = updater.add(request.elements, bytes_max=bytes_max)
        else:
            updated, write, result = updater.remove(request.elements)
        if len(updated.context.vector) > self.limits.clock_entries:
            updated, _ = self._prune_clock(request.key, updated, actor)
        content = encode_object(updated)
        record = Record(content, compute_digest(content), base.recent, actor, base.hints)
        self.store(partition, request.key, local, record, updated)
        return MintedVersion(record, write.dot, 1, updated.context, base), result

    def restore(
        self, partition: int, key: bytes, restored: StoredObject, now_ms: int
    ) -> MintedVersion:
        """Merge the versions from a backup into the local record.

        Raise `OverloadedError`, and store nothing, if they and the versions that they do not
        supersede would together exceed the size limit.
        """
        local = self.read_for_update(partition, key)
        base = local or NO_RECORD
        merged = restored if local is None else self._merge_restored(local, restored)
        record, content = base, encode_object(merged)
        if content != base.content:
            my_actor = self._actor_after_merge(base, merged)
            record = Record(content, compute_digest(content), base.recent, my_actor, base.hints)
            self.store(partition, key, local, record, merged)
        client_context = restored.context
        if len(merged.context.vector) > self.limits.clock_entries:
            record = self.prune(partition, key, record)
            pruned = decode_object(record.content).context.missing(client_context)
            client_context = client_context.without({actor for actor, _, _ in pruned})
        versions = count_versions(merged, now_ms)
        return MintedVersion(record, restored.siblings[-1].dot, versions, client_context, base)

    def _merge_restored(self, local: Record, restored: StoredObject) -> StoredObject:
        """Return the merge of a record and a backup's versions, or raise `OverloadedError`."""
        stored = decode_object(local.content)
        merged = merge_restored(stored, restored)
        # A retry, or a restore that replaces every version, cannot exceed the limit.
        if merged.siblings not in (restored.siblings, stored.siblings):
            self._check_restored_size(merged)
        if len(merged.siblings) > 1:
            return drop_superseded_attempts(merged, decode_idempotency_log(local.recent).applied)
        return merged

    def _check_restored_size(self, merged: StoredObject) -> None:
        size_bytes, bytes_max = len(encode_object(merged)), restored_bytes_max(self.limits)
        if size_bytes > bytes_max:
            raise OverloadedError(
                f"the key's siblings would total {size_bytes} bytes (the limit is {bytes_max})",
                hint="the key was written during the restore; repeat it with --replace",
            )

    def _check_limits(self, stored: StoredObject) -> None:
        """Raise `OverloadedError` if an object's siblings exceed the count or size limit.

        Set elements and counter subtotals do not count as siblings.
        """
        limits, size_bytes = self.limits, len(encode_object(stored))
        siblings = sum(sibling.type is ValueType.VALUE for sibling in stored.siblings)
        if siblings <= limits.siblings_max and size_bytes <= limits.record_bytes_max:
            return
        if siblings > limits.siblings_max:
            message = f"too many siblings: the key already has {siblings - 1}"
        else:
            message = (
                f"the key's {siblings} siblings would total {size_bytes} bytes (the limit is "
                f"{limits.record_bytes_max})"
            )
        hint = "resolve the siblings, then retry"
        raise OverloadedError(message, hint, cause=FailureCause.TOO_MANY_SIBLINGS)

    def store_minted(
        self,
        partition: int,
        key: bytes,
        local: Record | None,
        minted: StoredObject,
        write: Sibling,
        stamp_ms: int,
        client_context: CausalContext,
    ) -> MintedVersion:
        """Replace `local` with `minted`, adding an idempotency record for its new `write`."""
        base, content = local or NO_RECORD, encode_object(minted)
        before = decode_idempotency_log(base.recent)
        requests = self._add_idempotency_record(key, base.recent, before, minted, write, stamp_ms)
        recent = encode_idempotency_log(requests)
        record = Record(content, compute_digest(content), recent, write.actor, base.hints)
        self.store(partition, key, local, record, minted)
        siblings = len(minted.siblings)
        proof_plan = self.trim_policy.plan_put(before, requests, siblings)
        versions = 1 if siblings == 1 else count_versions(minted, stamp_ms)
        return MintedVersion(record, write.dot, versions, client_context, base, proof_plan)

    def _add_idempotency_record(
        self,
        key: bytes,
        recent: bytes,
        before: IdempotencyLog,
        minted: StoredObject,
        write: Sibling,
        stamp_ms: int,
    ) -> IdempotencyLog:
        """Return the log `before` with `write` added and evictable entries removed.

        `recent` is the encoded form of `before`.
        """
        entries_max = self.limits.recent_requests_max
        self._first_stamp_ms = self._first_stamp_ms or stamp_ms
        if len(before.applied) >= HARD_CAP_FACTOR * entries_max:
            before = before.pin_after_restart(
                self._ring.name, started_ms=self._first_stamp_ms, entries_max=entries_max
            )
        applied = IdempotencyRecord(
            stamp_ms,
            write.client,
            write.sequence,
            write.actor,
            write.counter,
            write.attempt,
            write.basis,
        )
        stable: Collection[IdempotencyRecord] = ()
        if len(before.applied) >= PER_CLIENT:
            stable = self.stability.stable_requests(key, recent, before)
            if stable and len(minted.siblings) > 1:
                linked = find_linked_requests(minted, before.applied)
                stable = {record for record in stable if record.request not in linked}
        updated = before.with_request(
            applied,
            entries_max=entries_max,
            retry_window_ms=self._timing.retry_window_ms,
            stable=stable,
        )
        if stable is not before.applied and len(updated.applied) <= len(before.applied):
            self._log_evicted_requests(key, {*before.applied}.difference(updated.applied, stable))
        return updated

    def _log_evicted_requests(self, key: bytes, evicted: Collection[IdempotencyRecord]) -> None:
        """Log the eviction of idempotency records that some replica may not have seen yet."""
        if evicted:
            self._outbox.record(
                RequestsForgotten(key=key.decode("utf-8", "replace"), count=len(evicted))
            )

    def store(
        self, partition: int, key: bytes, local: Record | None, record: Record, stored: StoredObject
    ) -> None:
        """Replace `local` with `record`, whose decoded content is `stored`. HOT PATH."""
        if len(stored.context.vector) >= self.limits.clock_entries:
            self._on_full_clock(key, stored)
        if len(stored.siblings) > 1 or self.conflicted:
            self.conflicts.update(key, stored)
        if self.backdating.watermark_ms:
            self.backdating.on_store([stored])
        self.storage.put(partition, key, record)
        self.merkle.on_change(partition, key, local, record)

    def store_new(
        self, placed: PlacedKeys, records: Sequence[Record], objects: Sequence[StoredObject]
    ) -> None:
        """Store records for distinct keys that do not exist locally yet. HOT PATH."""
        entries_max, conflicted = self.limits.clock_entries, self.conflicted
        for key, stored in zip(placed.keys, objects, strict=True):
            if len(stored.context.vector) >= entries_max:
                self._on_full_clock(key, stored)
            if len(stored.siblings) > 1 or conflicted:
                self.conflicts.update(key, stored)
        if self.backdating.watermark_ms:
            self.backdating.on_store(objects)
        self.storage.put_new(placed, records)
        self.merkle.on_new(placed, records)

    def adopt(
        self, partition: int, key: bytes, merged: StoredObject, recent: IdempotencyLog
    ) -> Record:
        """Merge the result of a quorum read locally, so that this node can replicate it."""
        return self.apply(partition, key, encode_object(merged), encode_idempotency_log(recent))

    def reapply(self, partition: int, key: bytes, record: Record) -> bool:
        """Store an in-flight write again, or return False if storage is not accepting writes.

        A coordinator whose record was corrupted can be repaired by replicas that its write has not
        reached yet, and would then answer reads without it. A fallback is never repaired that way.
        """
        if not self._ring.receives_writes(partition):
            return True
        if not self.storage.accepts_writes():
            return False
        local = self.read_or_none(partition, key)
        if local is None or local.digest != record.digest:
            self.apply(partition, key, record.content, record.recent)
        return True

    def drop(self, partition: int, key: bytes) -> None:
        """Drop a record.

        If this node minted dots for the record in the current actor epoch, a new epoch starts
        first.
        """
        record = self.read_for_update(partition, key)
        if record is not None and record.my_actor == self.identity.actor:
            self.identity.raise_actor_epoch(self.storage)
        if record is not None and key.startswith(self._ring.linearizable):
            self.promises.raise_floor(decode_proposal(record.content).ballot)
        self.conflicts.update(key, EMPTY_OBJECT)
        if key in self.authority.unverified_keys:
            self.authority.clear_unverified([key])
        if not self._ring.owns(partition):
            self.long_clocks.has_dropped_stray = True
        self.storage.drop(partition, key)
        self.merkle.on_change(partition, key, record, None)

    def read_for_update(self, partition: int, key: bytes) -> Record | None:
        """Return the record that a write will replace, or None if it is missing or corrupt.

        The counters of a corrupt record are lost, so a new actor epoch starts. The key also becomes
        unverified, because the replacement may be older than the lost record.
        """
        try:
            return self.storage.get(partition, key)
        except CorruptRecordError as error:
            self.identity.raise_actor_epoch(self.storage)
            self.merkle.invalidate(partition)
            self.authority.mark_unverified(key)
            self._outbox.record(
                CopyLost(
                    key=key.decode("utf-8", "replace"),
                    reason=error.message,
                    actor_epoch=self.identity.actor_epoch,
                )
            )
            return None

    def _union_requests(self, ours: bytes, theirs: bytes) -> IdempotencyLog:
        return decode_idempotency_log(ours).union(
            decode_idempotency_log(theirs), entries_max=self.limits.recent_requests_max
        )

    def _merge_recent(self, ours: bytes, theirs: bytes) -> bytes:
        if ours == theirs or not theirs:
            return ours
        return encode_idempotency_log(self._union_requests(ours, theirs))

    # ------------------------------------------------------------ long clocks

    def _on_full_clock(self, key: bytes, stored: StoredObject) -> None:
        self.marks.advance_prune_estimate(stored.context)
        if len(stored.context.vector) == self.limits.clock_entries:
            return
        if self._ring.peers():
            self.long_clocks.enqueue(key)
        else:  # No other copy of the key exists.
            unused = unused_entries(stored)
            through_ms = newest_stamp_ms(unused)
            self.marks.advance_prune_consent(through_ms, self.limits.clock_entries)
            self.marks.advance_prune_watermark(through_ms)
            self.long_clocks.mark_obsolete(key, encode_context(unused))

    def may_have_pruned_restore(self, partition: int, restore: ClientPut, dots: set[Dot]) -> bool:
        """Return whether another attempt of a restore may have been superseded and pruned."""
        marks = self.marks.read()
        if restore.started_ms > marks.prune_consent_ms:
            return False
        local, is_authoritative = self.read_for_quorum(partition, restore.key)
        clock = (EMPTY_OBJECT if local is None else decode_object(local.content)).context
        is_short = not marks.may_be_pruned(clock, self.limits.clock_entries)
        if is_short and is_authoritative and self._ring.owns(partition):
            return False
        return not all(clock.covers(*dot) for dot in dots)

    def prune(self, partition: int, key: bytes, local: Record) -> Record:
        """Prune the clock of `local`, which the caller has just read, and return the result."""
        pruned, dropped = self._prune_clock(key, decode_object(local.content), local.my_actor)
        if not dropped:
            return local
        content = encode_object(pruned)
        record = msgspec.structs.replace(local, content=content, digest=compute_digest(content))
        self.store(partition, key, local, record, pruned)
        return record

    def _prune_clock(
        self, key: bytes, stored: StoredObject, own_actor: str
    ) -> tuple[StoredObject, set[str]]:
        """Return `stored` without its excess obsolete entries, and the actors of those entries."""
        if not self.stability.is_cluster_clean:
            return stored, set()  # A replica that misses this write would merge the entries back.
        pruned, dropped = prune_context(
            stored,
            own_actor=own_actor,
            entries_max=self.limits.clock_entries,
            obsolete=self.long_clocks.obsolete_entries(key),
        )
        if dropped:
            self._outbox.record(
                ClockTruncated(
                    key=key.decode("utf-8", "replace"),
                    dropped=[f"{name}:{counter}" for name, counter, _ in dropped],
                )
            )
        return pruned, {actor for actor, _, _ in dropped}
