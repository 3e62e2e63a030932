"""Puts that came together and are stored by the same replicas (`request_batch`)."""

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
"""Of a put in a message, besides key, object and requests."""

_OVERWRITE, _BLIND = int(PutKind.OVERWRITE), int(PutKind.BLIND)


class PutBatch(RequestBatch[ClientPut, Minted]):
    """Coordinates first attempts of puts: all of them overwrite, or none does."""

    op = "put"
    agreement = ReplicaPutAck

    @property
    def overwrites(self) -> bool:
        """Whether its puts overwrite."""
        return self._requests[0].kind == _OVERWRITE

    def _again(self, request: ClientPut) -> ClientPut:
        return as_retry(request)

    def start(self, now: Instant) -> None:
        quorum = self._defaults
        # Overwriting needs R witnesses of what was there, and an acknowledgement is one.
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
        """For the owners in a dark data center."""
        here, there = self.here, self.slots.by_node
        owners = here.ring.map.owners
        for request, partition in zip(self._requests, self._partitions, strict=True):
            missing = tuple([one for one in owners[partition] if one not in there])
            keep_hints_here(here, missing, partition, request.key, self.began)

    def _answer_all(self, acked: tuple[str, ...]) -> None:
        """Those that were minted together, as new keys are, have one context and share a reply."""
        apart, name, degraded = self._apart, self.here.name, self.slots.degraded
        replies: list[ReplyMessage] = []
        context: CausalContext | None = None
        sharing: list[int] = []
        """The ids that the last reply is for, once they are several."""
        for at, (request, minted) in enumerate(zip(self._requests, self._done_here, strict=True)):
            if at in apart:
                continue
            if minted.answer is not context:
                context, sharing = minted.answer, []
                encoded = encode_context(context)
                done = PutDone(request.id, encoded, minted.versions, name, acked, {}, degraded)
                replies.append(done)
                continue
            if not sharing:
                sharing = [done.id]
                replies[-1] = PutsDone(sharing, done)
            sharing.append(request.id)
        self.here.outbox.reply_all(self.origin.client, replies)
        self._tell_some(acked)

    def _tell_some(self, acked: tuple[str, ...]) -> None:
        """Of the first few writes, unless there were many just now."""
        outbox, began_s = self.here.outbox, self.began.monotonic_s
        for at, (request, minted) in enumerate(zip(self._requests, self._done_here, strict=True)):
            if at in self._apart:
                continue
            if not outbox.may_tell(began_s):
                answered_apart = sum(index > at for index in self._apart)
                outbox.skipped_writes += len(self._requests) - at - answered_apart
                break
            tell_written(outbox, request, minted, acked, self.slots)

    def _consider(self) -> None:
        super()._consider()
        acked, slots = self._quorum.acked, self.slots
        is_everywhere = len(acked) == len(slots.by_node) and not slots.degraded
        if self.overwrites and is_everywhere and not slots.other_row:
            note, apart = self.here.replica.shared.note, self._apart
            for at, minted in enumerate(self._done_here):
                if minted.may_shrink and at not in apart:
                    note(self._requests[at].key, minted.record)

    @property
    def _matters(self) -> bool:
        """A hint is kept for whoever did not acknowledge, whether the client has its answer or
        not."""
        return not self._quorum.complete

    def _alone(self, at: int) -> PutCoordinator:
        request = self._requests[at]
        w = self._kept(request.w, self._defaults.w)
        request = msgspec.structs.replace(request, w=w, mode=self._default_mode)
        origin = Origin(self.origin.client, request.id)
        one = PutCoordinator(
            self.here, request, self._partitions[at], self.slots, origin, self.began
        )
        one.go_on(self._done_here[at], self._quorum, answered=self.answered)
        return one


class PutBatching(NamedTuple):
    """Makes batches of the puts of a frame."""

    here: CoordinatingNode
    slots: SlotChooser
    checks: RequestChecks
    table: RequestsInFlight

    def batches_of(
        self, client: bytes, requests: Sequence[ClientPut], now: Instant
    ) -> tuple[list[PutBatch], list[ClientPut]]:
        """Batches, stored here and to be started, and the puts that have to go alone and were not
        stored. HOT PATH.

        A put goes alone if anything about it is special: what it asks for, how long it may take, an
        owner that is away, a retry, a context, or a copy here on which it cannot build. The caller
        has made sure that copies are authoritative (`Replica.all_authoritative`).
        """
        here, reason_against = self.here, self.checks.refusal
        if not here.storage.accepts_writes():
            return [], list(requests)
        level = named_level(requests[0].w)
        usual_w = (level,) if level else here.quorum.usual_w
        least_ms = least_deadline_ms(here, now)
        # Overwrites come first: to store the others may put a copy in doubt.
        by_kind: dict[int, list[ClientPut]] = {_OVERWRITE: [], _BLIND: []}
        alone: list[ClientPut] = []
        for request in requests:
            if (
                request.kind in by_kind
                and request.deadline_ms >= least_ms
                and request.w in usual_w
                and not (request.attempt or request.mode)
                and reason_against(request, now) is None
            ):
                by_kind[request.kind].append(request)
            else:
                alone.append(request)
        batches: list[PutBatch] = []
        for of_kind in filter(None, by_kind.values()):
            grouping: Grouping[ClientPut, Minted]
            grouping = Grouping(here, self.slots, level=level, reads=False)
            alone += self._store(of_kind, grouping, now)
            batches += [PutBatch(here, self.table, client, *part, now) for part in grouping.parts()]
        return batches, alone

    def _store(
        self, requests: Sequence[ClientPut], grouping: Grouping[ClientPut, Minted], now: Instant
    ) -> list[ClientPut]:
        """Store puts of one kind and gather them by their replicas; returns those that were not."""
        placed = self.here.ring.map.placed([request.key for request in requests])
        gatherings = list(map(grouping.of, placed.partitions))
        minted_new = self._store_new(requests, placed, gatherings, now)
        left: list[ClientPut] = []
        for at, (request, partition) in enumerate(zip(requests, placed.partitions, strict=True)):
            gathering = gatherings[at]
            if gathering is None:
                left.append(request)
                continue
            minted = minted_new.get(at) or self._store_one(request, partition, now)
            if minted is None:
                left.append(request)
                continue
            record = minted.record
            size_bytes = len(request.key) + len(record.content) + len(record.recent)
            gathering.members.append((request, partition, minted, size_bytes + OVERHEAD_BYTES))
        return left

    def _store_new(
        self,
        requests: Sequence[ClientPut],
        placed: PlacedKeys,
        gatherings: Sequence[Gathering[ClientPut, Minted] | None],
        now: Instant,
    ) -> dict[int, Minted]:
        """Keys of which nothing is here are stored together. Returns them by their indices."""
        replica = self.here.replica
        held = may_be_held(replica, placed)
        new = [at for at, one in enumerate(gatherings) if one is not None and at not in held]
        minted = mint_new(replica, placed.at(new), [requests[at] for at in new], now.wall_ms)
        return dict(zip(new, minted, strict=True))

    def _store_one(self, request: ClientPut, partition: int, now: Instant) -> Minted | None:
        """Store it over or beside what is here; None if that is not to be done in a batch."""
        replica = self.here.replica
        if request.kind == _OVERWRITE:
            return replica.overwrite(partition, request, now.wall_ms)
        try:
            return replica.mint(partition, request, EMPTY_CONTEXT, now.wall_ms)
        except OverloadedError:
            return None
