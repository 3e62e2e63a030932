"""A node's Merkle tree, which summarizes its records so that replicas can compare hashes.

Every partition has 64 leaves. A leaf is the XOR of a 128-bit hash of (key, digest) over all its
keys, so a write updates exactly one leaf at the cost of two hashes, regardless of the leaf's size.
A record's digest covers the causal context and all siblings, so equal leaves imply equal versions.
A partition's hash is the XOR of its leaves and is updated by the same write. Higher levels are
computed on demand (`anti_entropy.merkle_pair`).

A leaf hashes each key as the 128-bit MurmurHash3 of `digest + key`. The keys themselves are read
from storage only once their leaf is known to differ.

Leaves are kept in memory and built from storage in background slices, because persisting them in
every turn would cost more than rebuilding them once. While a partition is being scanned, writes
*before* the cursor are also applied to the draft. Writes after the cursor are not, because the scan
will see them. A periodic full rebuild verifies every record's checksum, which detects corruption
long before a client reads the data.

Invariants: the leaves of a built partition equal their recomputation from storage, and every
partition is built, corrupt, or queued to be built.

Sources: Merkle, "A Digital Signature Based on a Conventional Encryption Function", CRYPTO 1987;
DeCandia et al., "Dynamo", SOSP 2007, section 4.7, for their use in anti-entropy.
"""

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence
from functools import reduce
from operator import xor

import mmh3

from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.ports import Position, Record, StorageEngine, StoredEntry
from kvctl_node.replication.replica.record_iterator import read_page
from kvctl_node.ring.partitioner import LEAF_SHIFT, LEAVES_PER_PARTITION, PlacedKeys, hash_of

HASH_BYTES = 16
SLICE_BYTES_MAX = 1024 * 1024
"""The most content that one build slice reads, although it always reads at least one record."""

_IDLE = Position(-1, b"")
_CORRUPT_HASH = b"\xff" * HASH_BYTES
_hash_of = mmh3.mmh3_x64_128_uintdigest


