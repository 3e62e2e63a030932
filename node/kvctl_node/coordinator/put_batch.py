"""Batching of puts that arrive together and go to the same replicas (see `batch`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from kvctl_node.causality.causal_context import EMPTY_CONTEXT, CausalContext
from kvctl_node.causality.dvvset import encode_context
from kvctl_node.causality.idempotency import fingerprint_of
from kvctl_node.coordinator.base import CoordinatingNode, Origin
from kvctl_node.coordinator.batch import (
    Gathering,
    Grouping,
    RequestBatch,
    least_deadline_ms,
    named_level,
)
from kvctl_node.coordinator.fanout import keep_hints_here, spread
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.put import PutCoordinator
from kvctl_node.coordinator.put_responses import tell_written
from kvctl_node.coordinator.read_before_write import as_retry
from kvctl_node.coordinator.replica_plan import SlotChooser
from kvctl_node.coordinator.validation import RequestChecks
from kvctl_node.errors import OverloadedError
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, PutDone, PutKind, PutsDone, ReplyMessage
from kvctl_node.protocol.peer_messages import ReplicaPutAck, ReplicaPuts
from kvctl_node.replication.replica.bulk_insert import may_be_held, mint_new
from kvctl_node.replication.replica.local_replica import Minted
from kvctl_node.ring.partitioner import PlacedKeys

OVERHEAD_BYTES: Final = 64
"""Message overhead per put, excluding the key, object and idempotency log."""

_OVERWRITE, _BLIND = int(PutKind.OVERWRITE), int(PutKind.BLIND)


class PutBatch(RequestBatch[ClientPut, Minted]):
    """Coordinator for a batch of first-attempt puts, either all overwrites or all blind."""

    op = "put"
    agreement = ReplicaPutAck

    @property
    def overwrites(self) -> bool:
        """Whether the puts in this batch are overwrites."""
        return self._requests[0].kind == _OVERWRITE

    def _again(self, request: ClientPut) -> ClientPut:
        return as_retry(request)

    def start(self, now: Instant) -> None:
        quorum = self._defaults
        # An overwrite needs R replicas to confirm their previous record, which an ack does.
        self._begin(max(quorum.w, quorum.r) if self.overwrites else quorum.w)
        puts = []
        for request, minted in zip(self._requests, self._done_here, strict=True):
            record, base = minted.record, minted.base
            base_recent = fingerprint_of(base.recent)
            puts.append((request.key, record.content, record.recent, base.digest, base_recent))
        message = ReplicaPuts(self.id, puts, self._ends_ms, self.overwrites)
        spread(self.here, self.slots, message)
        if self.here.observer.active:
            self.here.observer.on_stored(self.id)
        if self.slots.only_far_centers_away:
            self._leave_hints()
        self._consider()

    def _leave_hints(self) -> None:
        """Store hints for the replicas in unreachable remote data centers."""
        here, available = self.here, self.slots.by_node
        owners = here.ring.map.owners
        for request, partition in zip(self._requests, self._partitions, strict=True):
            missing = tuple([node for node in owners[partition] if node not in available])
            keep_hints_here(here, missing, partition, request.key, self.began)

    def _answer_all(self, acked: tuple[str, ...]) -> None:
        """Respond to the puts. Consecutive puts with the same context share one reply.

        New keys that were stored together have the same context.
        """
        detached, name, degraded = self._apart, self.here.name, self.slots.degraded
        replies: list[ReplyMessage] = []
        context: CausalContext | None = None
        shared_ids: list[int] = []
        """The request IDs that share the last reply, or empty if it has only one."""
        for index, (request, minted) in enumerate(
            zip(self._requests, self._done_here, strict=True)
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
        self._tell_some(acked)

    def _tell_some(self, acked: tuple[str, ...]) -> None:
        """Record events for the batch's writes up to the sampling limit, and count the rest."""
        outbox, began_s = self.here.outbox, self.began.monotonic_s
        for position, (request, minted) in enumerate(
            zip(self._requests, self._done_here, strict=True)
        ):
            if position in self._apart:
                continue
            if not outbox.may_tell(began_s):
                detached_count = sum(index > position for index in self._apart)
                outbox.skipped_writes += len(self._requests) - position - detached_count
                break
            tell_written(outbox, request, minted, acked, self.slots)

    def _consider(self) -> None:
        super()._consider()
        acked, plan = self._quorum.acked, self.slots
        is_fully_replicated = len(acked) == len(plan.by_node) and not plan.degraded
        if self.overwrites and is_fully_replicated and not plan.other_row:
            note, detached = self.here.replica.shared.note, self._apart
            for index, minted in enumerate(self._done_here):
                if minted.may_shrink and index not in detached:
                    note(self._requests[index].key, minted.record)

    @property
    def _matters(self) -> bool:
        """Whether any replica has yet to acknowledge, and so may need a hint."""
        return not self._quorum.complete

    def _alone(self, at: int) -> PutCoordinator:
        request = self._requests[at]
        w = self._kept(request.w, self._defaults.w)
        request = msgspec.structs.replace(request, w=w, mode=self._default_mode)
        origin = Origin(self.origin.client, request.id)
        coordinator = PutCoordinator(
            self.here, request, self._partitions[at], self.slots, origin, self.began
        )
        coordinator.go_on(self._done_here[at], self._quorum, answered=self.answered)
        return coordinator


