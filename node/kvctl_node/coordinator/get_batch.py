"""Batching of gets that arrive together and query the same replicas (see `batch`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from kvctl_node.coordinator.base import CoordinatingNode, Origin
from kvctl_node.coordinator.batch import Grouping, RequestBatch, least_deadline_ms, named_level
from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.replica_plan import SlotChooser
from kvctl_node.coordinator.validation import RequestChecks
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.client_messages import ClientGet, GetDone
from kvctl_node.protocol.peer_messages import ReplicaGets, ReplicaSame

OVERHEAD_BYTES = 32
"""Message overhead per get, excluding the key."""


class GetBatch(RequestBatch[ClientGet, Record]):
    """Coordinator for a batch of gets that use default options and authoritative records."""

    op = "get"
    agreement = ReplicaSame

    def start(self, now: Instant) -> None:
        self._begin(self._defaults.r)
        message = ReplicaGets(
            self.id,
            [
                (request.key, record.digest)
                for request, record in zip(self._requests, self._done_here, strict=True)
            ],
            self._ends_ms,
        )
        self.here.outbox.send_to_all(self.slots.others, message)
        self._consider()

    def _answer_all(self, acked: tuple[str, ...]) -> None:
        name, detached = self.here.name, self._apart
        records = enumerate(zip(self._requests, self._done_here, strict=True))
        self.here.outbox.reply_all(
            self.origin.client,
            [
                GetDone(request.id, record.content, name, acked)
                for index, (request, record) in records
                if index not in detached
            ],
        )

    def _alone(self, at: int) -> GetCoordinator:
        request = self._requests[at]
        r = self._kept(request.r, self._defaults.r)
        request = msgspec.structs.replace(request, r=r, mode=self._default_mode)
        origin = Origin(self.origin.client, request.id)
        coordinator = GetCoordinator(
            self.here, request, self._partitions[at], self.slots, origin, self.began
        )
        coordinator.go_on(self._done_here[at], self._quorum, answered=self.answered)
        return coordinator


class GetBatching(NamedTuple):
    """A factory that groups the gets of a frame into batches."""

    here: CoordinatingNode
    slots: SlotChooser
    checks: RequestChecks
    table: RequestsInFlight

    def batches_of(
        self, client: bytes, requests: Sequence[ClientGet], now: Instant
    ) -> tuple[list[GetBatch], list[ClientGet]]:
        """Return the batches to start and the gets to coordinate individually. HOT PATH.

        A get is not batched if it has non-default options or a short deadline, if a primary is
        unreachable, or if the local record is missing or corrupt. The caller must ensure that local
        records are authoritative (`Replica.all_authoritative`).
        """
        here, table, validate = self.here, self.table, self.checks.refusal
        read, partition_of = here.storage.get, here.ring.map.partition_of
        level = named_level(requests[0].r)
        batchable_r = (level,) if level else here.quorum.usual_r
        min_deadline_ms = least_deadline_ms(here, now)
        grouper: Grouping[ClientGet, Record] = Grouping(here, self.slots, level=level, reads=True)
        unbatched: list[ClientGet] = []
        for request in requests:
            key = request.key
            if (
                request.deadline_ms >= min_deadline_ms
                and request.r in batchable_r
                and not (request.mode or request.repair or request.explain or request.lists)
                and validate(request, now) is None
            ):
                partition = partition_of(key)
                bucket = grouper.of(partition)
                if bucket is not None:
                    try:
                        record = read(partition, key)
                    except CorruptRecordError:
                        record = None
                    if record is not None:
                        size_bytes = len(key) + OVERHEAD_BYTES
                        bucket.members.append((request, partition, record, size_bytes))
                        continue
            unbatched.append(request)
        parts = grouper.parts()
        return [GetBatch(here, table, client, *part, now) for part in parts], unbatched
