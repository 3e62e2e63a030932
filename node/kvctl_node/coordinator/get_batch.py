"""Batching of gets that arrive together and query the same replicas (see `batch`)."""

from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from kvctl_node.causality.dvvset import EXPIRY_TAG
from kvctl_node.causality.expiry import hide_expired
from kvctl_node.coordinator.base import CoordinatingNode, client_origin
from kvctl_node.coordinator.batch import (
    BatchEntry,
    BatchGrouper,
    RequestBatch,
    extract_level,
    min_batch_deadline_ms,
)
from kvctl_node.coordinator.get import GetCoordinator
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.replica_plan import ReplicaPlanner
from kvctl_node.coordinator.validation import RequestValidator, record_too_large
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Instant, Record
from kvctl_node.protocol.client_messages import ClientGet, GetDone, RepairMode
from kvctl_node.protocol.peer_messages import ObjectGet, ReplicaGets, ReplicaSame
from kvctl_node.replication.replica.local_replica import NO_RECORD

OVERHEAD_BYTES = 32
"""Message overhead per get, excluding the key."""


class GetBatch(RequestBatch[ClientGet, Record]):
    """Coordinator for a batch of gets that use default options and authoritative records.

    The local result for a key that is known to be absent is `NO_RECORD`.
    """

    op = "get"
    ack_type = ReplicaSame

    def start(self, now: Instant) -> None:
        self._start_quorum(self._defaults.r)
        message = ReplicaGets(
            self.id,
            [
                ObjectGet(request.key, record.digest)
                for request, record in zip(self._requests, self._local_results, strict=True)
            ],
            self._last_deadline_ms,
        )
        self.here.outbox.send_to_all(self.plan.others, message)
        self._check_progress()

    def _respond_to_all(self, acked: tuple[str, ...]) -> None:
        name, detached, now_ms = self.here.name, self._detached, self.began.wall_ms
        records = enumerate(zip(self._requests, self._local_results, strict=True))
        self.here.outbox.reply_all(
            self.origin.client,
            [
                GetDone(
                    request.id,
                    # The inline test saves a call for nearly all records that do not expire.
                    hide_expired(record.content, now_ms)
                    if EXPIRY_TAG in record.content
                    else record.content,
                    name,
                    acked,
                    wall_ms=now_ms,
                )
                for index, (request, record) in records
                if index not in detached
            ],
        )
        self.here.meter.on_served("get", self.began.monotonic_s, self.size)

    def _create_coordinator(self, index: int) -> GetCoordinator:
        request = self._requests[index]
        r = self._pin_quorum(self.here.quorum.reads[request.r].level, self._defaults.r)
        request = msgspec.structs.replace(request, r=r, mode=self._default_mode)
        origin = client_origin(self.origin.client, request, self.began)
        coordinator = GetCoordinator(
            self.here, request, self._partitions[index], self.plan, origin, self.began
        )
        record = self._local_results[index]
        local = None if record is NO_RECORD else record
        coordinator.resume(local, self._quorum, answered=self.answered)
        return coordinator


class GetBatcher(NamedTuple):
    """A factory that groups the gets of a frame into batches."""

    here: CoordinatingNode
    planner: ReplicaPlanner
    validator: RequestValidator
    table: RequestsInFlight

    def make_batches(
        self, client: bytes, requests: Sequence[ClientGet], now: Instant
    ) -> tuple[list[GetBatch], list[ClientGet]]:
        """Return the batches to start and the gets to coordinate individually. HOT PATH.

        A get is not batched if it has non-default options or a short deadline, if a primary is
        unreachable, if its result may be stale, or if the local record is corrupt or its absence
        proves nothing. A get whose record exceeds its `bytes_max` is rejected. The caller must
        ensure that local records are authoritative (`ReplicaAuthority.all_authoritative`).

        A get without read repair can be batched, because only a detached get ever repairs.
        """
        here, table, validate = self.here, self.table, self.validator.validate
        read, partition_of, moving = here.storage.get, here.ring.map.partition_of, here.ring.moving
        level = extract_level(requests[0].r)
        batchable_r = (level,) if level else here.quorum.default_r_values
        min_deadline_ms = min_batch_deadline_ms(here, now)
        grouper: BatchGrouper[ClientGet, Record] = BatchGrouper(
            here, self.planner, level=level, reads=True
        )
        unbatched: list[ClientGet] = []
        for request in requests:
            key = request.key
            if (
                request.deadline_ms >= min_deadline_ms
                and request.r in batchable_r
                and (not request.repair or request.repair == RepairMode.NONE)
                and not (request.mode or request.explain or request.lists)
                and validate(request, now) is None
            ):
                partition = partition_of(key)
                bucket = grouper.bucket_for(partition)
                if bucket is not None and not (
                    partition in moving and self._may_be_stale(request, partition, now)
                ):
                    try:
                        record = read(partition, key) or self._confirm_absence(partition, key)
                    except CorruptRecordError:
                        record = None
                    if record is not None:
                        if 0 < request.bytes_max < len(record.content):
                            failed = record_too_large(request, len(record.content))
                            here.outbox.reply(client, failed)
                            continue
                        size_bytes = len(key) + OVERHEAD_BYTES
                        bucket.entries.append(BatchEntry(request, partition, record, size_bytes))
                        continue
            unbatched.append(request)
        parts = grouper.batches()
        return [GetBatch(here, table, client, *part, now) for part in parts], unbatched

    def _may_be_stale(self, request: ClientGet, partition: int, now: Instant) -> bool:
        level = self.here.quorum.reads[request.r].level
        return bool(self.planner.find_missing_pending(partition, request.mode, level, now))

    def _confirm_absence(self, partition: int, key: bytes) -> Record | None:
        """Return `NO_RECORD` if the lack of a local record counts toward R, or else None."""
        here = self.here
        counts = here.ring.owns(partition) and here.replica.authority.answers_for(partition, key)
        return NO_RECORD if counts else None
