"""Migration from data format 4, which differs from format 5 in two ways.

* Versions and idempotency records did not store which client attempt created them, or what that
  attempt superseded (its *basis*, see `kvctl_node.causality.dvvset`). Migrated versions get a basis
  that no request has, so none of them is superseded along with another attempt, and none is lost.
* `disk.mark` was never modified, and the database recorded its creation time. If the two times
  differ, the directory is a copy.

Corruption is preserved: a record, block or file that is unreadable stays unreadable in the new
SSTable, and does not affect any other data.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import TypeVar
from zlib import crc32

import msgspec
from mmh3 import mmh3_x64_128_digest

from kvctl_node.ports import Record
from kvctl_node.storage.disk.commit_marker import MARK_FILE, NOTED_INODE
from kvctl_node.storage.disk.durable_file import sync_directory, sync_file
from kvctl_node.storage.migrations.v5_hints import OldHint
from kvctl_node.storage.offline_identity import read_metadata
from kvctl_node.storage.sstable.block import Block, BlockHeader, header_checksum
from kvctl_node.storage.sstable.reader import SSTable
from kvctl_node.storage.sstable.record_codec import decode_payload, encode_payload
from kvctl_node.storage.sstable.scanner import sound_blocks
from kvctl_node.storage.sstable.writer import NEW_FILE

FROM = 4

_UNKNOWN_BASIS = 1
Copy = TypeVar("Copy", Record, OldHint)

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder().decode


def disk_mark(home: Path) -> tuple[int, int]:
    """Return the marker's creation time in ns: (recorded in the database, found on disk).

    The second value is 0 if the marker is missing. The values differ if the directory is a copy.
    Raises `sqlite3.Error` or `OSError`.
    """
    return began_ns(home, read_metadata(home).get(NOTED_INODE))


def began_ns(home: Path, noted: bytes | None) -> tuple[int, int]:
    """Return the same pair as `read_marker_times`, given the value recorded in the database."""
    marker = home / MARK_FILE
    actual_ns = marker.stat().st_ctime_ns if marker.exists() else 0
    return int(noted) if noted else actual_ns, actual_ns


def renewed_table(old: SSTable, table_id: int, advance: Callable[[int], object]) -> SSTable:
    """Write a copy of an SSTable in format 5, and return it unopened.

    `on_progress` is called with the size of each block. Raises `sqlite3.Error` or `OSError`.
    """
    description = msgspec.structs.replace(old.description, table_id=table_id)
    path = old.path.with_name(description.file_name)
    path.unlink(missing_ok=True)
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.executescript(NEW_FILE)
        for block in sound_blocks(old):
            header, records = _renewed_block(block)
            row = (block.header.places[0], header_checksum(table_id, header), header, records)
            database.execute("INSERT INTO blocks VALUES (?, ?, ?, ?)", row)
            advance(len(header) + len(block.records))
        database.execute("COMMIT")
    sync_file(path)
    sync_directory(path.parent)
    description = msgspec.structs.replace(description, file_bytes=path.stat().st_size)
    return SSTable(path.parent, description, old.bloom)


def _renewed_block(block: Block) -> tuple[bytes, bytes]:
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
            payload = encode_payload(record and renewed(record))
            content += payload
            checksums.append(crc32(payload))
        ends.append(len(content))
    header = _encode(BlockHeader(block.header.following, block.header.places, ends, checksums))
    return header, content


def renewed(copy: Copy) -> Copy:
    """Convert a record or hint to format 5."""
    content = _with_bases(copy.content)
    recent = copy.recent and _with_attempts(copy.recent)
    return msgspec.structs.replace(
        copy, content=content, digest=mmh3_x64_128_digest(content), recent=recent
    )


def _with_bases(content: bytes) -> bytes:
    context, siblings, overtaken = _decode(content)
    return _encode([context, [[*sibling, 0, _UNKNOWN_BASIS] for sibling in siblings], overtaken])


def _with_attempts(recent: bytes) -> bytes:
    floor_ms, applied = _decode(recent)
    return _encode([floor_ms, [[*entry, 0, 0] for entry in applied]])
