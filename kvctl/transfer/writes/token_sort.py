"""Read-ahead and sorting of input records by token.

`in_ring_order` groups records whose keys have the same replicas. The requests in flight then go to
fewer nodes, which can process them in batches. The records of one key keep their order.
"""

from collections.abc import Callable, Iterable, Iterator

from kvctl.transfer.formats.reader_types import InputEntry, LoadedRecord
from kvctl_node.ring.partitioner import hash_of

SORTED_LINES = 8192
"""The number of records sorted at a time: about eight for each of a thousand token ranges."""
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


def in_ring_order(entries: Iterable[InputEntry]) -> Iterator[InputEntry]:
    """Yield the entries sorted by token, a few thousand at a time."""
    for group in bounded_groups(entries, SORTED_LINES, lambda entry: entry.size):
        yield from sorted(group, key=_token)


def _token(entry: InputEntry) -> int:
    """Return the position of the key on the ring. Rejected records sort first."""
    if not isinstance(entry.record, LoadedRecord):
        return -1
    return hash_of(entry.record.key.encode("utf-8", "surrogateescape"))[0]
