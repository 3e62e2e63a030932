"""The partition map: an explicit table of who owns which part of the circle.

The circle of hash values is cut into Q equal partitions, fixed for the cluster's life, and each
partition has N distinct owners, the first of them its primary. Each (partition, owner) pair is one
virtual node. Explicit tables are even to within one replica, where random tokens are off by several
percent, and partitions of fixed bounds can be stored, compared and moved as units.

Source: DeCandia et al., "Dynamo", SOSP 2007, section 6.2, strategy 3 (equal-sized partitions,
Q/S tokens per node).

It is what the cluster map says of reads (`topology.cluster_map`), and clients get it as a document:

    offset  bytes    field (integers big-endian)
    0       1        format version, 1
    1       4        epoch, from 1
    5       16       hash of the previous map, zeros in epoch 1
    21      1        log2(Q)
    22      2        number of members M, 1 to 256
    24      1        N - 1
    25      …        M names, ascending: length (1 byte), then ASCII
    …       N·Q      for each partition the indices of its owners among the names, primary first
    end-4   4        MurmurHash3 (x86, 32 bits) of everything before

One byte per virtual node makes 3 KiB for 1024 partitions and N=3. A map has one document only, so
nodes with equal hashes have equal maps. The checksum catches damage in transit; the checks behind
it catch documents that were never valid.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property, lru_cache, partial

import mmh3
import msgspec

from kvctl_node.config import NAME_PATTERN
from kvctl_node.errors import ProtocolError
from kvctl_node.ring.partitioner import PlacedKeys, hash_of, partition_shift
from kvctl_node.ring.preference_list import PreferenceList, clockwise

FORMAT_VERSION = 1
NO_PREVIOUS = bytes(16)
"""Stands where the hash of the previous map would, in the first map of a cluster."""
PREFERENCE_CACHE_NAMES_MAX = 1 << 20
"""Names in the preference lists that a map remembers: about 8 MiB of pointers. All lists of 1024
partitions and 100 nodes fit ten times."""

_HEADER = struct.Struct(">BI16sBHB")
_CHECKSUM = struct.Struct(">I")

Row = tuple[str, ...]
"""The owners of one partition by name, primary first."""


class PartitionMap(msgspec.Struct, frozen=True, dict=True):
    """One epoch of the ring, immutable."""

    epoch: int
    """1 for the first map of a cluster; higher with every change of owners."""
    previous_hash: bytes
    """Hash of the map before, `NO_PREVIOUS` in epoch 1. 16 bytes."""
    members: tuple[str, ...]
    """All servers of the cluster by name, sorted, those without any replica included."""
    owners: tuple[Row, ...]
    """Per partition its N owners, primary first."""

    @classmethod
    def from_document(cls, document: bytes) -> PartitionMap:
        """The map a document describes. Raises `ProtocolError` if it is not exactly one map."""
        if document[:1] != bytes([FORMAT_VERSION]):
            raise _invalid(f"format version is not {FORMAT_VERSION}")
        body, checksum = document[: -_CHECKSUM.size], document[-_CHECKSUM.size :]
        if checksum != _CHECKSUM.pack(mmh3.mmh3_32_uintdigest(body)):
            raise _invalid("checksum mismatch")
        try:
            _, epoch, previous_hash, partition_bits, count, n_less_one = _HEADER.unpack_from(body)
            members, start = [], _HEADER.size
            for _ in range(count):
                end = start + 1 + body[start]
                members.append(body[start + 1 : end].decode("ascii"))
                start = end
            owners = decode_rows(body[start:], members, n_less_one + 1)
        except (struct.error, IndexError, UnicodeDecodeError) as error:
            raise _invalid("malformed data") from error
        is_sound = (
            (epoch > 1) == (previous_hash != NO_PREVIOUS)
            and epoch > 0
            and members == sorted(set(members))
            and all(map(NAME_PATTERN.match, members))
            and len(owners) == 1 << partition_bits
            and all(len(set(row)) == n_less_one + 1 for row in set(owners))
        )
        if not is_sound:
            raise _invalid("inconsistent contents")
        return cls(epoch, previous_hash, tuple(members), owners)

    def to_document(self) -> bytes:
        """The canonical encoding: N bytes per partition, the names once, some 30 bytes more."""
        return self._document

    @cached_property
    def _document(self) -> bytes:
        partition_bits, count = self.partitions.bit_length() - 1, len(self.members)
        body = _HEADER.pack(
            FORMAT_VERSION, self.epoch, self.previous_hash, partition_bits, count, self.n - 1
        )
        for name in self.members:
            body += bytes([len(name)]) + name.encode("ascii")
        body += encode_rows(self.owners, self.members)
        return body + _CHECKSUM.pack(mmh3.mmh3_32_uintdigest(body))

    @cached_property
    def hash(self) -> bytes:
        """MurmurHash3 x64 128 of the document. 16 bytes."""
        return mmh3.mmh3_x64_128_digest(self._document)

    def __hash__(self) -> int:
        return hash(self.hash)

    @property
    def n(self) -> int:
        """N, the owners of every partition."""
        return len(self.owners[0])

    @property
    def partitions(self) -> int:
        """Q, the number of partitions."""
        return len(self.owners)

    @cached_property
    def _shift(self) -> int:
        return partition_shift(self.partitions)

    def partition_of(self, key: bytes) -> int:
        """The partition a key falls into."""
        # Every request passes here. The shift is kept on the map to spare a call.
        return hash_of(key)[0] >> self._shift

    def placed(self, keys: Sequence[bytes]) -> PlacedKeys:
        """Keys that are handled together, with their hashes and partitions. HOT PATH."""
        shift, hashes = self._shift, list(map(hash_of, keys))
        return PlacedKeys(keys, hashes, [first >> shift for first, _ in hashes])

    def owners_of(self, partition: int) -> Row:
        """The N owners of a partition, primary first."""
        return self.owners[partition]

    def partitions_of(self, name: str) -> tuple[int, ...]:
        """The partitions a server owns a replica of, ascending; empty for an unknown server."""
        return tuple(index for index, row in enumerate(self.owners) if name in row)

    @cached_property
    def preference_list(self) -> Callable[[int], PreferenceList]:
        """Partition → its owners and fallbacks; most are computed once. HOT PATH."""
        count_max = PREFERENCE_CACHE_NAMES_MAX // len(self.members)
        return lru_cache(count_max)(partial(clockwise, owners=self.owners, members=self.members))


def encode_rows(rows: Iterable[Row], members: Sequence[str]) -> bytes:
    """A byte for each owner of each partition: its index among the members."""
    index = {name: position for position, name in enumerate(members)}
    return bytes([index[owner] for row in rows for owner in row])


def decode_rows(table: bytes, members: Sequence[str], n: int) -> tuple[Row, ...]:
    """The reverse of `encode_rows`; equal rows are one tuple. Raises `IndexError`."""
    rows = [table[start : start + n] for start in range(0, len(table), n)]
    named = {row: tuple(members[index] for index in row) for row in set(rows)}
    return tuple(named[row] for row in rows)


def _invalid(reason: str) -> ProtocolError:
    return ProtocolError(f"invalid ring document: {reason}")
