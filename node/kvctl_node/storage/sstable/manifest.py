"""The manifest: which SSTables make up the store, and so where the commit log begins.

A table counts from the moment the manifest names it; a file it does not name is rubbish of a crash.
Each entry carries what is needed to judge the file (size, row count, lowest and highest key) and
its Bloom filter, so that even of a lost file it is known which keys it *may* have held.

Invariants, checked when it is read: every entry and filter matches its checksum, and the entries
cover the log segments from 1 on without gap or overlap. So an entry that was lost is noticed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from pathlib import Path
from zlib import crc32

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.database import Database
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.reader import SSTable, TableDescription

_encode = msgspec.msgpack.Encoder().encode
_FIELDS = TableDescription.__struct_fields__


def listed_tables(directory: Path, database: Database) -> list[SSTable]:
    """The tables of the manifest, newest first, not open.

    Raises `CorruptRecordError`, `sqlite3.Error`.
    """
    # Earlier versions wrote a filter before its table counted, and might end in between.
    database.execute("DELETE FROM bloom WHERE table_id NOT IN (SELECT table_id FROM manifest)")
    descriptions = sorted(
        map(_description_of, database.execute("SELECT * FROM manifest")),
        key=lambda description: description.first_segment,
    )
    segment = 0
    for description in descriptions:
        if description.first_segment != segment + 1:
            raise CorruptRecordError(
                f"the manifest has no SSTable for commit log segment {segment + 1}"
            )
        segment = description.last_segment
    return [
        SSTable(directory, description, _bloom_of(description, database))
        for description in reversed(descriptions)
    ]


def _bloom_of(description: TableDescription, database: Database) -> BloomFilter:
    rows = database.execute(
        "SELECT bits FROM bloom WHERE table_id = ? ORDER BY chunk", (description.table_id,)
    )
    bits = b"".join(row[0] for row in rows if isinstance(row[0], bytes))
    if len(bits) != description.bloom_bytes or crc32(bits) != description.bloom_checksum:
        raise CorruptRecordError(
            f"checksum mismatch in the Bloom filter of {description.file_name}"
        )
    return BloomFilter.from_bytes(bits)


def list_table(database: Database, added: SSTable, replaced: Iterable[SSTable]) -> None:
    """Name a table in the place of others; in a transaction. Raises `sqlite3.Error`."""
    for old in replaced:
        table_id = (old.description.table_id,)
        database.execute("DELETE FROM manifest WHERE table_id = ?", table_id)
        database.execute("DELETE FROM bloom WHERE table_id = ?", table_id)
    row = _row_of(added.description)
    database.execute(f"INSERT INTO manifest VALUES ({', '.join('?' * len(row))})", row)
    bits = added.bloom.to_bytes()
    database.execute("INSERT INTO bloom VALUES (?, 0, ?)", (added.description.table_id, bits))


def _row_of(description: TableDescription) -> tuple[int | bytes | None, ...]:
    """An entry of the manifest: the fields in their order, and a checksum of them."""
    fields = msgspec.structs.astuple(description)
    low, high = (end or (None, None) for end in fields[7:9])
    return (*fields[:7], *low, *high, *fields[9:], crc32(_encode(description)))


def _description_of(row: Sequence[int | bytes | None]) -> TableDescription:
    """The reverse of `_row_of`. Raises `CorruptRecordError`."""
    low, high = (None if row[at] is None else row[at : at + 2] for at in (7, 9))
    fields = zip(_FIELDS, (*row[:7], low, high, *row[11:13]), strict=True)
    try:
        description = msgspec.convert(dict(fields), TableDescription)
    except msgspec.ValidationError as error:
        raise CorruptRecordError(f"a manifest entry is corrupt: {error}") from error
    if crc32(_encode(description)) != row[13]:
        raise CorruptRecordError(
            f"checksum mismatch in the manifest entry for {description.file_name}"
        )
    return description
