"""The key index of an SSTable: in which partitions it has keys that begin with a prefix.

Records lie in the order of partition and key, so a prefix would have to be sought in every
partition. The index has the same places in the order of their keys alone. They are sorted a *run*
at a time, as the table is written, so that memory stays bounded. A prefix takes one seek in each:

    key_index(run, first, checksum, content)    `first`: the first key of the row, b"" at the start
    content = msgpack [run, first, following, [place, ...]]

A row is believed as a `block` is: by its checksum, and if what is sought lies between its first key
and that of the `following` row. Tables of earlier versions have no index until they are merged.
"""

from __future__ import annotations

import math
import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.sstable.block import header_checksum, key_of

RUN_KEYS: Final = 8192
"""Sorting holds up the node's loop, so a run is short."""
ROW_KEYS: Final = 128
FOUND_MAX: Final = 2048
"""A prefix with more keys in one table is in most partitions: the index would save little."""

_NEW: Final = """
CREATE TABLE key_index (
    run      INTEGER NOT NULL,
    first    BLOB NOT NULL,
    checksum INTEGER NOT NULL,
    content  BLOB NOT NULL,
    PRIMARY KEY (run, first)
)
"""
_EXISTS: Final = "SELECT 1 FROM sqlite_master WHERE name = 'key_index'"
_AT: Final = """
SELECT checksum, content FROM key_index WHERE run = ? AND first <= ? ORDER BY first DESC LIMIT 1
"""


class _Row(msgspec.Struct, array_like=True, frozen=True, gc=False):
    run: int
    first: bytes
    following: bytes
    """The first key of the next row; empty in the last of a run."""
    places: list[bytes]


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Row).decode


class KeyIndexWriter:
    """Writes the index into a new table. Raises `sqlite3.Error`."""

    def __init__(self, database: sqlite3.Connection, table_id: int) -> None:
        database.execute(_NEW)
        self._database = database
        self._table_id = table_id
        self._run = 0
        self._places: list[bytes] = []

    def append(self, places: Sequence[bytes]) -> None:
        """The places of the table's next records."""
        self._places += places
        while len(self._places) >= RUN_KEYS:
            self.write_run()

    def write_run(self) -> None:
        """Write a full run or, at the end, what is left."""
        places = sorted(self._places[:RUN_KEYS], key=key_of)
        del self._places[:RUN_KEYS]
        values: list[bytes | int] = []
        first = b""
        for start in range(0, len(places), ROW_KEYS):
            end = start + ROW_KEYS
            following = key_of(places[end]) if end < len(places) else b""
            content = _encode(_Row(self._run, first, following, places[start:end]))
            values += (self._run, first, header_checksum(self._table_id, content), content)
            first = following
        if values:
            rows = ",".join(("(?,?,?,?)",) * (len(values) // 4))
            self._database.execute(f"INSERT INTO key_index VALUES {rows}", values)
            self._run += 1


def places_with(
    connection: sqlite3.Connection, table_id: int, row_count: int, prefix: bytes
) -> list[bytes] | None:
    """The places of all keys that begin with `prefix`, which is not empty.

    None without an index, or if they are more than `FOUND_MAX`.
    Raises `CorruptRecordError`, and whatever reading damaged pages does (`sstable.UNREADABLE`).
    """
    if connection.execute(_EXISTS).fetchone() is None:
        return None
    found: list[bytes] = []
    for run in range(math.ceil(row_count / RUN_KEYS)):
        sought = prefix
        while sought.startswith(prefix):
            row = _row_at(connection, table_id, run, sought)
            at = bisect_left(row.places, prefix, key=key_of)
            end = bisect_right(row.places, prefix, key=lambda place: key_of(place)[: len(prefix)])
            found += row.places[at:end]
            if len(found) > FOUND_MAX:
                return None
            sought = row.following
    return found


def _row_at(connection: sqlite3.Connection, table_id: int, run: int, key: bytes) -> _Row:
    checksum, content = connection.execute(_AT, (run, key)).fetchone()
    if header_checksum(table_id, content) != checksum:
        raise CorruptRecordError("row checksum mismatch")
    row = _decode(content)
    if row.run != run or row.first > key or (row.following and row.following <= key):
        raise CorruptRecordError("rows are missing")
    return row
