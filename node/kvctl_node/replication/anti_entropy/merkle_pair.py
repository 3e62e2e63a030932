"""The Merkle tree over the partitions that two nodes both replicate.

The tree has four levels. `ROOT` is a single hash over all groups. A `GROUP` covers up to 32
adjacent partitions, a `PARTITION` has 64 leaves, and a `LEAF` covers the keys themselves.

Both nodes derive the same tree shape from the ring, so a query only names the parents, and the
children's hashes follow in order. Two replicas that are in sync need to compare only the root hash.
"""

from collections.abc import Iterable, Sequence
from enum import IntEnum

import mmh3

from kvctl_node.replication.replica.merkle_tree import HASH_BYTES, MerkleTree
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.ring.partitioner import GROUP_PARTITIONS, LEAVES_PER_PARTITION


class MerkleLevel(IntEnum):
    """The tree level that the hashes in a query belong to."""

    ROOT = 0
    GROUP = 1
    PARTITION = 2
    LEAF = 3


def shared_partitions(
    write_replicas: Sequence[ReplicaSet], left: str, right: str
) -> tuple[int, ...]:
    """Return the partitions for which both nodes receive writes, in ascending order."""
    return tuple(index for index, row in enumerate(write_replicas) if left in row and right in row)


def hash_children(hashes: Iterable[bytes]) -> bytes:
    """Return the hash of a group or of the root, given the hashes of its children in order."""
    return mmh3.mmh3_x64_128_digest(b"".join(hashes))


class PairTree:
    """A view of this node's Merkle tree, limited to the partitions shared with one peer."""

    def __init__(self, tree: MerkleTree, partitions: tuple[int, ...]) -> None:
        self.tree = tree
        self.partitions = partitions
        self._groups: dict[int, list[int]] = {}
        for partition in partitions:
            self._groups.setdefault(partition // GROUP_PARTITIONS, []).append(partition)
        self._shared = frozenset(partitions)

    @property
    def is_ready(self) -> bool:
        """Whether every shared partition is ready to be compared."""
        return self.tree.is_ready(self.partitions)

    @property
    def corrupt(self) -> frozenset[int]:
        """The shared partitions that this node cannot read completely."""
        return self._shared & self.tree.corrupt

    def root(self) -> bytes:
        """Return the root hash, which covers all shared partitions."""
        return hash_children(map(self._group_hash, self._groups))

    def children(self, level: MerkleLevel, parents: Sequence[int]) -> list[int]:
        """Return the indices of the tree nodes at `level` under `parents`, in order.

        Parents that the pair does not share are skipped. A leaf's index is 64 * partition + leaf.
        """
        if level is MerkleLevel.ROOT:
            return [0]
        if level is MerkleLevel.GROUP:
            return list(self._groups)
        if level is MerkleLevel.PARTITION:
            return [child for group in parents for child in self._groups.get(group, ())]
        return [
            partition * LEAVES_PER_PARTITION + leaf
            for partition in parents
            if partition in self._shared
            for leaf in range(LEAVES_PER_PARTITION)
        ]

    def hashes(self, level: MerkleLevel, parents: Sequence[int]) -> bytes:
        """Return the concatenated 16-byte hashes of `children(level, parents)`."""
        if level is MerkleLevel.ROOT:
            return self.root()
        if level is MerkleLevel.LEAF:
            leaf_bytes = self.tree.leaf_bytes
            return b"".join(
                leaf_bytes(partition) for partition in parents if partition in self._shared
            )
        hash_of = self._group_hash if level is MerkleLevel.GROUP else self.tree.partition_hash
        return b"".join(map(hash_of, self.children(level, parents)))

    def differing(self, level: MerkleLevel, parents: Sequence[int], theirs: bytes) -> list[int]:
        """Return the children whose hash differs from the corresponding hash in `theirs`."""
        ours = self.hashes(level, parents)
        if ours == theirs:
            return []
        starts = range(0, len(ours), HASH_BYTES)
        return [
            child
            for offset, child in zip(starts, self.children(level, parents), strict=True)
            if ours[offset : offset + HASH_BYTES] != theirs[offset : offset + HASH_BYTES]
        ]

    def _group_hash(self, group: int) -> bytes:
        return hash_children(map(self.tree.partition_hash, self._groups[group]))
