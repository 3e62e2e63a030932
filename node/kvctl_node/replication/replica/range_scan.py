"""One page of what this node holds, in (partition, key) order: its part of a scan."""

from __future__ import annotations

from kvctl_node.ports import Position
from kvctl_node.protocol.peer_messages import ReplicaScan, ReplicaScanReply
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.ring.partitioner import partition_of

PAGE_KEYS_MAX = 512
PAGE_BYTES_MAX = 1024 * 1024
CONFLICTS_SORTED_MAX = 20_000
"""With more keys in conflict, a page of all keys is cheaper than to sort these for each page."""
THE_END = Position(-1, b"")
"""Where a scan goes on, as messages say it, after its last page."""

Entry = tuple[int, bytes, bytes, bytes]
"""(partition, key, encoded object, its recent requests, encoded)."""


def read_range(replica: Replica, scan: ReplicaScan) -> ReplicaScanReply:
    """What this node holds from the scan's place on that begins with its prefix.

    A page may be empty and yet not the end. With `conflicts_only` it may leave out keys whose copy
    has no siblings. Raises `CorruptRecordError`.
    """
    is_listed = scan.conflicts_only and len(replica.conflicted) <= CONFLICTS_SORTED_MAX
    read = _read_conflicts if is_listed else _read_all
    start, limit = Position(scan.partition, scan.key), min(scan.limit, PAGE_KEYS_MAX)
    entries, after = read(replica, start, scan.prefix, limit)
    in_doubt = sorted(replica.partitions_in_doubt())
    unproven = tuple(one for one in in_doubt if after is None or one <= after.partition)
    return ReplicaScanReply(scan.id, tuple(entries), *(after or THE_END), unproven)


def _read_all(
    replica: Replica, start: Position, prefix: bytes, limit: int
) -> tuple[list[Entry], Position | None]:
    """A page, and where to go on."""
    page = replica.storage.scan(
        start, replica.merkle.partitions, prefix=prefix, limit=limit, bytes_max=PAGE_BYTES_MAX
    )
    found = [
        (partition, key, record.content, record.recent) for partition, key, record in page.entries
    ]
    return found, page.next


def _read_conflicts(
    replica: Replica, start: Position, prefix: bytes, limit: int
) -> tuple[list[Entry], Position | None]:
    """The same of the keys that are known to have siblings: no other record is read."""
    places = sorted(
        place
        for key in replica.conflicted
        if key.startswith(prefix)
        and (place := Position(partition_of(key, replica.merkle.partitions), key)) >= start
    )
    found: list[Entry] = []
    total_bytes = 0
    for place in places:
        if len(found) == limit or total_bytes >= PAGE_BYTES_MAX:
            return found, place
        record = replica.storage.get(*place)
        if record is not None:
            found.append((*place, record.content, record.recent))
            total_bytes += len(record.content) + len(record.recent)
    return found, None
