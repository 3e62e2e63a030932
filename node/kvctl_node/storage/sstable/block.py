"""SSTable blocks: groups of consecutive records that are stored as one SQLite row.

Most of the cost of an insert is per row, so a block of about fifteen records costs little more than
one row. A get reads one block, so blocks are small enough to fit on one page.

    header   = msgpack [next_sort_key, [sort_key, ...], [end, ...], [checksum, ...]]
    records  = the concatenated payloads (`record_codec`); `end` is the end offset of each
    checksum = CRC-32 of a record, or CRC-32 of a header seeded with the table ID

A *sort key* is the token range number as four big-endian bytes, followed by the key. Comparing sort
keys is therefore the same as comparing (partition, key). A get verifies and decodes only the header
and one record, so a corrupt record does not affect its neighbors. Compaction decodes no records.

`next_sort_key` is the first sort key of the next block, or empty in the last block. It lets a
single block prove that a key is absent: if the header's checksum is valid, the block starts at or
before the key, and the next block starts after it, then the header lists the key if the SSTable
contains it. The same checks detect a block from the wrong row or another SSTable, however corrupt
the SQLite pages that led to it are.
"""

from bisect import bisect_left
from collections.abc import Callable, Sequence
from itertools import accumulate
from operator import itemgetter
from struct import Struct
from typing import Final
from zlib import crc32

import msgspec

from kvctl_node.ports import Position

BLOCK_BYTES: Final = 3700
"""Target block size. With the row's overhead, a block just fits in a 4096-byte page."""
_ENTRY_OVERHEAD_BYTES: Final = 10
_PARTITION = Struct(">I")
_PARTITION_BYTES: Final = _PARTITION.size

_pack_partition = _PARTITION.pack
_encode = msgspec.msgpack.Encoder().encode


class BlockHeader(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """The index of a block. Each list has one item per record."""

    next_sort_key: bytes
    """First sort key of the next block, or empty in the last block."""
    sort_keys: list[bytes]
    """Sort keys of the records, in ascending order. Never empty."""
    ends: list[int]
    checksums: list[int]


class Block(msgspec.Struct, frozen=True):
    """A block with a verified header. Its records are verified when they are read."""

    header: BlockHeader
    records: bytes
    row_id: int = 0
    """The row of the SSTable from which the block was read."""

    def payload(self, index: int) -> bytes | None:
        """Return one payload, or None if it is corrupt. HOT PATH."""
        header = self.header
        payload = self.records[header.ends[index - 1] if index else 0 : header.ends[index]]
        return payload if crc32(payload) == header.checksums[index] else None

    def payloads(self, first: int = 0, stop: int | None = None) -> list[bytes] | None:
        """Return the payloads at indexes [first, stop), or None if any of them is corrupt."""
        header, records = self.header, self.records
        ends = header.ends[first:stop]
        starts = [header.ends[first - 1] if first else 0, *ends]
        payloads = [records[a:b] for a, b in zip(starts, ends, strict=False)]
        return payloads if list(map(crc32, payloads)) == header.checksums[first:stop] else None


_decode_header = msgspec.msgpack.Decoder(BlockHeader).decode


def encode_block(
    next_sort_key: bytes, sort_keys: Sequence[bytes], payloads: Sequence[bytes]
) -> tuple[bytes, bytes]:
    """Return the encoded header and the concatenated records of a block."""
    header = (
        next_sort_key,
        sort_keys,
        list(accumulate(map(len, payloads))),
        list(map(crc32, payloads)),
    )
    return _encode(header), b"".join(payloads)


def header_checksum(table_id: int, header: bytes) -> int:
    """Return the CRC-32 of a header, seeded with the ID of its SSTable."""
    return crc32(header, table_id)


def decode_block(header: bytes, records: bytes, row_id: int = 0) -> Block:
    """Decode a block whose header checksum has been verified. Raises `msgspec.DecodeError`."""
    return Block(_decode_header(header), records, row_id)


def entries_per_block(sort_keys: Sequence[bytes], payloads: Sequence[bytes]) -> int:
    """Return how many entries of this average size fit in `BLOCK_BYTES` (at least one)."""
    size = (
        sum(map(len, sort_keys)) + sum(map(len, payloads)) + _ENTRY_OVERHEAD_BYTES * len(sort_keys)
    )
    return max(1, BLOCK_BYTES * len(sort_keys) // size)


def encode_sort_key(partition: int, key: bytes) -> bytes:
    """Return the byte string that orders a key by (partition, key)."""
    return _pack_partition(partition) + key


def encode_sort_keys(partition: int, keys: Sequence[bytes]) -> list[bytes]:
    """Return the sort keys of several keys in the same token range."""
    prefix = _pack_partition(partition)
    return [prefix + key for key in keys]


extract_key: Callable[[bytes], bytes] = itemgetter(slice(_PARTITION_BYTES, None))
"""Return the key part of a sort key."""


def extract_partitions(sort_keys: Sequence[bytes]) -> list[int]:
    """Return the token range of each of `sort_keys`, which must be in ascending order."""
    partitions: list[int] = []
    while len(partitions) < len(sort_keys):
        first = len(partitions)
        [partition] = _PARTITION.unpack_from(sort_keys[first])
        end = bisect_left(sort_keys, _pack_partition(partition + 1), first + 1)
        partitions += [partition] * (end - first)
    return partitions


def decode_sort_key(sort_key: bytes) -> Position:
    """Split a sort key into its token range and key."""
    return Position(int.from_bytes(sort_key[:_PARTITION_BYTES], "big"), extract_key(sort_key))
