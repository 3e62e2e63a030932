"""Listing of the keys in selected Merkle leaves, the last step of a tree comparison.

Keys are assigned to leaves by hash, but storage is sorted by key. A listing therefore scans the
partition in order, a bounded number of keys at a time, and keeps the keys in the requested leaves.
"""

from kvctl_node.ports import Position, Record, StorageEngine
from kvctl_node.ring.partitioner import leaf_of

KEYS_EXAMINED_MAX = 512
"""The most keys that one listing scans."""
LISTING_BYTES_MAX = 4 * 1024 * 1024
"""The most content that one listing reads, although it always reads at least one record."""


def list_keys(
    storage: StorageEngine,
    partition: int,
    leaves: int,
    start: bytes,
    stop: bytes | None = None,
    *,
    keys_max: int = KEYS_EXAMINED_MAX,
) -> tuple[dict[bytes, Record], bytes | None]:
    """Return the records with start <= key < stop that belong to the selected leaves.

    `leaves` is a bit mask. The second result is the exclusive end of the range that was covered:
    `stop`, an earlier key, or None for the end of the partition. Raise `CorruptRecordError` if a
    record is unreadable.
    """
    # Partitions listed in the same turn split the byte budget in the same ratio as the key budget.
    bytes_max = LISTING_BYTES_MAX * keys_max // KEYS_EXAMINED_MAX
    page = storage.scan(
        Position(partition, start), partition + 1, limit=keys_max, bytes_max=bytes_max
    )
    if page.next is not None and (stop is None or page.next.key < stop):
        stop = page.next.key
    records = {
        key: record
        for _, key, record in page.entries
        if (stop is None or key < stop) and leaves >> leaf_of(key) & 1
    }
    return records, stop
