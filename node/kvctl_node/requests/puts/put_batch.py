"""Puts that came together and are stored by the same replicas (`request_batch`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from kvctl_node.causality.causal_context import CausalContext
from kvctl_node.causality.siblings import encode_context
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import ClientPut, PutDone, PutKind, PutsDone, ReplyMessage
from kvctl_node.protocol.peer_messages import ReplicaPutAck, ReplicaPuts
from kvctl_node.requests.checks import RequestChecks
from kvctl_node.requests.in_flight import RequestsInFlight
from kvctl_node.requests.puts.prior_read import as_retry
from kvctl_node.requests.puts.put_answers import tell_written
from kvctl_node.requests.puts.put_coordinator import PutCoordinator
from kvctl_node.requests.puts.put_storing import Puts, PutStoring, Stored, Waiting
from kvctl_node.requests.puts.sending import keep_hints_here, spread
from kvctl_node.requests.request import CoordinatingNode, Origin
from kvctl_node.requests.request_batch import (
    Grouping,
    Member,
    RequestBatch,
    least_deadline_ms,
    level_of,
)
from kvctl_node.requests.slots import SlotChooser, Slots

_OVERWRITE: Final = int(PutKind.OVERWRITE)
_WITH_CONTEXT: Final = frozenset((int(PutKind.CONTEXT), int(PutKind.RESTORE)))


class PutBatch(RequestBatch[ClientPut, Stored]):
    """Coordinates first attempts of puts: all of them overwrite, or none does."""

    op = "put"
    agreement = ReplicaPutAck

    def __init__(
        self,
        here: CoordinatingNode,
        table: RequestsInFlight,
        client: bytes,
        slots: Slots,
        members: Sequence[Member[ClientPut, Stored]],
        now: Instant,
        *,
        overwrites: bool,
    ) -> None:
        super().__init__(here, table, client, slots, members, now)
        self.overwrites = overwrites
        """Whether its puts overwrite."""

    def _again(self, request: ClientPut) -> ClientPut:
        return as_retry(request)

    def start(self, now: Instant) -> None:
        quorum = self._defaults
        # Overwriting needs R witnesses of what was there, and an acknowledgement is one.
        self._begin(max(quorum.w, quorum.r) if self.overwrites else quorum.w)
        puts = []
        for request, stored in zip(self._requests, self._done_here, strict=True):
            minted = stored.minted
            content, recent = minted.record.content, minted.record.recent
            puts.append((request.key, content, recent, minted.base, minted.base_recent))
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
        for at, (request, stored) in enumerate(zip(self._requests, self._done_here, strict=True)):
            if at in apart:
                continue
            minted = stored.minted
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
        for at, (request, stored) in enumerate(zip(self._requests, self._done_here, strict=True)):
            if at in self._apart:
                continue
            if not outbox.may_tell(began_s):
                break
            tell_written(outbox, request, stored.minted, acked, self.slots)

    def _consider(self) -> None:
        super()._consider()
        acked, slots = self._quorum.acked, self.slots
        is_everywhere = len(acked) == len(slots.by_node) and not slots.degraded
        if self.overwrites and is_everywhere and not slots.other_row:
            note, apart = self.here.replica.shared.note, self._apart
            for at, stored in enumerate(self._done_here):
                if stored.minted.may_shrink and at not in apart:
                    note(self._requests[at].key, stored.minted.record)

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
        stored = self._done_here[at]
        one.go_on(stored.minted, stored.before, self._quorum, answered=self.answered)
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
        owner that is away, a retry, a context, or a copy here on which it cannot build.
        """
        here, reason_against = self.here, self.checks.refusal
        level = level_of(requests[0].w)
        usual_w = (level,) if level else here.quorum.usual_w
        least_ms = least_deadline_ms(here, now)
        placed = here.ring.map.placed([request.key for request in requests])
        overwriting: Puts = Grouping(here, self.slots, level=level, reads=False)
        adding: Puts = Grouping(here, self.slots, level=level, reads=False)
        to_overwrite: list[Waiting] = []
        to_add: list[Waiting] = []
        alone: list[ClientPut] = []
        for at, (request, partition) in enumerate(zip(requests, placed.partitions, strict=True)):
            kind, gathering = request.kind, None
            if not (
                kind in _WITH_CONTEXT
                or request.deadline_ms < least_ms
                or request.attempt
                or request.w not in usual_w
                or request.mode
                or reason_against(request, now) is not None
            ):
                gathering = (overwriting if kind == _OVERWRITE else adding).of(partition)
            if gathering is None:
                alone.append(request)
            else:
                (to_overwrite if kind == _OVERWRITE else to_add).append((at, request, gathering))
        alone += PutStoring(here, to_overwrite, placed, now, overwrites=True).run()
        alone += PutStoring(here, to_add, placed, now, overwrites=False).run()
        batches = [
            PutBatch(here, self.table, client, *part, now, overwrites=grouping is overwriting)
            for grouping in (overwriting, adding)
            for part in grouping.parts()
        ]
        return batches, alone
