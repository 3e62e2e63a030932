"""The partition map: an explicit table of the replicas of each token range.

The hash ring is divided into Q equal partitions, and Q is fixed for the lifetime of the cluster.
Each partition has an ordered set of N distinct replicas, and each (partition, replica) pair is one
virtual node. An explicit table is balanced to within one replica, whereas random tokens are off by
several percent. Fixed boundaries also let partitions be stored, compared and moved as units.

Source: DeCandia et al., "Dynamo", SOSP 2007, section 6.2, strategy 3 (equal-sized partitions, Q/S
tokens per node).

The partition map is the part of the topology (`topology.cluster_map`) that says which nodes serve
reads. Clients receive it in this encoding:

    offset  bytes    field (integers big-endian)
    0       1        format version, 1
    1       4        epoch, from 1
    5       16       hash of the previous map, zeros in epoch 1
    21      1        log2(Q)
    22      2        number of members M, 1 to 256
    24      1        N - 1
    25      …        M names, ascending: length (1 byte), then ASCII
    …       N·Q      for each partition, its replicas in order, as indices into the names
    end-4   4        MurmurHash3 (x86, 32 bits) of all preceding bytes

At one byte per virtual node, 1024 partitions with N=3 take 3 KiB. The encoding is canonical, so
nodes with equal hashes have equal maps. The checksum detects corruption in transit, and the
validation that follows it rejects documents that were never valid.
"""

import struct
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property, lru_cache, partial

import mmh3
import msgspec

from kvctl_node.config import NAME_PATTERN
from kvctl_node.errors import ProtocolError
from kvctl_node.ring.partitioner import PlacedKeys, hash_of, partition_shift
from kvctl_node.ring.preference_list import PreferenceList, build_preference_list

FORMAT_VERSION = 1
NO_PREVIOUS = bytes(16)
"""The placeholder for the previous hash in a cluster's first map."""
PREFERENCE_CACHE_NAMES_MAX = 1 << 20
"""The most node names that one map caches in preference lists (about 8 MiB of pointers).

This is ten times what 1024 partitions and 100 nodes need.
"""

_HEADER = struct.Struct(">BI16sBHB")
_CHECKSUM = struct.Struct(">I")

ReplicaSet = tuple[str, ...]
"""The names of one partition's replicas, in preference order."""


