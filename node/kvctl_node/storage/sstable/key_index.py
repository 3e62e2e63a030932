"""The key index of an SSTable, which finds the token ranges that have keys with a prefix.

Records are ordered by (partition, key), so without the index a prefix scan needs a seek in every
token range. The index holds the same sort keys, ordered by key alone. To bound memory use, they are
sorted one *run* at a time while the SSTable is written, and a prefix lookup takes one seek per run:

    key_index(run, first, checksum, content)    `first`: the row's first key; b"" in the first row
    content = msgpack [run, first, next_key, [sort_key, ...]]

A row is verified like a `block`: its checksum must match, and the search key must lie between the
row's first key and `next_key`. An SSTable that was written without an index has none until it is
compacted.
"""

import math
import sqlite3
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from typing import Final

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.sstable.block import extract_key, header_checksum

RUN_KEYS: Final = 8192
"""Keys per run. Runs are short because sorting blocks the node's event loop."""
PRESORT_KEYS: Final = RUN_KEYS // 8
"""Keys are sorted in pieces of this size as they arrive, which halves the stall at a run's end."""
ROW_KEYS: Final = 128
MATCHES_MAX: Final = 2048
"""A prefix with more matches in one SSTable occurs in most token ranges, so the index saves little.
"""

CREATE_KEY_INDEX_SQL: Final = """
CREATE TABLE key_index (
    run      INTEGER NOT NULL,
    first    BLOB NOT NULL,
    checksum INTEGER NOT NULL,
    content  BLOB NOT NULL,
    PRIMARY KEY (run, first)
)
"""
_EXISTS: Final = "SELECT 1 FROM sqlite_master WHERE name = 'key_index'"
_SELECT_ROW: Final = """
SELECT checksum, content FROM key_index WHERE run = ? AND first <= ? ORDER BY first DESC LIMIT 1
"""


class _Row(msgspec.Struct, array_like=True, frozen=True, gc=False):
    run: int
    first: bytes
    next_key: bytes
    """First key of the next row, or empty in the last row of a run."""
    sort_keys: list[bytes]


_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(_Row).decode


class KeyIndexWriter:
    """Writer for the key index of a new SSTable. Its methods raise `sqlite3.Error`."""

    def __init__(self, database: sqlite3.Connection, table_id: int) -> None:
        database.execute(CREATE_KEY_INDEX_SQL)
        self._database = database
        self._table_id = table_id
        self._run = 0
        self._sort_keys: list[bytes] = []

    def append(self, sort_keys: Sequence[bytes]) -> None:
        """Add the sort keys of the SSTable's next records."""
        pending = self._sort_keys
        presorted = len(pending) - len(pending) % PRESORT_KEYS
        pending += sort_keys
        for start in range(presorted, len(pending) - PRESORT_KEYS + 1, PRESORT_KEYS):
            piece = slice(start, start + PRESORT_KEYS)
            pending[piece] = sorted(pending[piece], key=extract_key)
        while len(self._sort_keys) >= RUN_KEYS:
            self.write_run()

    def write_run(self) -> None:
        """Write one full run, or the remaining keys at the end of the SSTable."""
        sort_keys = sorted(self._sort_keys[:RUN_KEYS], key=extract_key)
        del self._sort_keys[:RUN_KEYS]
        values: list[bytes | int] = []
        first = b""
        for start in range(0, len(sort_keys), ROW_KEYS):
            end = start + ROW_KEYS
            next_key = extract_key(sort_keys[end]) if end < len(sort_keys) else b""
            content = _encode(_Row(self._run, first, next_key, sort_keys[start:end]))
            values += (self._run, first, header_checksum(self._table_id, content), content)
            first = next_key
        if values:
            rows = ",".join(("(?,?,?,?)",) * (len(values) // 4))
            self._database.execute(f"INSERT INTO key_index VALUES {rows}", values)
            self._run += 1


def find_by_prefix(
    connection: sqlite3.Connection, table_id: int, row_count: int, prefix: bytes
) -> list[bytes] | None:
    """Return the sort keys of all keys that start with `prefix`, which must not be empty.

    Returns None if the SSTable has no index or there are more than `MATCHES_MAX` matches. Raises
    `CorruptRecordError` or one of `reader.CORRUPTION_ERRORS`.
    """
    if connection.execute(_EXISTS).fetchone() is None:
        return None
    matches: list[bytes] = []
    for run in range(math.ceil(row_count / RUN_KEYS)):
        search_key = prefix
        while search_key.startswith(prefix):
            row = _read_row(connection, table_id, run, search_key)
            begin = bisect_left(row.sort_keys, prefix, key=extract_key)
            end = bisect_right(
                row.sort_keys, prefix, key=lambda sort_key: extract_key(sort_key)[: len(prefix)]
            )
            matches += row.sort_keys[begin:end]
            if len(matches) > MATCHES_MAX:
                return None
            search_key = row.next_key
    return matches


def contains_key(connection: sqlite3.Connection, table_id: int, row_count: int, key: bytes) -> bool:
    """Return whether the SSTable has a key. Raises an error if the index is missing or corrupt."""
    runs = range(math.ceil(row_count / RUN_KEYS))
    rows = (_read_row(connection, table_id, run, key) for run in runs)
    return any(key in map(extract_key, row.sort_keys) for row in rows)


def _read_row(connection: sqlite3.Connection, table_id: int, run: int, key: bytes) -> _Row:
    checksum, content = connection.execute(_SELECT_ROW, (run, key)).fetchone()
    if header_checksum(table_id, content) != checksum:
        raise CorruptRecordError("row checksum mismatch")
    row = _decode(content)
    if row.run != run or row.first > key or (row.next_key and row.next_key <= key):
        raise CorruptRecordError("rows are missing")
    return row
