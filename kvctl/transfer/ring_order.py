"""Lines of a file that are read before they are needed.

`in_ring_order` puts those next to each other whose keys have the same owners. So what is in flight
goes to fewer nodes, and they handle together what arrives together. The lines of one key keep their
order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from kvctl.transfer.entries import Entry, LoadedRecord
from kvctl_node.ring.partitioner import hash_of

SORTED_LINES = 8192
"""A thousand partitions get eight lines each, about."""
BYTES_MAX = 16 * 1024 * 1024
"""Of all lines that are read ahead, so that large values take no more memory."""

T = TypeVar("T")


def together(items: Iterable[T], items_max: int, size_of: Callable[[T], int]) -> Iterator[list[T]]:
    """Yield the items in groups that are small enough to read ahead."""
    group: list[T] = []
    size_bytes = 0
    for item in items:
        group.append(item)
        size_bytes += size_of(item)
        if len(group) == items_max or size_bytes > BYTES_MAX:
            yield group
            group, size_bytes = [], 0
    yield group


def in_ring_order(entries: Iterable[Entry]) -> Iterator[Entry]:
    """Yield the entries sorted by token, a few thousand at a time."""
    for group in together(entries, SORTED_LINES, lambda entry: entry.size):
        yield from sorted(group, key=_token)


def _token(entry: Entry) -> int:
    """Return the position of the key on the ring. Rejected records sort first."""
    if not isinstance(entry.record, LoadedRecord):
        return -1
    return hash_of(entry.record.key.encode("utf-8", "surrogateescape"))[0]
