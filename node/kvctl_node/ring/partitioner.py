"""Where a key falls on the circle: MurmurHash3 (x64, 128 bits) of its bytes.

The circle is the range of the first 64-bit word. It is cut into Q equal partitions, Q a power of
two, so a partition is the top log2(Q) bits of that word. The Merkle leaf within the partition is
the top six bits of the *second* word: independent of the partition, and the same for every Q. The
lowest bits of both choose the key's bits in a Bloom filter (`storage.tables.bloom_filter`).

                 first word                          second word
    ┌──────────┬─────────┬─────────┐   ┌────────┬─────────────┬────────┐
    │partition │         │  word   │   │  leaf  │             │pattern │
    └──────────┴─────────┴─────────┘   └────────┴─────────────┴────────┘
      log2(Q)              up to 32      6 bits                12 bits

A hash is computed once for each key, by `PartitionMap.placed`, and goes along with it: `PlacedKeys`
are keys that are handled together, column by column.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

import mmh3

KeyHash = tuple[int, int]
"""The two 64-bit words of a key's hash."""
# The unsigned tuple digest is mmh3's quickest form of them.
hash_of: Callable[[bytes], KeyHash] = mmh3.mmh3_x64_128_utupledigest

LEAVES_PER_PARTITION = 64
"""Merkle leaves in each partition; a power of two."""
GROUP_PARTITIONS = 32
"""Neighbouring partitions in a group of the Merkle tree of two nodes."""

WORD_BITS = 64
LEAF_SHIFT = WORD_BITS - LEAVES_PER_PARTITION.bit_length() + 1
"""How far to shift the second hash word right to get the leaf."""


def partition_shift(partitions: int) -> int:
    """How far to shift the first hash word right to get a partition of `partitions`."""
    assert partitions > 0 and partitions & (partitions - 1) == 0, "Q must be a power of two"
    return WORD_BITS + 1 - partitions.bit_length()


def partition_of(key: bytes, partitions: int) -> int:
    """The partition, 0 to `partitions` - 1, of a key on a circle of `partitions` (power of two)."""
    return hash_of(key)[0] >> partition_shift(partitions)


def leaf_of(key: bytes) -> int:
    """The Merkle leaf of a key within its partition, 0 to 63."""
    return hash_of(key)[1] >> LEAF_SHIFT


class PlacedKeys(NamedTuple):
    """Columns of equal length."""

    keys: Sequence[bytes]
    hashes: Sequence[KeyHash]
    partitions: Sequence[int]

    def at(self, indices: Collection[int]) -> PlacedKeys:
        """The keys with these indices, which ascend."""
        keys, hashes, partitions = self
        if len(indices) == len(keys):
            return self
        return PlacedKeys(
            [keys[at] for at in indices],
            [hashes[at] for at in indices],
            [partitions[at] for at in indices],
        )
