"""Batching of puts that arrive together and go to the same replicas (see `batch`)."""

from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.context_token import decode_token
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.causality.idempotency import fingerprint_log
from kvctl_node.coordinator.base import CoordinatingNode, client_origin
from kvctl_node.coordinator.batch import (
    BatchEntry,
    BatchGrouper,
    ReplicaBucket,
    RequestBatch,
    extract_level,
    min_batch_deadline_ms,
)
from kvctl_node.coordinator.fanout import fan_out, store_local_hints
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.log_trimming import on_stable
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.put_responses import record_write_event
from kvctl_node.coordinator.read_before_write import as_retry
from kvctl_node.coordinator.replica_plan import ReplicaPlanner
from kvctl_node.coordinator.restore import decode_restore, may_follow_another_attempt
from kvctl_node.coordinator.validation import RequestValidator
from kvctl_node.errors import InvalidRequestError, OverloadedError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, PutDone, PutKind, PutsDone, ReplyMessage
from kvctl_node.protocol.peer_messages import ObjectPut, ReplicaPutAck, ReplicaPuts
from kvctl_node.replication.replica.bulk_insert import find_maybe_existing, mint_new
from kvctl_node.replication.replica.local_replica import MintedVersion
from kvctl_node.ring.partitioner import PlacedKeys

OVERHEAD_BYTES: Final = 64
"""Message overhead per put, excluding the key, object and idempotency log."""

_OVERWRITE, _BLIND = int(PutKind.OVERWRITE), int(PutKind.BLIND)
_CONTEXT = int(PutKind.CONTEXT)

PutEntry = BatchEntry[ClientPut, MintedVersion]


