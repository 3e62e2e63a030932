"""The manifest, which lists the live SSTables and thereby defines where log replay starts.

An SSTable is live from the moment that the manifest lists it. Each entry has the data needed to
validate the file (size, row count, lowest and highest key) and the Bloom filter, so the keys that a
lost file *may* have held are still known.

Invariants, checked on load: every entry and filter matches its checksum, and the entries cover the
log segments from 1 onward without gaps or overlaps. A lost entry is therefore detected.
"""

from collections.abc import Iterable, Sequence
from pathlib import Path
from zlib import crc32

import msgspec

from kvctl_node.errors import CorruptRecordError
from kvctl_node.storage.sqlite_database import Database
from kvctl_node.storage.sstable.bloom_filter import BloomFilter
from kvctl_node.storage.sstable.reader import SSTable, TableDescription

_encode = msgspec.msgpack.Encoder().encode
_FIELDS = TableDescription.__struct_fields__


def load_manifest(directory: Path, database: Database) -> list[SSTable]:
    """Return the SSTables in the manifest, newest first and unopened.

    Raises `CorruptRecordError` or `sqlite3.Error`.
    """
    # On an old disk, a crash may have left a filter without its manifest entry.
    database.execute("DELETE FROM bloom WHERE table_id NOT IN (SELECT table_id FROM manifest)")
    descriptions = sorted(
        map(decode_entry, database.execute("SELECT * FROM manifest")),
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
        SSTable(directory, description, _load_bloom_filter(description, database))
        for description in reversed(descriptions)
    ]


def _load_bloom_filter(description: TableDescription, database: Database) -> BloomFilter:
    rows = database.execute(
        "SELECT bits FROM bloom WHERE table_id = ? ORDER BY chunk", (description.table_id,)
    )
    bits = b"".join(row[0] for row in rows if isinstance(row[0], bytes))
    if len(bits) != description.bloom_bytes or crc32(bits) != description.bloom_checksum:
        raise CorruptRecordError(
            f"checksum mismatch in the Bloom filter of {description.file_name}"
        )
    return BloomFilter.from_bytes(bits)


def update_manifest(database: Database, added: SSTable, replaced: Iterable[SSTable]) -> None:
    """Add an SSTable to the manifest and remove those that it replaces.

    Call this inside a transaction. Raises `sqlite3.Error`.
    """
    for old in replaced:
        table_id = (old.description.table_id,)
        database.execute("DELETE FROM manifest WHERE table_id = ?", table_id)
        database.execute("DELETE FROM bloom WHERE table_id = ?", table_id)
    row = _encode_entry(added.description)
    database.execute(f"INSERT INTO manifest VALUES ({', '.join('?' * len(row))})", row)
    bits = added.bloom.to_bytes()
    database.execute("INSERT INTO bloom VALUES (?, 0, ?)", (added.description.table_id, bits))


def _encode_entry(description: TableDescription) -> tuple[int | bytes | None, ...]:
    """Return the manifest row for an SSTable: its fields in order, followed by their checksum."""
    fields = msgspec.structs.astuple(description)
    low, high = (end or (None, None) for end in fields[7:9])
    return (*fields[:7], *low, *high, *fields[9:], crc32(_encode(description)))


def decode_entry(row: Sequence[int | bytes | None]) -> TableDescription:
    """Decode and verify a manifest row. Raises `CorruptRecordError`."""
    low, high = (None if row[column] is None else row[column : column + 2] for column in (7, 9))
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
