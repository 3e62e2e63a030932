"""The commit log, which makes a write durable before it is acknowledged.

A turn's writes are collected in a list and inserted as *one* row, (sequence, segment, checksum,
batch), in the turn's transaction. A put costs a list append, and thirty puts cost one INSERT.

The log is divided into *segments*, one per memtable. A segment is released once its memtable has
been flushed to an SSTable, and replay then ignores its rows. Released rows are deleted in slices,
because deleting thousands of rows in one transaction would stall the event loop.

Invariants: sequence numbers have no gaps, and every batch matches its checksum. The checksum also
covers the segment and sequence number, so a misplaced batch is detected. SQLite's write-ahead log
cannot leave a torn batch, so a bad batch means that the file is corrupt, and replay fails instead
of silently losing acknowledged writes.
"""

import sqlite3
import struct
from collections.abc import Iterator
from zlib import crc32

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.ports import Record
from kvctl_node.storage.sqlite_database import Database

DELETE_SLICE_BYTES = 256 * 1024
DELETE_SLICE_ROWS_MAX = 512
"""Slices keep the event loop responsive, but smaller slices cost more per record."""
_INSERT = "INSERT INTO log (sequence, segment, checksum, batch) VALUES (?, ?, ?, ?)"
_REPLAY = "SELECT sequence, segment, checksum, batch FROM log WHERE sequence > ? ORDER BY sequence"
_OLDEST = f"""SELECT sequence, length(batch) FROM log WHERE sequence <= ?
    ORDER BY sequence LIMIT {DELETE_SLICE_ROWS_MAX}"""

LogEntry = tuple[int, bytes, Record | None]
"""A logged write: (partition, key, record). The record is None if the key was dropped."""


_ENCODER = msgspec.msgpack.Encoder()
_DECODER = msgspec.msgpack.Decoder(list[LogEntry])
_LOG_POSITION = struct.Struct(">QQ")


class CommitLog:
    """The `log` table: appends batches, replays them, and deletes those that were flushed."""

    def __init__(self, database: Database, released_sequence: int) -> None:
        self._database = database
        self._execute = database.execute
        self._insert = database.cursor.execute
        self._buffer = bytearray()
        """Buffer for the batch being written. sqlite3 looks up an adapter for every `bytes`
        parameter, but not for a `bytearray`.
        """
        self.pending: list[LogEntry] = []
        """Writes of the current turn that have not been committed yet."""
        self.last_sequence = released_sequence
        self.released_sequence = released_sequence
        """Sequence number of the last batch that has been flushed to an SSTable."""
        self.segment_bytes = 0
        """Size of the current segment. The engine resets it to 0 when it starts a new segment."""
        self._deleted_through = released_sequence

    def replay(self) -> Iterator[tuple[int, int, list[LogEntry]]]:
        """Yield (sequence, segment, entries) for every unflushed batch, in order.

        Exhaust the iterator once, before the first `write`. Raises the same errors as `read_log`.
        """
        first: int | None = self._execute("SELECT min(sequence) FROM log").fetchone()[0]
        if first is not None:
            self._deleted_through = min(first - 1, self.released_sequence)
        for sequence, segment, batch in read_log(self._database, self.released_sequence):
            self.last_sequence = sequence
            yield sequence, segment, decode_entries(batch)
            self.segment_bytes += len(batch)

    def write(self, segment: int) -> None:
        """Insert the pending writes as one row and clear them. Raises `sqlite3.Error`."""
        sequence = self.last_sequence + 1
        batch = self._buffer
        _ENCODER.encode_into(self.pending, batch)
        self._insert(_INSERT, (sequence, segment, _batch_checksum(segment, sequence, batch), batch))
        self.pending.clear()
        self.last_sequence = sequence
        self.segment_bytes += len(batch)
        self._database.count_write(len(batch))

    def release(self, through_sequence: int) -> None:
        """Record that an SSTable in the manifest covers the log up to `through_sequence`."""
        assert self.released_sequence <= through_sequence <= self.last_sequence
        self.released_sequence = through_sequence

    @property
    def has_released_batches(self) -> bool:
        """Whether any released batches still need to be deleted."""
        return self._deleted_through < self.released_sequence

    def delete_slice(self) -> None:
        """Delete a bounded slice of the released batches. Raises `sqlite3.Error`."""
        slice_bytes = 0
        for sequence, size in self._execute(_OLDEST, (self.released_sequence,)).fetchall():
            last, slice_bytes = sequence, slice_bytes + size
            if slice_bytes >= DELETE_SLICE_BYTES:
                break
        with self._database.transaction():
            self._execute("DELETE FROM log WHERE sequence <= ?", (last,))
        self._deleted_through = last


def read_log(
    database: Database | sqlite3.Connection, after: int
) -> Iterator[tuple[int, int, bytes]]:
    """Yield (sequence, segment, batch) for every batch after sequence `after`, in order.

    Raises `CorruptRecordError` if a batch is corrupt or missing, or `sqlite3.Error`.
    """
    expected = after + 1
    for sequence, segment, checksum, batch in database.execute(_REPLAY, (after,)):
        if sequence != expected:
            raise CorruptRecordError(f"the commit log has a gap before batch {sequence}")
        yield sequence, segment, verify_batch(sequence, segment, checksum, batch)
        expected += 1


def verify_batch(sequence: int, segment: object, checksum: object, batch: object) -> bytes:
    """Return the batch of a row of the log. Raises `CorruptRecordError`."""
    if (
        isinstance(batch, bytes)
        and isinstance(segment, int)
        and min(segment, sequence) >= 0
        and _batch_checksum(segment, sequence, batch) == checksum
    ):
        return batch
    raise CorruptRecordError(f"checksum mismatch in commit log batch {sequence}")


def _batch_checksum(segment: int, sequence: int, batch: bytes | bytearray) -> int:
    return crc32(batch, crc32(_LOG_POSITION.pack(segment, sequence)))


def decode_entries(batch: bytes) -> list[LogEntry]:
    """Decode a batch in the current format. Raises `CorruptRecordError`."""
    return decode_batch(batch, _DECODER)


def decode_batch[Content](batch: bytes, decoder: msgspec.msgpack.Decoder[Content]) -> Content:
    """Decode the writes of one turn. Raises `CorruptRecordError`."""
    try:
        return decoder.decode(batch)
    except msgspec.DecodeError as error:
        raise CorruptRecordError(f"cannot decode a commit log batch: {error}") from error