class PutBatch(RequestBatch[ClientPut, MintedVersion]):
    """Coordinator for a batch of first-attempt puts that need the same replies.

    Either all of the puts are overwrites, or none is. In the second case, either all of them need
    reports to shorten their idempotency logs, or none does.
    """

    op = "put"
    ack_type = ReplicaPutAck

    @property
    def overwrites(self) -> bool:
        """Whether the puts in this batch are overwrites."""
        return self._requests[0].kind == _OVERWRITE

    def _prepare_restart(self, request: ClientPut) -> ClientPut:
        return as_retry(request)

    def start(self, now: Instant) -> None:
        quorum = self._defaults
        self._actor_epoch = self.here.replica.identity.actor_epoch
        # An overwrite needs R replicas to confirm their previous record, which an ack does.
        self._start_quorum(max(quorum.w, quorum.r) if self.overwrites else quorum.w)
        self._wants_reports = self.overwrites or self._local_results[0].proof_plan.needs_reports
        """Whether replicas report a record that differs. Without a report, a record is stable."""
        puts = []
        for request, minted in zip(self._requests, self._local_results, strict=True):
            record, base = minted.record, minted.base
            base_recent = fingerprint_log(base.recent)
            puts.append(
                ObjectPut(request.key, record.content, record.recent, base.digest, base_recent)
            )
        message = ReplicaPuts(self.id, puts, self._last_deadline_ms, self._wants_reports)
        fan_out(self.here, self.plan, message)
        if self.here.tracer.active:
            self.here.tracer.on_stored(self.id)
        if self.plan.only_remote_dcs_down:
            self._store_hints()
        self._check_progress()

    def _on_ack(self, sender: str, except_indices: Sequence[int], now: Instant) -> None:
        if not self.answered and self._actor_epoch != self.here.replica.identity.actor_epoch:
            self._detach_all()  # A local record may have been lost, so each put must check its own.
        super()._on_ack(sender, except_indices, now)

    def _store_hints(self) -> None:
        """Store hints for the replicas in unreachable remote data centers."""
        here, available = self.here, self.plan.by_node
        owners = here.ring.map.owners
        for request, partition in zip(self._requests, self._partitions, strict=True):
            missing = tuple([node for node in owners[partition] if node not in available])
            store_local_hints(here, missing, partition, request.key, self.began)

    def _respond_to_all(self, acked: tuple[str, ...]) -> None:
        """Respond to the puts. Consecutive puts with the same context share one reply.

        New keys that were stored together have the same context.
        """
        detached, name, degraded = self._detached, self.here.name, self.plan.degraded
        replies: list[ReplyMessage] = []
        context: CausalContext | None = None
        shared_ids: list[int] = []
        """The request IDs that share the last reply, or empty if it has only one."""
        for index, (request, minted) in enumerate(
            zip(self._requests, self._local_results, strict=True)
        ):
            if index in detached:
                continue
            if minted.answer is not context:
                context, shared_ids = minted.answer, []
                encoded = encode_context(context)
                done = PutDone(request.id, encoded, minted.versions, name, acked, {}, degraded)
                replies.append(done)
                continue
            if not shared_ids:
                shared_ids = [done.id]
                replies[-1] = PutsDone(shared_ids, done)
            shared_ids.append(request.id)
        self.here.outbox.reply_all(self.origin.client, replies)
        self._count_responses()
        self._record_write_events(acked)

    def _count_responses(self) -> None:
        meter, received_s, requests = self.here.meter, self.began.monotonic_s, self._requests
        deletes = sum(1 for request in requests if request.value is None)
        if deletes:
            deletes -= sum(requests[index].value is None for index in self._detached)
            meter.on_served("del", received_s, deletes)
        meter.on_served("put", received_s, self.size - deletes)

    def _record_write_events(self, acked: tuple[str, ...]) -> None:
        """Record events for the writes that are watched or sampled, and count the rest."""
        outbox, began_s = self.here.outbox, self.began.monotonic_s
        for position, (request, minted) in enumerate(
            zip(self._requests, self._local_results, strict=True)
        ):
            if position in self._detached:
                continue
            if outbox.admit_write_event(request.key, began_s):
                record_write_event(outbox, request, minted, acked, self.plan)
            elif not outbox.watched_prefixes:  # Sampling would skip all later writes too.
                later_count = len(self._requests) - position - 1
                detached_count = sum(index > position for index in self._detached)
                outbox.skipped_writes += later_count - detached_count
                break

    def _check_progress(self) -> None:
        super()._check_progress()
        if self._wants_reports and self.plan.proves_stable(self._quorum):
            self._on_stable()

    def _on_stable(self) -> None:
        """Use the proofs of the records that no replica reported."""
        detached = self._detached
        stable = [
            (self._partitions[index], self._requests[index].key, minted)
            for index, minted in enumerate(self._local_results)
            if minted.proof_plan and index not in detached
        ]
        on_stable(self, self.plan, stable, is_overwrite=self.overwrites)

    @property
    def _needs_replies(self) -> bool:
        """Whether any replica has yet to acknowledge, and so may need a hint."""
        return not self._quorum.is_complete

    def _create_coordinator(self, index: int) -> PutCoordinator:
        request = self._requests[index]
        w = self._pin_quorum(self.here.quorum.writes[request.w].level, self._defaults.w)
        request = msgspec.structs.replace(request, w=w, mode=self._default_mode)
        origin = client_origin(self.origin.client, request, self.began)
        coordinator = PutCoordinator(
            self.here, request, self._partitions[index], self.plan, origin, self.began
        )
        coordinator.actor_epoch = self._actor_epoch
        coordinator.resume(self._local_results[index], self._quorum, answered=self.answered)
        return coordinator


def _split_by_reports(entries: list[PutEntry]) -> list[list[PutEntry]]:
    """Separate the puts that need reports, because a report can carry a large record."""
    reporting = [entry for entry in entries if entry.local_result.proof_plan.needs_reports]
    if not reporting or len(reporting) == len(entries):
        return [entries]
    others = [entry for entry in entries if not entry.local_result.proof_plan.needs_reports]
    return [reporting, others]


