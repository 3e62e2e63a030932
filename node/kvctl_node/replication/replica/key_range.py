"""One page of what this node holds, in (partition, key) order: its part of a scan."""

from __future__ import annotations

from kvctl_node.ownership.ring.key_hash import partition_of
from kvctl_node.ports import Position
from kvctl_node.replication.replica.copies import Replica

PAGE_KEYS_MAX = 512
PAGE_BYTES_MAX = 1024 * 1024
CONFLICTS_SORTED_MAX = 20_000
"""With more keys in conflict, a page of all keys is cheaper than to sort these for each page."""

Entry = tuple[int, bytes, bytes, bytes]
"""(partition, key, encoded object, its recent requests, encoded)."""


def read_range(
    replica: Replica,
    start: Position,
    partitions: int,
    prefix: bytes,
    limit: int,
    *,
    conflicts_only: bool = False,
) -> tuple[list[Entry], Position | None]:
    """What this node holds from `start` on that begins with `prefix`, and where to go on.

    `partitions`: how many the ring has. A page may be empty and yet not the end. With
    `conflicts_only` it may leave out keys whose copy has no siblings.
    Raises `CorruptRecordError`.
    """
    if conflicts_only and len(replica.conflicted) <= CONFLICTS_SORTED_MAX:
        return _read_conflicts(replica, start, partitions, prefix, limit)
    page = replica.storage.scan(
        start,
        partitions,
        prefix=prefix,
        limit=min(limit, PAGE_KEYS_MAX),
        bytes_max=PAGE_BYTES_MAX,
    )
    found = [
        (partition, key, record.content, record.recent) for partition, key, record in page.entries
    ]
    return found, page.next


def _read_conflicts(
    replica: Replica, start: Position, partitions: int, prefix: bytes, limit: int
) -> tuple[list[Entry], Position | None]:
    """The same of the keys that are known to have siblings: no other record is read."""
    places = sorted(
        place
        for key in replica.conflicted
        if key.startswith(prefix)
        and (place := Position(partition_of(key, partitions), key)) >= start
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


def unproven_until(replica: Replica, after: Position | None) -> tuple[int, ...]:
    """The partitions up to that place of which this node may lack something."""
    unproven = sorted(replica.partitions_in_doubt())
    return tuple(one for one in unproven if after is None or one <= after.partition)