class PutBatching(NamedTuple):
    """A factory that stores the puts of a frame locally and groups them into batches."""

    here: CoordinatingNode
    slots: SlotChooser
    checks: RequestChecks
    table: RequestsInFlight

    def batches_of(
        self, client: bytes, requests: Sequence[ClientPut], now: Instant
    ) -> tuple[list[PutBatch], list[ClientPut]]:
        """Return the batches to start and the puts to coordinate individually. HOT PATH.

        Batched puts are already stored locally, and the others are not. A put is not batched if it
        is a retry, has a context, non-default options or a short deadline, if a primary is
        unreachable, or if the local record cannot be built on. The caller must ensure that local
        records are authoritative (`Replica.all_authoritative`).
        """
        here, validate = self.here, self.checks.refusal
        if not here.storage.accepts_writes():
            return [], list(requests)
        level = named_level(requests[0].w)
        batchable_w = (level,) if level else here.quorum.usual_w
        min_deadline_ms = least_deadline_ms(here, now)
        # Store overwrites first, because a blind put may mark a record as unverified.
        by_kind: dict[int, list[ClientPut]] = {_OVERWRITE: [], _BLIND: []}
        unbatched: list[ClientPut] = []
        for request in requests:
            if (
                request.kind in by_kind
                and request.deadline_ms >= min_deadline_ms
                and request.w in batchable_w
                and not (request.attempt or request.mode)
                and validate(request, now) is None
            ):
                by_kind[request.kind].append(request)
            else:
                unbatched.append(request)
        batches: list[PutBatch] = []
        for same_kind in filter(None, by_kind.values()):
            grouper: Grouping[ClientPut, Minted]
            grouper = Grouping(here, self.slots, level=level, reads=False)
            unbatched += self._store(same_kind, grouper, now)
            batches += [PutBatch(here, self.table, client, *part, now) for part in grouper.parts()]
        return batches, unbatched

    def _store(
        self, requests: Sequence[ClientPut], grouping: Grouping[ClientPut, Minted], now: Instant
    ) -> list[ClientPut]:
        """Store puts of one kind and add them to `grouper`. Return those that were not stored."""
        placed = self.here.ring.map.placed([request.key for request in requests])
        buckets = list(map(grouping.of, placed.partitions))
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
            bucket.members.append((request, partition, minted, size_bytes + OVERHEAD_BYTES))
        return unstored

    def _store_new(
        self,
        requests: Sequence[ClientPut],
        placed: PlacedKeys,
        gatherings: Sequence[Gathering[ClientPut, Minted] | None],
        now: Instant,
    ) -> dict[int, Minted]:
        """Bulk-insert the keys that have no local record, and return their versions by index."""
        replica = self.here.replica
        existing = may_be_held(replica, placed)
        new = [
            index
            for index, bucket in enumerate(gatherings)
            if bucket is not None and index not in existing
        ]
        minted = mint_new(replica, placed.at(new), [requests[index] for index in new], now.wall_ms)
        return dict(zip(new, minted, strict=True))

    def _store_one(self, request: ClientPut, partition: int, now: Instant) -> Minted | None:
        """Store a put whose key may already exist. Return None if it cannot be batched."""
        replica = self.here.replica
        if request.kind == _OVERWRITE:
            return replica.overwrite(partition, request, now.wall_ms)
        try:
            return replica.mint(partition, request, EMPTY_CONTEXT, now.wall_ms)
        except OverloadedError:
            return None
