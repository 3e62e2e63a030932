"""Migration from data format 4, which differs from format 5 in two ways.

* In format 4, versions and idempotency records did not store which client attempt created them, or
  what that attempt superseded (its *basis*, see `kvctl_node.causality.dvvset`). Migrated versions
  get a placeholder basis that does not match the basis of any real request. Superseding another
  attempt of the same request therefore never removes a migrated version, so no data is lost.
* In format 4, the commit marker `disk.mark` was never modified after it was created, and the
  database recorded its creation time. If the file's actual creation time differs from the recorded
  one, the directory is a copy.

The migration does not repair or spread corruption. An unreadable record, block or file stays
unreadable in the new SSTable, and does not affect any other data.
"""

import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from zlib import crc32

import msgspec
from mmh3 import mmh3_x64_128_digest

from kvctl_node.ports import Record
from kvctl_node.storage.disk.commit_marker import MARKER_FILE, MARKER_INODE_KEY
from kvctl_node.storage.disk.durable_file import sync_directory, sync_file
from kvctl_node.storage.migrations.v5_hints import LegacyHint
from kvctl_node.storage.offline_identity import read_metadata
from kvctl_node.storage.sstable.block import Block, BlockHeader, header_checksum
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import decode_payload, encode_payload
from kvctl_node.storage.sstable.scanner import read_intact_blocks
from kvctl_node.storage.sstable.writer import CREATE_SSTABLE_SQL

SOURCE_FORMAT = 4

_UNKNOWN_BASIS = 1
_OLD_SIBLING_FIELDS = 6

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


def read_marker_times(home: Path) -> tuple[int, int]:
    """Return the commit marker's recorded and actual creation times, in nanoseconds.

    The recorded time comes from the database. The actual time comes from the file system, and is 0
    if the marker is missing. The two differ if the directory is a copy. Raises `sqlite3.Error` or
    `OSError`.
    """
    return marker_times_ns(home, read_metadata(home).get(MARKER_INODE_KEY))


def marker_times_ns(home: Path, recorded: bytes | None) -> tuple[int, int]:
    """Return the same pair as `read_marker_times`, given the value recorded in the database."""
    marker = home / MARKER_FILE
    actual_ns = marker.stat().st_ctime_ns if marker.exists() else 0
    return int(recorded) if recorded else actual_ns, actual_ns


def migrate_table(old: SSTable, table_id: int, on_progress: Callable[[int], object]) -> SSTable:
    """Write a copy of an SSTable in format 5, and return it unopened.

    `old` is quarantined if it is partly unreadable. `on_progress` is called with the size of each
    block. Raises `sqlite3.Error` or `OSError`.
    """
    description = msgspec.structs.replace(old.description, table_id=table_id)
    path = old.path.with_name(description.file_name)
    path.unlink(missing_ok=True)
    intact_records = 0
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.executescript(CREATE_SSTABLE_SQL)
        for block in read_intact_blocks(old):
            intact_records += len(block.payloads() or ())
            header, records = _migrate_block(block)
            row = (block.header.sort_keys[0], header_checksum(table_id, header), header, records)
            database.execute("INSERT INTO blocks VALUES (?, ?, ?, ?)", row)
            on_progress(len(header) + len(block.records))
        database.execute("COMMIT")
    if intact_records < description.row_count:
        old.quarantine("some records are unreadable")
    sync_file(path)
    sync_directory(path.parent)
    description = msgspec.structs.replace(description, file_bytes=path.stat().st_size)
    return SSTable(path.parent, description, old.bloom)


def _migrate_block(block: Block) -> tuple[bytes, bytes]:
    """Return the block's encoded header and records in format 5."""
    content, ends, checksums = b"", [], []
    for index, old_checksum in enumerate(block.header.checksums):
        intact = block.payloads(index, index + 1)
        if intact is None:
            checksums.append(
                old_checksum | 1
            )  # An empty payload has checksum 0, so this never matches.
        else:
            record = decode_payload(intact[0])
            payload = encode_payload(record and migrate_record(record))
            content += payload
            checksums.append(crc32(payload))
        ends.append(len(content))
    header = _encode(
        BlockHeader(block.header.next_sort_key, block.header.sort_keys, ends, checksums)
    )
    return header, content


def is_old_record(record: Record) -> bool:
    """Return whether a record from a store of unknown format is in format 4."""
    try:
        _, [sibling, *_], _ = _decode(record.content)
    except msgspec.DecodeError, TypeError, ValueError:
        return False
    return len(sibling) == _OLD_SIBLING_FIELDS


def migrate_record[RecordOrHint: (Record, LegacyHint)](record: RecordOrHint) -> RecordOrHint:
    """Convert a record or hint to format 5."""
    content = _add_bases(record.content)
    recent = record.recent and _add_attempts(record.recent)
    return msgspec.structs.replace(
        record, content=content, digest=mmh3_x64_128_digest(content), recent=recent
    )


def _add_bases(content: bytes) -> bytes:
    context, siblings, overtaken = _decode(content)
    return _encode([context, [[*sibling, 0, _UNKNOWN_BASIS] for sibling in siblings], overtaken])


def _add_attempts(recent: bytes) -> bytes:
    floor_ms, applied = _decode(recent)
    return _encode([floor_ms, [[*entry, 0, 0] for entry in applied]])
