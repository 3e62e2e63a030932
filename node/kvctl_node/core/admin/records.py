"""Reading a node's own records for `kvctl inspect`, without a quorum and without side effects.

A running node answers through `RecordHandlers`. For a node that is down, kvctl calls the same
functions on the node's disk.
"""

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.membership.identity import CLUSTER_MAP
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Instant, Position, Record
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.ports.storage import InspectableStore
from kvctl_node.protocol.inspect_messages import (
    INSPECT_KEY,
    INSPECT_RECORDS,
    CopyAnswer,
    CopyRequest,
    KeyPlacement,
    RecordsAnswer,
    RecordsRequest,
)
from kvctl_node.replication.replica.authority import load_data_loss
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.cluster_map import ClusterMap

PAGE_RECORDS_MAX = 1000
PAGE_BYTES_MAX = 1024 * 1024
"""A page is read in one turn, so these limits bound the delay for other requests."""


class RecordHandlers(msgspec.Struct, frozen=True):
    """The handlers of a running node, which reports corruption as it does on any read."""

    ring: ActiveRing
    replica: Replica

    def register(self, admin: AdminCommands) -> None:
        admin.register(INSPECT_KEY, self.on_inspect_key)
        admin.register(INSPECT_RECORDS, self.on_inspect_records)

    def on_inspect_key(self, request: CopyRequest, now: Instant) -> CopyAnswer:
        partition = self.ring.map.partition_of(request.key)
        ring = self.ring if self.replica.authority.knows_ring else None
        copy = _read_copy(self.replica.storage, ring, partition, request.key)
        if copy.error:
            self.replica.on_unreadable(partition)
        rebuilding = self._rebuild_reason(partition, request.key)
        return msgspec.structs.replace(copy, now_ms=now.wall_ms, rebuilding=rebuilding)

    def _rebuild_reason(self, partition: int, key: bytes) -> str:
        authority = self.replica.authority
        loss = authority.data_loss
        if loss is not None and (partition in authority.rebuilding or not authority.knows_ring):
            return loss.reason.value
        return RebuildReason.SOME_CORRUPT.value if key in authority.unverified_keys else ""

    def on_inspect_records(self, request: RecordsRequest, now: Instant) -> RecordsAnswer:
        page = read_page(self.replica.storage, request, self.ring.map.partitions, now.wall_ms)
        for partition in page.unreadable:
            self.replica.on_unreadable(partition)
        return page


def read_disk_copy(store: InspectableStore, partition: int, key: bytes) -> CopyAnswer:
    """Return a disk's record of a key, with the key's replicas in that disk's newest topology."""
    ring = None
    if document := store.metadata(CLUSTER_MAP):
        topology = ClusterMap.from_document(document)
        ring = ActiveRing("", topology.ring)
        ring.activate(topology)
    copy, loss = _read_copy(store, ring, partition, key), load_data_loss(store)
    if loss is None or (loss.partitions is not None and partition not in loss.partitions):
        return copy
    return msgspec.structs.replace(copy, rebuilding=loss.reason.value)


def read_page(
    store: InspectableStore, request: RecordsRequest, partitions: int, now_ms: int
) -> RecordsAnswer:
    """Return one page of the records in a store that has `partitions` token ranges."""
    page = store.scan(
        Position(*request.start),
        partitions,
        limit=PAGE_RECORDS_MAX,
        bytes_max=PAGE_BYTES_MAX,
        prefix=request.prefix,
        skip_corrupt=True,
    )
    records = zip(page.keys, page.records, strict=True)
    return RecordsAnswer(
        keys=list(page.keys),
        contents=[record.content for record in page.records],
        hints=[(key, _hint_targets(record)) for key, record in records if record.hints],
        unreadable=sorted(page.unreadable),
        problems=page.problems,
        next=page.next,
        now_ms=now_ms,
    )


def _read_copy(
    store: InspectableStore, ring: ActiveRing | None, partition: int, key: bytes
) -> CopyAnswer:
    placement = None if ring is None else _placement(ring, partition)
    try:
        record, stored_in = store.peek(partition, key)
    except CorruptRecordError as error:
        return CopyAnswer(error=error.message, placement=placement)
    if record is None:
        return CopyAnswer(placement=placement)
    return CopyAnswer(
        content=record.content,
        recent=record.recent,
        hints=_hint_targets(record),
        stored_in=stored_in,
        placement=placement,
    )


def _placement(ring: ActiveRing, partition: int) -> KeyPlacement:
    replicas = ring.map.owners[partition]
    old, new = ring.old_and_new(partition) or ((), ())
    return KeyPlacement(
        ring.map.epoch,
        replicas,
        pending=tuple(node for node in new if node not in replicas),
        former=tuple(node for node in old if node not in replicas),
    )


def _hint_targets(record: Record) -> tuple[str, ...]:
    return tuple(sorted(hint.target for hint in record.hints))
