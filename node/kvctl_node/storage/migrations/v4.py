"""What data format 4 had otherwise than the next.

* A version and a remembered request did not say which attempt of the client made them, nor what it
  had superseded (its *basis*, `kvctl_node.causality.dvvset`). They get a basis that no request
  has: so none of them ends with another attempt, and none is lost.
* `disk.mark` was a file that was never touched, and the database had noted when it was made. If
  that differs now, the directory is a copy.

Damage is carried over as damage: a record, a block or a file that cannot be read is missed in the
new table as well, and takes no other with it.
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
    """When the disk began, in nanoseconds: as its database noted, and as its mark says (0: gone).

    They differ in a copy. Raises `sqlite3.Error`, `OSError`.
    """
    return began_ns(home, read_metadata(home).get(NOTED_INODE))


def began_ns(home: Path, noted: bytes | None) -> tuple[int, int]:
    """As `disk_mark`, with what the database noted."""
    mark = home / MARK_FILE
    found_ns = mark.stat().st_ctime_ns if mark.exists() else 0
    return int(noted) if noted else found_ns, found_ns


def renewed_table(old: SSTable, table_id: int, advance: Callable[[int], object]) -> SSTable:
    """A table with the same records as the next format has them. It is not open.

    `advance` is told of each so many bytes. Raises `sqlite3.Error`, `OSError`.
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
    """Its header and its records."""
    content, ends, checksums = b"", [], []
    for at, damaged in enumerate(block.header.checksums):
        sound = block.payloads(at, at + 1)
        if sound is None:
            checksums.append(damaged | 1)  # nothing has the checksum 0, so it stays damaged
        else:
            record = decode_payload(sound[0])
            payload = encode_payload(record and renewed(record))
            content += payload
            checksums.append(crc32(payload))
        ends.append(len(content))
    header = _encode(BlockHeader(block.header.following, block.header.places, ends, checksums))
    return header, content


def renewed(copy: Copy) -> Copy:
    """A copy of an object as the next format has it."""
    content = _with_bases(copy.content)
    recent = copy.recent and _with_attempts(copy.recent)
    return msgspec.structs.replace(
        copy, content=content, digest=mmh3_x64_128_digest(content), recent=recent
    )


def _with_bases(content: bytes) -> bytes:
    context, siblings, overtaken = _decode(content)
    return _encode([context, [[*one, 0, _UNKNOWN_BASIS] for one in siblings], overtaken])


def _with_attempts(recent: bytes) -> bytes:
    floor_ms, applied = _decode(recent)
    return _encode([floor_ms, [[*one, 0, 0] for one in applied]])
