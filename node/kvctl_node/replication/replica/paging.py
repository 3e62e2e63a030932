"""Going through everything that a node holds, a page at a time, past what is damaged."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position, StorageEngine, StoredEntry


class Page(NamedTuple):
    """Some records, in order."""

    entries: Sequence[StoredEntry]
    next: Position | None
    """Where to go on; None at the end."""
    damaged: bool = False
    """What comes next cannot be read: then `next` is in the partition after it."""


def read_on(
    storage: StorageEngine, start: Position, stop: int, *, keys_max: int, bytes_max: int
) -> Page:
    """The next records of the partitions before `stop`, as `StorageEngine.scan` bounds them."""
    for end in (stop, start.partition + 1):  # the damage may lie in a later partition
        try:
            page = storage.scan(start, end, limit=keys_max, bytes_max=bytes_max)
        except CorruptRecordError:
            continue
        return Page(page.entries, page.next or _begin_of(end, stop))
    return Page((), _begin_of(start.partition + 1, stop), damaged=True)


def _begin_of(partition: int, stop: int) -> Position | None:
    return Position(partition, b"") if partition < stop else None
