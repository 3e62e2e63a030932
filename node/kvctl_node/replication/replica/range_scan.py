"""The replica side of a scan: one page of local records in (partition, key) order."""

from collections.abc import Container, Iterable, Iterator
from itertools import groupby

from msgspec.structs import replace

from kvctl_node.causality.dvvset import decode_object, encode_object
from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position, Record, ScanPage, StoredEntry
from kvctl_node.protocol.peer_messages import ReplicaScan, ReplicaScanReply, ScanEntry
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.ring.partitioner import partition_of
from kvctl_node.topology.active_ring import ActiveRing

PAGE_KEYS_MAX = 2048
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
    may be omitted. A digest read also returns hashes (see `coordinator.scan_digests`). Raise
    `CorruptRecordError` if a record is unreadable, unless the scan may skip it.
    """
    stop = replica.merkle.partitions
    at_stop = None
    if scan.partition < scan.stop_partition < stop:
        stop, at_stop = scan.stop_partition, Position(scan.stop_partition, b"")
    if scan.strays_only and not _may_hold_strays(ring, replica, range(scan.partition, stop)):
        return ReplicaScanReply(scan.id, (), *(at_stop or END_OF_SCAN))
    limit = min(scan.limit, PAGE_KEYS_MAX)
    bytes_max = PAGE_BYTES_MAX * (KEYS_ONLY_READ_FACTOR if scan.keys_only else 1)
    sent: dict[int, bytes] = {}
    omitted: dict[int, bytes] = {}
    if scan.conflicts_only and len(replica.conflicted) <= CONFLICTS_SORTED_MAX:
        page = _read_conflicts(replica, scan, limit, bytes_max)
        after = page.next
    elif scan.hash_only is not None:
        ranges = range(scan.partition, stop)
        sent = range_hashes(replica, ranges)
        omitted = {number: sent.pop(number) for number in sent.keys() & scan.hash_only}
        skipped = {*omitted, *filter(replica.merkle.is_empty, sent)}
        page = _read_spans(replica, scan, _spans_to_read(ranges, skipped), limit, bytes_max)
        after = page.next or at_stop
    else:
        page = replica.storage.scan(
            Position(scan.partition, scan.key),
            stop,
            prefix=scan.prefix,
            limit=limit,
            bytes_max=bytes_max,
            skip_corrupt=scan.skip_corrupt,
        )
        after = page.next or at_stop
    contents = [record.content for record in page.records]
    logs = [record.recent for record in page.records]
    entries = list(map(ScanEntry, page.partitions, page.keys, contents, logs))
    if scan.keys_only:
        entries, after = _strip_values(entries, after)
    all_unverified = sorted(replica.authority.unverified_partitions() | page.unreadable)
    unverified = tuple(
        partition for partition in all_unverified if after is None or partition <= after.partition
    )
    return ReplicaScanReply(
        scan.id, tuple(entries), *(after or END_OF_SCAN), unverified, sent, omitted
    )


def range_hashes(replica: Replica, ranges: range) -> dict[int, bytes]:
    """Return the Merkle hash of each of these ranges that has a trustworthy one.

    The tree has none for a range that is unbuilt or corrupt. It may also lag behind storage while
    an SSTable is quarantined or a range is unverified.
    """
    merkle, authority = replica.merkle, replica.authority
    if authority.quarantined_tables:
        return {}
    unverified = authority.unverified_partitions()
    return {
        partition: merkle.partition_hash(partition)
        for partition in ranges
        if merkle.is_built(partition) and partition not in unverified
    }


def _spans_to_read(ranges: range, skipped: Container[int]) -> Iterator[tuple[int, int]]:
    """Yield (first, stop) for each run of ranges that are not skipped."""
    for is_skipped, run in groupby(ranges, skipped.__contains__):
        if not is_skipped:
            partitions = list(run)
            yield partitions[0], partitions[-1] + 1


def _read_spans(
    replica: Replica,
    scan: ReplicaScan,
    spans: Iterable[tuple[int, int]],
    limit: int,
    bytes_max: int,
) -> ScanPage:
    """Return one page from several spans of ranges, which share its limits."""
    partitions: list[int] = []
    keys: list[bytes] = []
    records: list[Record] = []
    for first, stop in spans:
        start = max(Position(first, b""), Position(scan.partition, scan.key))
        if len(keys) == limit or bytes_max <= 0:
            return ScanPage(partitions, keys, records, start)
        part = replica.storage.scan(
            start, stop, prefix=scan.prefix, limit=limit - len(keys), bytes_max=bytes_max
        )
        bytes_max -= sum([len(record.content) for record in part.records])
        if keys and bytes_max < 0:  # Only the first record of a page may exceed the limit.
            return ScanPage(partitions, keys, records, start)
        partitions += part.partitions
        keys += part.keys
        records += part.records
        if part.next is not None:
            return ScanPage(partitions, keys, records, part.next)
    return ScanPage(partitions, keys, records, None)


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


def _may_hold_strays(ring: ActiveRing, replica: Replica, partitions: range) -> bool:
    """Return whether this node may have records in one of `partitions` that it does not own."""
    merkle = replica.merkle
    return not all(ring.owns(partition) or merkle.is_empty(partition) for partition in partitions)


def _read_conflicts(replica: Replica, scan: ReplicaScan, limit: int, bytes_max: int) -> ScanPage:
    """Return a page, reading only the keys known to have siblings."""
    start = Position(scan.partition, scan.key)
    positions = sorted(
        position
        for key in replica.conflicted
        if key.startswith(scan.prefix)
        and (position := Position(partition_of(key, replica.merkle.partitions), key)) >= start
    )
    entries: list[StoredEntry] = []
    skipped: set[int] = set()
    total_bytes = 0
    for position in positions:
        if len(entries) == limit or total_bytes >= bytes_max:
            return ScanPage.from_entries(entries, position, skipped)
        try:
            record = replica.storage.get(*position)
        except CorruptRecordError:
            if not scan.skip_corrupt:
                raise
            skipped.add(position.partition)
            continue
        if record is not None:
            entries.append(StoredEntry(*position, record))
            total_bytes += len(record.content) + len(record.recent)
    return ScanPage.from_entries(entries, None, skipped)
