"""What a node holds in some Merkle leaves of a partition: the last step of a comparison.

Leaves are spread over a partition by hash while storage is sorted by key, so a listing reads the
partition in order, a bounded number of keys at a time, and keeps those of the leaves asked for.
"""

from __future__ import annotations

from kvctl_node.ports import Position, Record, StorageEngine
from kvctl_node.ring.partitioner import leaf_of

KEYS_EXAMINED_MAX = 512
"""Keys read at once."""
LISTING_BYTES_MAX = 4 * 1024 * 1024
"""Content read at once, at most, after its first record."""


def list_keys(
    storage: StorageEngine,
    partition: int,
    leaves: int,
    start: bytes,
    stop: bytes | None = None,
    *,
    keys_max: int = KEYS_EXAMINED_MAX,
) -> tuple[dict[bytes, Record], bytes | None]:
    """What is held of the keys start <= key < stop in the leaves of the bit mask, in their order.

    The second part is the key before which that is complete: `stop`, or one before it; None: all of
    the partition. Raises `CorruptRecordError`.
    """
    # Several partitions may be listed in a turn: they share the bytes as they share the keys.
    bytes_max = LISTING_BYTES_MAX * keys_max // KEYS_EXAMINED_MAX
    page = storage.scan(
        Position(partition, start), partition + 1, limit=keys_max, bytes_max=bytes_max
    )
    if page.next is not None and (stop is None or page.next.key < stop):
        stop = page.next.key
    held = {
        key: record
        for _, key, record in page.entries
        if (stop is None or key < stop) and leaves >> leaf_of(key) & 1
    }
    return held, stop
