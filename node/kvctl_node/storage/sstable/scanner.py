"""Reading a whole table, from its first record to its last, for a merge.

Only what is proven is read. A block is believed under the same conditions as ever: its header's
checksum, and its place behind the block before it. Each of its records has a checksum of its own.
Rows are fetched one by one, by their row number, which is the order in which they were written. So
a page that SQLite cannot read costs the rows on it and no others.

What is missing shows as a hole between the place where the next block should have begun and the one
where it does. `lost_partitions` has every partition that a hole touches: elsewhere nothing is
missing. A sound table has no holes.
"""

from __future__ import annotations

import sqlite3
from bisect import bisect_right
from collections import deque
from collections.abc import Iterator
from contextlib import closing

from kvctl_node.ring.partitioner import hash_of
from kvctl_node.storage.memtable import BATCH_ROWS, Batch
from kvctl_node.storage.sstable.block import (
    Block,
    decode_block,
    header_checksum,
    key_of,
    position_of,
)
from kvctl_node.storage.sstable.reader import COLUMNS, UNREADABLE, SSTable

READ_AHEAD_ROWS = BATCH_ROWS // 4
_ROW = f"SELECT {COLUMNS} FROM blocks WHERE rowid = ?"


class TableReader:
    """One table, read ahead by a block or more. Used once, on a background thread."""

    def __init__(self, table: SSTable) -> None:
        self.lost_partitions: set[int] = set()
        """Partitions of which something is missing, as far as the table was read."""
        self.places: list[bytes] = []
        """What was read and not taken yet, in order, and..."""
        self._payloads: list[bytes] = []
        """...the record of each."""
        self._table = table
        self._batches = self._read()
        self._holes: deque[tuple[bytes, bytes]] = deque()
        """Ascending, both ends included."""

    def read_ahead(self) -> bool:
        """Have `READ_AHEAD_ROWS` in memory, or all that is left; False if that is nothing."""
        while len(self.places) < READ_AHEAD_ROWS:
            batch = next(self._batches, None)
            if batch is None:
                break
            self.places += batch[0]
            self._payloads += batch[1]
        return bool(self.places)

    def take(self, bound: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Remove and return what was read up to and including the place `bound`."""
        count = bisect_right(self.places, bound)
        taken = zip(self.places[:count], self._payloads[:count], strict=True)
        del self.places[:count], self._payloads[:count]
        return taken

    def hides(self, place: bytes) -> bool:
        """Whether the table may have held this place where it cannot be read, of those up to which
        it was read. Ask in ascending order."""
        holes = self._holes
        while holes and holes[0][1] < place:
            holes.popleft()
        may_hold = self._table.bloom.may_contain
        return bool(holes) and holes[0][0] <= place and may_hold(hash_of(key_of(place)))

    def _read(self) -> Iterator[Batch]:
        """Every record that is proven, in ascending order, a block at a time."""
        expected, last = self._table.low, self._table.high
        if not last:
            return
        for block in sound_blocks(self._table):
            places = block.header.places
            if places[0] < expected or places[-1] > last:
                continue  # from another place, or another table
            if places[0] > expected:
                self._lose(expected, places[0])
            payloads = block.payloads()
            yield self._sound_records(block) if payloads is None else (places, payloads)
            if places[-1] == last:
                return
            # A block that names no follower though it is not the last cannot be the table's own.
            expected = block.header.following or places[-1]
        self._lose(expected, last)

    def _sound_records(self, block: Block) -> Batch:
        places: list[bytes] = []
        payloads: list[bytes] = []
        for at, place in enumerate(block.header.places):
            sound = block.payloads(at, at + 1)
            if sound is None:
                self._lose(place, place)
            else:
                places.append(place)
                payloads += sound
        return places, payloads

    def _lose(self, start: bytes, stop: bytes) -> None:
        self._table.condemn("some records are unreadable")
        self._holes.append((start, stop))
        first, last = position_of(start).partition, position_of(stop).partition
        self.lost_partitions.update(range(first, last + 1))


def sound_blocks(table: SSTable) -> Iterator[Block]:
    """Every block whose header is sound, as far as SQLite gets at them. Raises as `connect` does.

    How many there are cannot be asked of a damaged file; there are no more than records.
    """
    connection = table.connect()
    if connection is None:
        return  # nothing of it can be read: all is one hole
    with closing(connection):
        for number in range(1, table.description.row_count + 1):
            block = _block(connection, table.description.table_id, number)
            if block is not None:
                yield block
                if block.header.places[-1] == table.high:
                    return


def _block(connection: sqlite3.Connection, table_id: int, number: int) -> Block | None:
    try:
        _, checksum, header, records = connection.execute(_ROW, (number,)).fetchone()
        if header_checksum(table_id, header) == checksum:
            return decode_block(header, records)
    except UNREADABLE:  # a row that is missing is a `TypeError`
        return None
    return None
