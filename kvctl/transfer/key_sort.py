"""Sorting the records of a scan by key, in bounded memory.

The records go into a temporary SQLite database with an index on the key. SQLite keeps a small
database in its cache, and moves a larger one to a file with mode 0600. It unlinks that file as soon
as it has created it, so nothing is left however the process ends.

The index is built as the records arrive. `ORDER BY` alone would need a second copy of the values,
and would ignore Ctrl-C until it had sorted all of them.
"""

import pickle
import sqlite3
import sys
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing
from heapq import nsmallest
from itertools import batched, chain
from operator import attrgetter
from typing import Any

from kvctl.client.batch_protocols import KeyRecord
from kvctl.client.results import GetResult, KeyOnlyResult
from kvctl.errors import OutputError

PAGE_RECORDS = 32
HEAP_RECORDS_MAX = 1000
"""Up to this limit, the first records are selected in memory, which is faster."""
CACHE_KIB = 32 * 1024
_SCHEMA = f"""
PRAGMA journal_mode = OFF;
PRAGMA cache_size = -{CACHE_KIB};
PRAGMA secure_delete = OFF;
BEGIN;
CREATE TABLE records (key BLOB NOT NULL, packed BLOB NOT NULL);
CREATE INDEX by_key ON records (key);
"""


def sorted_pages[RecordT: KeyRecord](
    pages: Iterable[Sequence[RecordT]], limit: int | None = None
) -> Iterator[Sequence[RecordT]]:
    """Read all pages, and yield their records in key order, or only the first `limit` of them.

    Raise `OutputError` if the temporary file cannot be written or read.
    """
    if limit is not None and limit <= HEAP_RECORDS_MAX:
        records = nsmallest(limit, chain.from_iterable(pages), attrgetter("key"))
        yield from batched(records, PAGE_RECORDS, strict=False)
        return
    try:
        with closing(sqlite3.connect("", isolation_level=None)) as database:
            database.executescript(_SCHEMA)
            for page in pages:
                database.executemany("INSERT INTO records VALUES (?, ?)", map(_pack, page))
            rows = database.execute(
                "SELECT key, packed FROM records ORDER BY key LIMIT ?",
                (-1 if limit is None else min(limit, sys.maxsize),),
            )
            while page_rows := rows.fetchmany(PAGE_RECORDS):
                yield [_unpack(key, packed) for key, packed in page_rows]
    except sqlite3.OperationalError as error:
        raise OutputError(
            f"cannot sort the keys in a temporary file: {error}",
            hint="set TMPDIR to a directory with enough free space for the listing, or omit --sort",
        ) from error


def _pack(record: KeyRecord) -> tuple[bytes, bytes]:
    """Return a record's row. A built-in store's record is reduced to what a node sent. HOT PATH."""
    if type(record) is GetResult or type(record) is KeyOnlyResult:
        state = record._has_values, record._content, record._cluster_id, record.failover_dc
        return record.key, pickle.dumps(state)
    return record.key, pickle.dumps(record)


def _unpack(key: bytes, packed: bytes) -> Any:
    state = pickle.loads(packed)  # Only this process can write the database.
    if type(state) is not tuple:
        return state
    has_values, content, cluster_id, failover_dc = state
    kind = GetResult if has_values else KeyOnlyResult
    return kind(key, content, cluster_id=cluster_id, failover_dc=failover_dc)
