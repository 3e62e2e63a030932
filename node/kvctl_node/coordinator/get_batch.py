"""Gets that came together and ask the same replicas (`request_batch`)."""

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
"""Of a get in a message, besides its key."""


class GetBatch(RequestBatch[ClientGet, Record]):
    """Coordinates gets without special options, on authoritative copies."""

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
        name, apart = self.here.name, self._apart
        copies = enumerate(zip(self._requests, self._done_here, strict=True))
        self.here.outbox.reply_all(
            self.origin.client,
            [
                GetDone(request.id, record.content, name, acked)
                for at, (request, record) in copies
                if at not in apart
            ],
        )

    def _alone(self, at: int) -> GetCoordinator:
        request = self._requests[at]
        r = self._kept(request.r, self._defaults.r)
        request = msgspec.structs.replace(request, r=r, mode=self._default_mode)
        origin = Origin(self.origin.client, request.id)
        one = GetCoordinator(
            self.here, request, self._partitions[at], self.slots, origin, self.began
        )
        one.go_on(self._done_here[at], self._quorum, answered=self.answered)
        return one


class GetBatching(NamedTuple):
    """Makes batches of the gets of a frame."""

    here: CoordinatingNode
    slots: SlotChooser
    checks: RequestChecks
    table: RequestsInFlight

    def batches_of(
        self, client: bytes, requests: Sequence[ClientGet], now: Instant
    ) -> tuple[list[GetBatch], list[ClientGet]]:
        """Batches to be started, and the gets that have to go alone. HOT PATH.

        A get goes alone if anything about it is special: what it asks for, how long it may take, an
        owner that is away, or a copy here that is missing or damaged. The caller has made sure that
        copies are authoritative (`Replica.all_authoritative`).
        """
        here, table, reason_against = self.here, self.table, self.checks.refusal
        read, partition_of = here.storage.get, here.ring.map.partition_of
        level = named_level(requests[0].r)
        usual_r = (level,) if level else here.quorum.usual_r
        least_ms = least_deadline_ms(here, now)
        grouping: Grouping[ClientGet, Record] = Grouping(here, self.slots, level=level, reads=True)
        alone: list[ClientGet] = []
        for request in requests:
            key = request.key
            if (
                request.deadline_ms >= least_ms
                and request.r in usual_r
                and not (request.mode or request.repair or request.explain or request.lists)
                and reason_against(request, now) is None
            ):
                partition = partition_of(key)
                gathering = grouping.of(partition)
                if gathering is not None:
                    try:
                        record = read(partition, key)
                    except CorruptRecordError:
                        record = None
                    if record is not None:
                        size_bytes = len(key) + OVERHEAD_BYTES
                        gathering.members.append((request, partition, record, size_bytes))
                        continue
            alone.append(request)
        parts = grouping.parts()
        return [GetBatch(here, table, client, *part, now) for part in parts], alone