def hash_leaf(digests: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Return the hash of a leaf that holds these (key, digest) pairs."""
    leaf = reduce(xor, (_hash_of(digest + key) for key, digest in digests), 0)
    return leaf.to_bytes(HASH_BYTES, "little")


class PartitionLeaves:
    """The leaves of one partition, with its key and byte counts."""

    def __init__(self) -> None:
        # A list with one integer per leaf is the fastest structure to XOR into in Python.
        self.leaves = [0] * LEAVES_PER_PARTITION
        self.keys = 0
        self.tombstones = 0
        """How many of the keys are deleted and remain only as tombstones."""
        self.content_bytes = 0
        self.sum = 0
        """The XOR of all leaves."""

    def swap(self, key: bytes, old: Record | None, new: Record | None) -> None:
        """Replace a key's old record with its new one in the leaf and the counts. HOT PATH."""
        change = 0
        if old is None:
            self.keys += 1
            self.content_bytes += len(key)
        else:
            change = _hash_of(old.digest + key)
            self.content_bytes -= len(old.content)
            if self.tombstones:
                self.tombstones -= is_deleted(old.content)
        if new is None:
            self.keys -= 1
            self.content_bytes -= len(key)
        else:
            change ^= _hash_of(new.digest + key)
            self.content_bytes += len(new.content)
            self.tombstones += is_deleted(new.content)
        self.leaves[hash_of(key)[1] >> LEAF_SHIFT] ^= change  # `leaf_of`, inlined
        self.sum ^= change


_EMPTY = PartitionLeaves()
"""A shared empty instance that must never be modified."""


class MerkleTree:
    """The Merkle leaves of all partitions in which this node has records."""

    def __init__(self, partitions: int) -> None:
        self.partitions = partitions
        self.corrupt: set[int] = set()
        """The partitions that contain unreadable records."""
        self.drifted: list[int] = []
        """The partitions whose rebuilt leaves differed from the maintained ones, to be logged."""
        self._leaves: defaultdict[int, PartitionLeaves] = defaultdict(PartitionLeaves)
        """The leaves of each built partition that has or had records."""
        self._unbuilt = set(range(partitions))
        self._queue: deque[tuple[int, int]] = deque()
        self._cursor = _IDLE
        """The next position to scan. Everything before it in the current range has been read."""
        self._stop = 0
        self._draft = PartitionLeaves()
        """The partial leaves of the partition under the cursor."""

    # ------------------------------------------------------------ writes

    def on_change(self, partition: int, key: bytes, old: Record | None, new: Record | None) -> None:
        """Apply a record's update, creation (`old` is None) or removal (`new` is None).

        Call this in the same turn as the storage write.
        """
        if partition not in self._unbuilt:
            self._leaves[partition].swap(key, old, new)
        if partition == self._cursor.partition and key < self._cursor.key:
            self._draft.swap(key, old, new)

    def on_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        """Add a batch of records for keys that did not exist locally. HOT PATH."""
        keys, hashes, partitions = placed
        if self._unbuilt or self._cursor.partition in partitions:
            for partition, key, record in zip(partitions, keys, records, strict=True):
                self.on_change(partition, key, None, record)
            return
        leaves_by_partition, rows = (
            self._leaves,
            zip(partitions, keys, hashes, records, strict=True),
        )
        for partition, key, (_, second), record in rows:
            leaves = leaves_by_partition[partition]
            change = _hash_of(record.digest + key)
            leaves.keys += 1
            leaves.tombstones += is_deleted(record.content)
            leaves.content_bytes += len(key) + len(record.content)
            leaves.leaves[second >> LEAF_SHIFT] ^= change
            leaves.sum ^= change

    def invalidate(self, partition: int) -> None:
        """Discard a partition's leaves and scan the partition again.

        This is needed when a record is corrupt, because its contribution to the leaves is then
        unknown.
        """
        self._mark_unbuilt(partition)
        if partition == self._cursor.partition:
            self._start_partition(partition)
        else:
            self.schedule_rebuild(partition, partition + 1)

    # ------------------------------------------------------------ building

    def schedule_rebuild(self, first: int, stop: int) -> None:
        """Queue the partitions first <= p < stop. Their current leaves stay in use meanwhile."""
        if (first, stop) not in self._queue:
            self._queue.append((first, stop))

    @property
    def is_building(self) -> bool:
        """Whether `build_slice` has work to do."""
        return self._cursor is not _IDLE or bool(self._queue)

    def build_slice(self, storage: StorageEngine, keys_max: int) -> Sequence[StoredEntry]:
        """Scan up to `keys_max` more records, and install the completed partitions.

        Return the entries that were read.
        """
        if self._cursor is _IDLE:
            if not self._queue:
                return ()
            first, self._stop = self._queue.popleft()
            self._start_partition(first)
        partition = self._cursor.partition
        page = read_page(
            storage, self._cursor, self._stop, keys_max=keys_max, bytes_max=SLICE_BYTES_MAX
        )
        if page.corrupt:
            self._mark_unbuilt(partition)
            self.corrupt.add(partition)
            self._start_partition(partition + 1)
            return ()
        for entry in page.entries:
            self._install_before(entry.partition)
            self._draft.swap(entry.key, None, entry.record)
        self._install_before(self._stop if page.next is None else page.next.partition)
        if page.next is not None:
            self._cursor = page.next
        return page.entries

    def _start_partition(self, partition: int) -> None:
        """Move the cursor to the start of a partition, or stop if it is past the queued range."""
        self._cursor = Position(partition, b"") if partition < self._stop else _IDLE
        self._draft = PartitionLeaves()

    def _install_before(self, partition: int) -> None:
        """Install the leaves of all partitions from the cursor up to `partition`.

        The partition at the cursor gets the leaves built by the scan so far, and the others are
        empty.
        """
        for complete in range(self._cursor.partition, partition):
            self._install(complete, self._draft)
            self._start_partition(complete + 1)

    def _install(self, partition: int, read: PartitionLeaves) -> None:
        before = self._leaves.pop(partition, _EMPTY)
        if partition not in self._unbuilt and before.leaves != read.leaves:
            self.drifted.append(partition)
        if read.keys:
            self._leaves[partition] = read
        self._unbuilt -= {partition}  # unlike `discard`, this shrinks the set for fast lookups
        self.corrupt.discard(partition)

    def _mark_unbuilt(self, partition: int) -> None:
        self._leaves.pop(partition, None)
        self._unbuilt.add(partition)

    # ------------------------------------------------------------ queries

    def is_ready(self, partitions: tuple[int, ...]) -> bool:
        """Return whether each of these partitions is either built or known to be corrupt."""
        return not self._unbuilt or (self._unbuilt - self.corrupt).isdisjoint(partitions)

    def is_built(self, partition: int) -> bool:
        """Return whether the partition's hashes describe its records. A corrupt one is unbuilt."""
        return partition not in self._unbuilt

    def is_empty(self, partition: int) -> bool:
        """Return whether the partition is known to have no records."""
        return partition not in self._unbuilt and not self._leaves.get(partition, _EMPTY).keys

    def partition_hash(self, partition: int) -> bytes:
        """Return the 16-byte XOR of a partition's leaves, or a sentinel if it is corrupt."""
        if partition in self.corrupt:
            return _CORRUPT_HASH
        return self._leaves.get(partition, _EMPTY).sum.to_bytes(HASH_BYTES, "little")

    def leaf_bytes(self, partition: int) -> bytes:
        """Return the 64 leaves of a partition, at 16 bytes each."""
        leaves = self._leaves.get(partition, _EMPTY).leaves
        return b"".join([leaf.to_bytes(HASH_BYTES, "little") for leaf in leaves])

    def content_bytes(self, partitions: tuple[int, ...]) -> int:
        """Return the total size of the keys and contents in these partitions.

        This is the amount of data that a full copy would send.
        """
        return sum(leaves.content_bytes for leaves in self._leaves_for(partitions))

    def count_keys(self, partitions: Iterable[int]) -> int:
        """Count the keys in these partitions, including tombstones. Skip unbuilt partitions."""
        return sum(leaves.keys for leaves in self._leaves_for(partitions))

    def count_live_keys(self, partitions: Iterable[int]) -> int:
        """Count the keys in these partitions, excluding tombstones. Skip unbuilt partitions."""
        return sum(leaves.keys - leaves.tombstones for leaves in self._leaves_for(partitions))

    def count_tombstones(self, partitions: Iterable[int]) -> int:
        """Count the tombstones in these partitions. Skip unbuilt partitions."""
        return sum(leaves.tombstones for leaves in self._leaves_for(partitions))

    def key_count(self) -> int:
        """Return the number of keys in all partitions built so far."""
        return self.count_keys(range(self.partitions))

    def key_estimate(self, partitions: Sequence[int], stored: int) -> int:
        """Estimate the live keys in these partitions. The result is exact once all are built.

        Until then, the count is extrapolated from the built partitions. `stored`, the storage
        engine's count, is an upper bound, because SSTables retain superseded records and drop
        markers for a while.
        """
        built = len(partitions) - len(self._unbuilt.intersection(partitions))
        if built == len(partitions):
            return self.count_live_keys(partitions)
        if not built:
            return stored
        return min(stored, round(self.count_live_keys(partitions) * len(partitions) / built))

    def _leaves_for(self, partitions: Iterable[int]) -> Iterable[PartitionLeaves]:
        """Return the leaves of each of these partitions that has any."""
        return filter(None, map(self._leaves.get, partitions))

    def check_invariants(self, storage: StorageEngine) -> None:
        """Assert that built partitions match a full recomputation. This is slow and for tests."""
        assert self._unbuilt.isdisjoint(self._leaves)
        fresh = MerkleTree(self.partitions)
        fresh.schedule_rebuild(0, self.partitions)
        while fresh.is_building:
            fresh.build_slice(storage, 1024)
        for partition in range(self.partitions):
            if partition not in self._unbuilt and partition not in fresh.corrupt:
                assert self.partition_hash(partition) == fresh.partition_hash(partition)
                assert self.leaf_bytes(partition) == fresh.leaf_bytes(partition)
                assert self.content_bytes((partition,)) == fresh.content_bytes((partition,))
                assert self.count_keys((partition,)) == fresh.count_keys((partition,))
                assert self.count_live_keys((partition,)) == fresh.count_live_keys((partition,))