class PartitionMap(msgspec.Struct, frozen=True, dict=True):
    """An immutable snapshot of the ring at one epoch."""

    epoch: int
    """The ring's epoch, which starts at 1 and increases with every ownership change."""
    previous_hash: bytes
    """The 16-byte hash of the previous map, or `NO_PREVIOUS` in epoch 1."""
    members: tuple[str, ...]
    """The sorted names of all nodes, including those that hold no replicas."""
    owners: tuple[ReplicaSet, ...]
    """The N replicas of each token range, in preference order."""

    @classmethod
    def from_document(cls, document: bytes) -> PartitionMap:
        """Decode a map. Raise `ProtocolError` unless `document` is exactly one valid map."""
        if document[:1] != bytes([FORMAT_VERSION]):
            raise _invalid_document(f"format version is not {FORMAT_VERSION}")
        body, checksum = document[: -_CHECKSUM.size], document[-_CHECKSUM.size :]
        if checksum != _CHECKSUM.pack(mmh3.mmh3_32_uintdigest(body)):
            raise _invalid_document("checksum mismatch")
        try:
            _, epoch, previous_hash, partition_bits, count, n_less_one = _HEADER.unpack_from(body)
            members, start = [], _HEADER.size
            for _ in range(count):
                end = start + 1 + body[start]
                members.append(body[start + 1 : end].decode("ascii"))
                start = end
            owners = decode_replica_sets(body[start:], members, n_less_one + 1)
        except (struct.error, IndexError, UnicodeDecodeError) as error:
            raise _invalid_document("malformed data") from error
        is_valid = (
            (epoch > 1) == (previous_hash != NO_PREVIOUS)
            and epoch > 0
            and members == sorted(set(members))
            and all(map(NAME_PATTERN.match, members))
            and len(owners) == 1 << partition_bits
            and all(len(set(row)) == n_less_one + 1 for row in set(owners))
        )
        if not is_valid:
            raise _invalid_document("inconsistent contents")
        return cls(epoch, previous_hash, tuple(members), owners)

    def to_document(self) -> bytes:
        """Return the canonical encoding: N bytes per partition, the names, and a header.

        The header and checksum take about 30 bytes.
        """
        return self._document

    @cached_property
    def _document(self) -> bytes:
        partition_bits, count = self.partitions.bit_length() - 1, len(self.members)
        body = _HEADER.pack(
            FORMAT_VERSION, self.epoch, self.previous_hash, partition_bits, count, self.n - 1
        )
        for name in self.members:
            body += bytes([len(name)]) + name.encode("ascii")
        body += encode_replica_sets(self.owners, self.members)
        return body + _CHECKSUM.pack(mmh3.mmh3_32_uintdigest(body))

    @cached_property
    def hash(self) -> bytes:
        """The 16-byte MurmurHash3 (x64, 128 bits) of the encoded map."""
        return mmh3.mmh3_x64_128_digest(self._document)

    def __hash__(self) -> int:
        return hash(self.hash)

    @property
    def n(self) -> int:
        """The replication factor, N."""
        return len(self.owners[0])

    @property
    def partitions(self) -> int:
        """The number of token ranges, Q."""
        return len(self.owners)

    @cached_property
    def _shift(self) -> int:
        return partition_shift(self.partitions)

    def partition_of(self, key: bytes) -> int:
        """Return the partition that contains `key`."""
        # This runs for every request, so the shift is cached to save a function call.
        return hash_of(key)[0] >> self._shift

    def placed(self, keys: Sequence[bytes]) -> PlacedKeys:
        """Compute the hashes and partitions of a batch of keys. HOT PATH."""
        shift, hashes = self._shift, list(map(hash_of, keys))
        return PlacedKeys(keys, hashes, [first >> shift for first, _ in hashes])

    def owners_of(self, partition: int) -> ReplicaSet:
        """Return the N replicas of a partition, in preference order."""
        return self.owners[partition]

    def partitions_of(self, name: str) -> tuple[int, ...]:
        """Return the partitions that a node replicates, sorted, or () for an unknown node."""
        known = self._partitions_by_name
        if name not in known:
            known[name] = tuple([index for index, row in enumerate(self.owners) if name in row])
        return known[name]

    @cached_property
    def _partitions_by_name(self) -> dict[str, tuple[int, ...]]:
        """The results of `partitions_of`, which every status query needs."""
        return {}

    @cached_property
    def preference_list(self) -> Callable[[int], PreferenceList]:
        """A cached function that returns the preference list of a token range. HOT PATH."""
        count_max = PREFERENCE_CACHE_NAMES_MAX // len(self.members)
        return lru_cache(count_max)(
            partial(build_preference_list, owners=self.owners, members=self.members)
        )


def encode_replica_sets(rows: Iterable[ReplicaSet], members: Sequence[str]) -> bytes:
    """Encode each replica of each partition as one byte, its index in `members`."""
    index = {name: position for position, name in enumerate(members)}
    return bytes([index[owner] for row in rows for owner in row])


def decode_replica_sets(table: bytes, members: Sequence[str], n: int) -> tuple[ReplicaSet, ...]:
    """Decode the output of `encode_replica_sets`. Equal replica sets share one tuple.

    Raise `IndexError` if an index is out of range.
    """
    rows = [table[start : start + n] for start in range(0, len(table), n)]
    named = {row: tuple(members[index] for index in row) for row in set(rows)}
    return tuple(named[row] for row in rows)


def _invalid_document(reason: str) -> ProtocolError:
    return ProtocolError(f"invalid ring document: {reason}")
