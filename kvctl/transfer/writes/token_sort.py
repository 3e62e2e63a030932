"""Read-ahead and sorting of input records by token range.

`in_ring_order` groups records whose keys have the same replicas. The requests in flight then go to
fewer nodes, which can process them in batches. Within a token range, the keys have the order of an
SSTable, so that consecutive overwrites find their records in the same block. The records of one key
keep their order.
"""

from collections.abc import Callable, Iterable, Iterator
from operator import attrgetter

from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl_node.ring.partitioner import hash_of, partition_shift

SORTED_LINES = 32_768
"""The number of records sorted at a time: two blocks for each of a thousand token ranges."""
BYTES_MAX = 16 * 1024 * 1024
"""The limit on the size of a group, which bounds memory use when values are large."""


def bounded_groups[T](
    items: Iterable[T], items_max: int, size_of: Callable[[T], int]
) -> Iterator[list[T]]:
    """Yield groups of at most `items_max` items, ending a group once it exceeds `BYTES_MAX`."""
    group: list[T] = []
    size_bytes = 0
    for item in items:
        group.append(item)
        size_bytes += size_of(item)
        if len(group) == items_max or size_bytes > BYTES_MAX:
            yield group
            group, size_bytes = [], 0
    yield group


def in_ring_order(entries: Iterable[InputEntry], partitions: int) -> Iterator[InputEntry]:
    """Yield the entries in groups, each sorted by token range and key."""
    shift = partition_shift(partitions)

    def position(entry: InputEntry) -> tuple[int, str]:
        if not isinstance(entry.record, LoadedRecord):
            return -1, ""  # Rejected records sort first.
        key = entry.record.key
        return hash_of(key.encode("utf-8", "surrogateescape"))[0] >> shift, key

    for group in bounded_groups(entries, SORTED_LINES, attrgetter("size")):
        yield from sorted(group, key=position)
