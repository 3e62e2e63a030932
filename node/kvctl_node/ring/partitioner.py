"""The partitioner, which places a key on the ring by its MurmurHash3 (x64, 128 bits).

The ring is the range of the first 64-bit word of the hash. It is divided into Q equal partitions,
where Q is a power of two, so the partition is the top log2(Q) bits of that word. The Merkle leaf
within the partition is the top six bits of the *second* word, which makes the leaf independent of
both the partition and Q. The low bits of both words select the key's bits in a Bloom filter
(`storage.sstable.bloom_filter`).

                 first word                          second word
    ┌──────────┬─────────┬─────────┐   ┌────────┬─────────────┬────────┐
    │partition │         │  word   │   │  leaf  │             │pattern │
    └──────────┴─────────┴─────────┘   └────────┴─────────────┴────────┘
      log2(Q)              up to 32      6 bits                12 bits

`PartitionMap.placed` hashes each key of a batch once, and the resulting `PlacedKeys` carries the
hashes along with the keys.
"""

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

import mmh3

KeyHash = tuple[int, int]
"""The two 64-bit words of a key's hash."""
# The unsigned tuple digest is the fastest way to get both words from mmh3.
hash_of: Callable[[bytes], KeyHash] = mmh3.mmh3_x64_128_utupledigest

LEAVES_PER_PARTITION = 64
"""The number of Merkle leaves in each partition, a power of two."""
GROUP_PARTITIONS = 32
"""The number of adjacent partitions in one group of a node pair's Merkle tree."""

WORD_BITS = 64
LEAF_SHIFT = WORD_BITS - LEAVES_PER_PARTITION.bit_length() + 1
"""The right shift that turns the second hash word into a leaf index."""


def partition_shift(partitions: int) -> int:
    """Return the right shift that turns the first hash word into a partition index."""
    assert partitions > 0 and partitions & (partitions - 1) == 0, "Q must be a power of two"
    return WORD_BITS + 1 - partitions.bit_length()


def partition_of(key: bytes, partitions: int) -> int:
    """Return the partition of `key` on a ring of `partitions` partitions (a power of two)."""
    return hash_of(key)[0] >> partition_shift(partitions)


def leaf_of(key: bytes) -> int:
    """Return the Merkle leaf of `key` within its partition, from 0 to 63."""
    return hash_of(key)[1] >> LEAF_SHIFT


class PlacedKeys(NamedTuple):
    """A batch of keys with their hashes and token ranges, as parallel sequences."""

    keys: Sequence[bytes]
    hashes: Sequence[KeyHash]
    partitions: Sequence[int]

    def at(self, indices: Collection[int]) -> PlacedKeys:
        """Return the subset at `indices`, which must be in ascending order."""
        keys, hashes, partitions = self
        if len(indices) == len(keys):
            return self
        return PlacedKeys(
            [keys[index] for index in indices],
            [hashes[index] for index in indices],
            [partitions[index] for index in indices],
        )
