"""Sequential reading of an entire SSTable, for compactions and rewrites.

Only verified data is returned. As in a get, a block is trusted only if its header's checksum
matches and it follows the previous block, and each record has its own checksum. Rows are fetched
individually by row ID, which is their insertion order, so an unreadable SQLite page loses only the
rows on it.

Missing data appears as a *hole* between the sort key at which the next block should start and the
one at which it does. `lost_partitions` contains every token range that overlaps a hole, and all
other ranges are complete. An intact SSTable has no holes.
"""

import sqlite3
from bisect import bisect_right
from collections import deque
from collections.abc import Iterator
from contextlib import closing, suppress

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ring.partitioner import hash_of
from kvctl_node.storage.memtable import BATCH_ROWS, EntryBatch
from kvctl_node.storage.sstable.block import (
    Block,
    decode_block,
    decode_sort_key,
    extract_key,
    header_checksum,
)
from kvctl_node.storage.sstable.key_index import contains_key
from kvctl_node.storage.sstable.reader import COLUMNS, CORRUPTION_ERRORS, SSTable

READ_AHEAD_ROWS = BATCH_ROWS // 4
READ_AHEAD_BYTES = 64 * 1024
_SELECT_ROW = f"SELECT {COLUMNS} FROM blocks WHERE rowid = ?"


class TableScanner:
    """A single-use, buffered scan of one SSTable. Runs in a background thread."""

    def __init__(self, table: SSTable) -> None:
        self.lost_partitions: set[int] = set()
        """Token ranges in which unreadable data has been found so far."""
        self.unread_records = table.description.row_count
        """Number of records not read so far. After the scan, these are the unreadable ones."""
        self.hidden: set[bytes] = set()
        """Sort keys that a merge has removed from its output because of `may_have_lost`."""
        self.sort_keys: list[bytes] = []
        """Buffered sort keys that have not been taken yet, in ascending order."""
        self._payloads: list[bytes] = []
        """Payload of each entry in `sort_keys`."""
        self._table = table
        self._batches = self._read()
        self._holes: deque[tuple[bytes, bytes]] = deque()
        """(first, last) sort key of each hole, inclusive, in ascending order."""

    def read_ahead(self) -> bool:
        """Buffer entries until either read-ahead limit is reached. Return False if none remain."""
        while (
            len(self.sort_keys) < READ_AHEAD_ROWS
            and sum(map(len, self._payloads)) < READ_AHEAD_BYTES
        ):
            batch = next(self._batches, None)
            if batch is None:
                break
            self.unread_records -= len(batch[0])
            self.sort_keys += batch[0]
            self._payloads += batch[1]
        return bool(self.sort_keys)

    def take(self, bound: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Remove and return the buffered entries up to and including the sort key `bound`."""
        count = bisect_right(self.sort_keys, bound)
        taken = zip(self.sort_keys[:count], self._payloads[:count], strict=True)
        del self.sort_keys[:count], self._payloads[:count]
        return taken

    def may_have_lost(self, sort_key: bytes) -> bool:
        """Return whether `sort_key` falls into a hole, and the SSTable may have had the key.

        The key index decides where it is readable, and the Bloom filter elsewhere. Pass sort keys
        in ascending order, and only those that the scan has already reached.
        """
        holes = self._holes
        while holes and holes[0][1] < sort_key:
            holes.popleft()
        if not holes or sort_key < holes[0][0]:
            return False
        key = extract_key(sort_key)
        return self._table.bloom.may_contain(hash_of(key)) and not self._index_rules_out(key)

    def _index_rules_out(self, key: bytes) -> bool:
        table = self._table.description
        if (connection := self._table.connect()) is not None:
            with closing(connection), suppress(CorruptRecordError, *CORRUPTION_ERRORS):
                return not contains_key(connection, table.table_id, table.row_count, key)
        return False

    def _read(self) -> Iterator[EntryBatch]:
        """Yield every verified record in ascending order, one block at a time."""
        expected, last = self._table.low, self._table.high
        if not last:
            return
        for block in read_intact_blocks(self._table):
            sort_keys = block.header.sort_keys
            if sort_keys[0] < expected or sort_keys[-1] > last:
                continue  # The block is misplaced or belongs to another SSTable.
            if sort_keys[0] > expected:
                self._add_hole(expected, sort_keys[0])
            payloads = block.payloads()
            yield self._intact_records(block) if payloads is None else (sort_keys, payloads)
            if sort_keys[-1] == last:
                return
            # A block that has no successor but is not the last cannot belong to this SSTable.
            expected = block.header.next_sort_key or sort_keys[-1]
        self._add_hole(expected, last)

    def _intact_records(self, block: Block) -> EntryBatch:
        sort_keys: list[bytes] = []
        payloads: list[bytes] = []
        for index, sort_key in enumerate(block.header.sort_keys):
            intact = block.payload(index)
            if intact is None:
                self._add_hole(sort_key, sort_key)
            else:
                sort_keys.append(sort_key)
                payloads.append(intact)
        return sort_keys, payloads

    def _add_hole(self, start: bytes, stop: bytes) -> None:
        self._table.quarantine("some records are unreadable")
        self._holes.append((start, stop))
        first, last = decode_sort_key(start).partition, decode_sort_key(stop).partition
        self.lost_partitions.update(range(first, last + 1))


def read_intact_blocks(table: SSTable) -> Iterator[Block]:
    """Yield every block that SQLite can read and whose header is intact.

    A corrupt file cannot report its number of blocks, so the number of records serves as an upper
    bound. Raises `OSError` as `SSTable.connect` does.
    """
    connection = table.connect()
    if connection is None:
        return  # The entire SSTable is one hole.
    with closing(connection):
        for number in range(1, table.description.row_count + 1):
            block = read_block(connection, table.description.table_id, number)
            if block is not None:
                yield block
                if block.header.sort_keys[-1] == table.high:
                    return


def read_block(connection: sqlite3.Connection, table_id: int, number: int) -> Block | None:
    """Return the block in a row, or None if the row is missing or its header is corrupt."""
    try:
        _, checksum, header, records = connection.execute(_SELECT_ROW, (number,)).fetchone()
        if header_checksum(table_id, header) == checksum:
            return decode_block(header, records, number)
    except CORRUPTION_ERRORS:  # A missing row raises `TypeError`.
        return None
    return None
