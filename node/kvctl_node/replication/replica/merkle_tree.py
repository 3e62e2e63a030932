"""The Merkle tree of one node: what it holds, summed up so that two nodes can compare by hashes.

Every partition has 64 leaves. A leaf is the XOR of a 128-bit hash of (key, digest) over all keys
that fall into it, so a write changes exactly one leaf, at the cost of two hashes, whatever else the
leaf holds. The digest of a record covers the causal context and all siblings, so equal leaves mean
equal versions. The hash of a partition is the XOR of its leaves, kept up to date by the same write.
The nodes above are computed when somebody asks (`merkle_pair`).

    partition  ──▶ XOR of its 64 leaves
      leaf     ──▶ XOR of MurmurHash3(digest + key), 128 bits
        key    ──▶ read from storage only once the leaf is known to differ

Leaves live in memory and are built from storage in the background, in slices (keeping them on disk
would cost every turn more than the rebuild costs once). While a partition is being read, writes
*before* the cursor are added to the draft as well; those after it are left out, because the scan is
going to see them. A full rebuild now and then reads every record's checksum: a damaged partition is
found that way long before anybody reads it.

Invariants: a built partition's leaves equal their recomputation from storage; a partition is built,
damaged, or in the queue to be built.

Source: Merkle, "A Digital Signature Based on a Conventional Encryption Function", CRYPTO 1987;
DeCandia et al., "Dynamo", SOSP 2007, section 4.7, for their use in anti-entropy.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Iterable, Sequence

import mmh3

from kvctl_node.causality.dvvset import is_deleted
from kvctl_node.ports import Position, Record, StorageEngine, StoredEntry
from kvctl_node.replication.replica.paging import read_on
from kvctl_node.ring.partitioner import LEAF_SHIFT, LEAVES_PER_PARTITION, PlacedKeys, hash_of

HASH_BYTES = 16
SLICE_BYTES_MAX = 1024 * 1024
"""Content read by one slice of a build, at most, after its first record."""

_NOWHERE = Position(-1, b"")
_DAMAGED_HASH = b"\xff" * HASH_BYTES
_hash_of = mmh3.mmh3_x64_128_uintdigest


class PartitionLeaves:
    """The leaves of one partition, and how much is in it."""

    def __init__(self) -> None:
        # One integer for each leaf, and a list: nothing else in Python takes a XOR as quickly.
        self.leaves = [0] * LEAVES_PER_PARTITION
        self.keys = 0
        self.deletes = 0
        """How many of the keys are deleted ones, which are remembered."""
        self.content_bytes = 0
        self.sum = 0
        """The XOR of all leaves."""

    def swap(self, key: bytes, old: Record | None, new: Record | None) -> None:
        """Take the old record of a key out of its leaf and put the new one in. HOT PATH."""
        change = 0
        if old is None:
            self.keys += 1
            self.content_bytes += len(key)
        else:
            change = _hash_of(old.digest + key)
            self.content_bytes -= len(old.content)
            if self.deletes:
                self.deletes -= is_deleted(old.content)
        if new is None:
            self.keys -= 1
            self.content_bytes -= len(key)
        else:
            change ^= _hash_of(new.digest + key)
            self.content_bytes += len(new.content)
            self.deletes += is_deleted(new.content)
        self.leaves[hash_of(key)[1] >> LEAF_SHIFT] ^= change  # `leaf_of`, without a call
        self.sum ^= change


_EMPTY = PartitionLeaves()
"""Never changed."""


class MerkleTree:
    """The leaves of all partitions a node holds anything of."""

    def __init__(self, partitions: int) -> None:
        self.partitions = partitions
        self.damaged: set[int] = set()
        """Partitions whose records cannot all be read."""
        self.drifted: list[int] = []
        """Partitions that a rebuild found to differ from what their leaves said; for events."""
        self._leaves: defaultdict[int, PartitionLeaves] = defaultdict(PartitionLeaves)
        """Of the built partitions in which something is held, or was."""
        self._unbuilt = set(range(partitions))
        self._queue: deque[tuple[int, int]] = deque()
        self._cursor = _NOWHERE
        """Where the build goes on; everything before it, within the range, was read."""
        self._stop = 0
        self._draft = PartitionLeaves()
        """What was read of the cursor's partition."""

    # ------------------------------------------------------------ writes

    def on_change(self, partition: int, key: bytes, old: Record | None, new: Record | None) -> None:
        """A copy is replaced, made (`old` None) or dropped (`new` None), in this very turn."""
        if partition not in self._unbuilt:
            self._leaves[partition].swap(key, old, new)
        if partition == self._cursor.partition and key < self._cursor.key:
            self._draft.swap(key, old, new)

    def on_new(self, placed: PlacedKeys, records: Sequence[Record]) -> None:
        """`on_change` for copies of keys of which nothing was here. HOT PATH."""
        keys, hashes, partitions = placed
        if self._unbuilt or self._cursor.partition in partitions:
            for partition, key, record in zip(partitions, keys, records, strict=True):
                self.on_change(partition, key, None, record)
            return
        known, rows = self._leaves, zip(partitions, keys, hashes, records, strict=True)
        for partition, key, (_, second), record in rows:
            leaves = known[partition]
            change = _hash_of(record.digest + key)
            leaves.keys += 1
            leaves.deletes += is_deleted(record.content)
            leaves.content_bytes += len(key) + len(record.content)
            leaves.leaves[second >> LEAF_SHIFT] ^= change
            leaves.sum ^= change

    def on_lost(self, partition: int) -> None:
        """A record of the partition is damaged: its part of the leaf is unknown, read all again."""
        self._forget(partition)
        if partition == self._cursor.partition:
            self._go_to(partition)
        else:
            self.read_again(partition, partition + 1)

    # ------------------------------------------------------------ building

    def read_again(self, first: int, stop: int) -> None:
        """Queue the partitions first <= p < stop; what was built of them stays in use meanwhile."""
        if (first, stop) not in self._queue:
            self._queue.append((first, stop))

    @property
    def building(self) -> bool:
        """Whether `build_slice` has something to do."""
        return self._cursor is not _NOWHERE or bool(self._queue)

    def build_slice(self, storage: StorageEngine, keys_max: int) -> Sequence[StoredEntry]:
        """Read at most `keys_max` records on, and install the partitions that are complete.

        Returns what was read.
        """
        if self._cursor is _NOWHERE:
            if not self._queue:
                return ()
            first, self._stop = self._queue.popleft()
            self._go_to(first)
        partition = self._cursor.partition
        page = read_on(
            storage, self._cursor, self._stop, keys_max=keys_max, bytes_max=SLICE_BYTES_MAX
        )
        if page.damaged:
            self._forget(partition)
            self.damaged.add(partition)
            self._go_to(partition + 1)
            return ()
        for entry in page.entries:
            self._install_before(entry.partition)
            self._draft.swap(entry.key, None, entry.record)
        self._install_before(self._stop if page.next is None else page.next.partition)
        if page.next is not None:
            self._cursor = page.next
        return page.entries

    def _go_to(self, partition: int) -> None:
        """Begin to read a partition, unless the range ends before it."""
        self._cursor = Position(partition, b"") if partition < self._stop else _NOWHERE
        self._draft = PartitionLeaves()

    def _install_before(self, partition: int) -> None:
        """Everything before it was read: the draft, and nothing of those after that."""
        for complete in range(self._cursor.partition, partition):
            self._install(complete, self._draft)
            self._go_to(complete + 1)

    def _install(self, partition: int, read: PartitionLeaves) -> None:
        before = self._leaves.pop(partition, _EMPTY)
        if partition not in self._unbuilt and before.leaves != read.leaves:
            self.drifted.append(partition)
        if read.keys:
            self._leaves[partition] = read
        self._unbuilt -= {partition}  # unlike `discard`, it shrinks the set: lookups stay quick
        self.damaged.discard(partition)

    def _forget(self, partition: int) -> None:
        self._leaves.pop(partition, None)
        self._unbuilt.add(partition)

    # ------------------------------------------------------------ reading

    def is_ready(self, partitions: tuple[int, ...]) -> bool:
        """Whether every one of them was built, or is known to be damaged."""
        return not self._unbuilt or (self._unbuilt - self.damaged).isdisjoint(partitions)

    def is_empty(self, partition: int) -> bool:
        """Whether nothing is held of the partition, for certain."""
        return partition not in self._unbuilt and not self._leaves.get(partition, _EMPTY).keys

    def partition_hash(self, partition: int) -> bytes:
        """The XOR of the partition's leaves, 16 bytes; equal to no other while it is damaged."""
        if partition in self.damaged:
            return _DAMAGED_HASH
        return self._leaves.get(partition, _EMPTY).sum.to_bytes(HASH_BYTES, "little")

    def leaf_bytes(self, partition: int) -> bytes:
        """The 64 leaves of a partition, 16 bytes each."""
        leaves = self._leaves.get(partition, _EMPTY).leaves
        return b"".join([leaf.to_bytes(HASH_BYTES, "little") for leaf in leaves])

    def content_bytes(self, partitions: tuple[int, ...]) -> int:
        """Bytes of keys and contents in these partitions: what a full copy would have to move."""
        return sum(one.content_bytes for one in self._held(partitions))

    def keys_in(self, partitions: Iterable[int]) -> int:
        """Keys in these partitions, deleted ones included, as far as they were built."""
        return sum(one.keys for one in self._held(partitions))

    def undeleted_in(self, partitions: Iterable[int]) -> int:
        """Keys in these partitions that are not deleted, as far as they were built."""
        return sum(one.keys - one.deletes for one in self._held(partitions))

    def key_count(self) -> int:
        """Keys in all partitions built so far."""
        return self.keys_in(range(self.partitions))

    def key_estimate(self, partitions: Sequence[int], stored: int) -> int:
        """Keys in these partitions, without deleted ones: exact once everything is built.

        Until then those not built are taken to hold as much as the others. `stored`, what storage
        counts, is an upper bound: older records and marks of dropped copies stay in its tables for
        a while.
        """
        built = len(partitions) - len(self._unbuilt.intersection(partitions))
        if built == len(partitions):
            return self.undeleted_in(partitions)
        if not built:
            return stored
        return min(stored, round(self.undeleted_in(partitions) * len(partitions) / built))

    def _held(self, partitions: Iterable[int]) -> Iterable[PartitionLeaves]:
        """The leaves of those of these partitions in which something is held."""
        return filter(None, map(self._leaves.get, partitions))

    def check_invariants(self, storage: StorageEngine) -> None:
        """Assert that built partitions equal their recomputation; reads everything, for tests."""
        assert self._unbuilt.isdisjoint(self._leaves)
        fresh = MerkleTree(self.partitions)
        fresh.read_again(0, self.partitions)
        while fresh.building:
            fresh.build_slice(storage, 1024)
        for partition in range(self.partitions):
            if partition not in self._unbuilt and partition not in fresh.damaged:
                assert self.partition_hash(partition) == fresh.partition_hash(partition)
                assert self.leaf_bytes(partition) == fresh.leaf_bytes(partition)
                assert self.content_bytes((partition,)) == fresh.content_bytes((partition,))
                assert self.keys_in((partition,)) == fresh.keys_in((partition,))
                assert self.undeleted_in((partition,)) == fresh.undeleted_in((partition,))