class PutBatcher(NamedTuple):
    """A factory that stores the puts of a frame locally and groups them into batches."""

    here: CoordinatingNode
    planner: ReplicaPlanner
    validator: RequestValidator
    table: RequestsInFlight

    def make_batches(
        self, client: bytes, requests: Sequence[ClientPut], now: Instant
    ) -> tuple[list[PutBatch], list[ClientPut]]:
        """Return the batches to start and the puts to coordinate individually. HOT PATH.

        Batched puts have already been stored locally, and the others have not. A put is not batched
        in any of these cases:

        * It is a retry, or has non-default options or a short deadline.
        * A primary is unreachable.
        * The local record cannot serve as the base for the new version.
        * It has to be rejected, for example because its context is invalid.

        The caller must ensure that local records are authoritative
        (`ReplicaAuthority.all_authoritative`).
        """
        here, validate = self.here, self.validator.validate
        if not here.storage.accepts_writes():
            return [], list(requests)
        level = extract_level(requests[0].w)
        batchable_w = (level,) if level else here.quorum.default_w_values
        min_deadline_ms = min_batch_deadline_ms(here, now)
        overwrites: list[ClientPut] = []
        others: list[ClientPut] = []
        unbatched: list[ClientPut] = []
        for request in requests:
            if (
                request.deadline_ms >= min_deadline_ms
                and request.w in batchable_w
                and not (request.attempt or request.mode)
                and validate(request, now) is None
            ):
                group = overwrites if request.kind == _OVERWRITE else others
                group.append(request)
            else:
                unbatched.append(request)
        batches: list[PutBatch] = []
        # Store overwrites first, because any other put may mark a record as unverified.
        for group in filter(None, (overwrites, others)):
            grouper: BatchGrouper[ClientPut, MintedVersion]
            grouper = BatchGrouper(here, self.planner, level=level, reads=False)
            unbatched += self._store(group, grouper, now)
            for plan, entries in grouper.batches():
                parts = [entries] if group is overwrites else _split_by_reports(entries)
                batches += [PutBatch(here, self.table, client, plan, part, now) for part in parts]
        return batches, unbatched

    def _store(
        self,
        requests: Sequence[ClientPut],
        grouper: BatchGrouper[ClientPut, MintedVersion],
        now: Instant,
    ) -> list[ClientPut]:
        """Store the puts and add them to `grouper`. Return those that were not stored."""
        placed = self.here.ring.map.placed([request.key for request in requests])
        buckets = list(map(grouper.bucket_for, placed.partitions))
        minted_new = self._store_new(requests, placed, buckets, now)
        unstored: list[ClientPut] = []
        for index, (request, partition) in enumerate(zip(requests, placed.partitions, strict=True)):
            bucket = buckets[index]
            if bucket is None:
                unstored.append(request)
                continue
            minted = minted_new.get(index) or self._store_one(request, partition, now)
            if minted is None:
                unstored.append(request)
                continue
            record = minted.record
            size_bytes = len(request.key) + len(record.content) + len(record.recent)
            bucket.entries.append(
                BatchEntry(request, partition, minted, size_bytes + OVERHEAD_BYTES)
            )
        return unstored

    def _store_new(
        self,
        requests: Sequence[ClientPut],
        placed: PlacedKeys,
        buckets: Sequence[ReplicaBucket[ClientPut, MintedVersion] | None],
        now: Instant,
    ) -> dict[int, MintedVersion]:
        """Bulk-insert the puts that have neither a context nor a local record.

        Return their versions by index.
        """
        replica = self.here.replica
        new = [
            index
            for index, bucket in enumerate(buckets)
            if bucket is not None and requests[index].kind in (_OVERWRITE, _BLIND)
        ]
        if not new:
            return {}
        existing = find_maybe_existing(replica, placed)
        new = [index for index in new if index not in existing]
        minted = mint_new(replica, placed.at(new), [requests[index] for index in new], now.wall_ms)
        return dict(zip(new, minted, strict=True))

    def _store_one(self, request: ClientPut, partition: int, now: Instant) -> MintedVersion | None:
        """Store a put whose key may already exist, or return None without storing it."""
        here, replica = self.here, self.here.replica
        if request.kind == _OVERWRITE:
            return replica.overwrite(partition, request, now.wall_ms)
        try:
            if request.kind == _BLIND:
                return replica.mint(partition, request, EMPTY_CONTEXT, now.wall_ms)
            seen = decode_token(request.context, cluster_id=here.cluster_id, key=request.key)
            if request.kind == _CONTEXT:
                return replica.mint(partition, request, seen, now.wall_ms)
            if may_follow_another_attempt(here, request, now):
                return None
            restored = decode_restore(here, request, seen)
            return replica.restore(partition, request.key, restored, now.wall_ms)
        except InvalidRequestError, OverloadedError:
            return None  # The put's own coordinator meets the same error, and reports it.
