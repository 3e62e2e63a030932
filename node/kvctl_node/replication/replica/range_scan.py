"""The replica side of a scan: one page of local records in (partition, key) order."""

from __future__ import annotations

from msgspec.structs import replace

from kvctl_node.causality.dvvset import decode_object, encode_object
from kvctl_node.ports import Position
from kvctl_node.protocol.peer_messages import ReplicaScan, ReplicaScanReply, ScanEntry
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.active_ring import ActiveRing

PAGE_KEYS_MAX = 512
PAGE_BYTES_MAX = 1024 * 1024
KEYS_ONLY_READ_FACTOR = 8
"""A page without values may read this multiple of `PAGE_BYTES_MAX` from storage."""
SMALL_OBJECT_BYTES = 512
"""Up to this size, an object is sent as it is stored, which saves decoding it."""
CONFLICTS_SORTED_MAX = 20_000
"""Above this many conflicted keys, scanning all keys is cheaper than sorting them per page."""
END_OF_SCAN = Position(-1, b"")
"""The position that a reply carries after the last page."""


def read_range(ring: ActiveRing, replica: Replica, scan: ReplicaScan) -> ReplicaScanReply:
    """Return the next page of local records that match the scan's prefix.

    An empty page does not imply the end of the scan. With `conflicts_only`, keys without siblings
    may be omitted. Raise `CorruptRecordError` if a record is unreadable.
    """
    if scan.strays_only and not _may_hold_strays(ring, replica, scan.partition):
        return ReplicaScanReply(scan.id, (), *END_OF_SCAN)
    use_conflict_list = scan.conflicts_only and len(replica.conflicted) <= CONFLICTS_SORTED_MAX
    read = _read_conflicts if use_conflict_list else _read_all
    start, limit = Position(scan.partition, scan.key), min(scan.limit, PAGE_KEYS_MAX)
    bytes_max = PAGE_BYTES_MAX * (KEYS_ONLY_READ_FACTOR if scan.keys_only else 1)
    entries, after = read(replica, start, scan.prefix, limit, bytes_max)
    if scan.keys_only:
        entries, after = _strip_values(entries, after)
    all_unverified = sorted(replica.authority.unverified_partitions())
    unverified = tuple(
        partition for partition in all_unverified if after is None or partition <= after.partition
    )
    return ReplicaScanReply(scan.id, tuple(entries), *(after or END_OF_SCAN), unverified)


def _strip_values(
    entries: list[ScanEntry], after: Position | None
) -> tuple[list[ScanEntry], Position | None]:
    """Return as many entries as fit in a page without their values, and the next position.

    A merge identifies versions by their dots, so the stripped objects merge as the originals do.
    They must never be stored.
    """
    page: list[ScanEntry] = []
    total_bytes = 0
    for entry in entries:
        if total_bytes >= PAGE_BYTES_MAX:
            return page, Position(entry.partition, entry.key)
        page.append(entry if len(entry.content) <= SMALL_OBJECT_BYTES else _strip_entry(entry))
        total_bytes += len(page[-1].content)
    return page, after


def _strip_entry(entry: ScanEntry) -> ScanEntry:
    stored = decode_object(entry.content)
    siblings = [
        replace(sibling, value=b"") if sibling.value else sibling for sibling in stored.siblings
    ]
    return replace(entry, content=encode_object(replace(stored, siblings=tuple(siblings))))


def _may_hold_strays(ring: ActiveRing, replica: Replica, first: int) -> bool:
    """Return whether a range from `first` onward may have records that this node does not own."""
    merkle = replica.merkle
    return not all(
        ring.owns(partition) or merkle.is_empty(partition)
        for partition in range(first, merkle.partitions)
    )


def _read_all(
    replica: Replica, start: Position, prefix: bytes, limit: int, bytes_max: int
) -> tuple[list[ScanEntry], Position | None]:
    """Return a page of records and the position of the next page."""
    page = replica.storage.scan(
        start, replica.merkle.partitions, prefix=prefix, limit=limit, bytes_max=bytes_max
    )
    entries = [
        ScanEntry(partition, key, record.content, record.recent)
        for partition, key, record in page.entries
    ]
    return entries, page.next


def _read_conflicts(
    replica: Replica, start: Position, prefix: bytes, limit: int, bytes_max: int
) -> tuple[list[ScanEntry], Position | None]:
    """Return a page and the next position, reading only the keys known to have siblings."""
    positions = sorted(
        position
        for key in replica.conflicted
        if key.startswith(prefix)
        and (position := Position(partition_of(key, replica.merkle.partitions), key)) >= start
    )
    entries: list[ScanEntry] = []
    total_bytes = 0
    for position in positions:
        if len(entries) == limit or total_bytes >= bytes_max:
            return entries, position
        record = replica.storage.get(*position)
        if record is not None:
            entries.append(ScanEntry(*position, record.content, record.recent))
            total_bytes += len(record.content) + len(record.recent)
    return entries, None
