"""Paged iteration over all local records, skipping corrupt data."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Position, StorageEngine, StoredEntry


class Page(NamedTuple):
    """A page of records in storage order."""

    entries: Sequence[StoredEntry]
    next: Position | None
    """The position of the next page, or None at the end."""
    damaged: bool = False
    """Whether the data at the start position was unreadable. `next` then skips that partition."""


def read_on(
    storage: StorageEngine, start: Position, stop: int, *, keys_max: int, bytes_max: int
) -> Page:
    """Read the next page before partition `stop`, with the limits of `StorageEngine.scan`."""
    for end in (stop, start.partition + 1):  # the corruption may be in a later partition
        try:
            page = storage.scan(start, end, limit=keys_max, bytes_max=bytes_max)
        except CorruptRecordError:
            continue
        return Page(page.entries, page.next or _begin_of(end, stop))
    return Page((), _begin_of(start.partition + 1, stop), damaged=True)


def _begin_of(partition: int, stop: int) -> Position | None:
    return Position(partition, b"") if partition < stop else None
