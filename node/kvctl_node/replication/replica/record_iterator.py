"""Paged iteration over all local records, skipping corrupt data."""

from collections.abc import Sequence
from typing import NamedTuple

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position, StorageEngine, StoredEntry


class RecordPage(NamedTuple):
    """A page of records in storage order."""

    entries: Sequence[StoredEntry]
    next: Position | None
    """The position of the next page, or None at the end."""
    corrupt: bool = False
    """Whether the data at the start position was unreadable. `next` then skips that partition."""


def read_page(
    storage: StorageEngine, start: Position, stop: int, *, keys_max: int, bytes_max: int
) -> RecordPage:
    """Read the next page before partition `stop`, with the limits of `StorageEngine.scan`."""
    for end in (stop, start.partition + 1):  # the corruption may be in a later partition
        try:
            page = storage.scan(start, end, limit=keys_max, bytes_max=bytes_max)
        except CorruptRecordError:
            continue
        return RecordPage(page.entries, page.next or _partition_start(end, stop))
    return RecordPage((), _partition_start(start.partition + 1, stop), corrupt=True)


def _partition_start(partition: int, stop: int) -> Position | None:
    return Position(partition, b"") if partition < stop else None
