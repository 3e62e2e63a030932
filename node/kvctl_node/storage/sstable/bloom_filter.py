"""Bloom filters, which use a few bits per key to prove that an SSTable lacks a key.

A filter returns either a definite *no* or *maybe*, so on average a get reads little more than the
one SSTable that has the key. This is a *blocked* filter with bit patterns: a key sets five bits in
a single 64-bit word, using one of 4096 patterns that must never change. The first half of a 128-bit
hash selects the word, and the second half selects the pattern. Adding a key is therefore one OR and
a lookup is one AND, where a classic filter needs seven steps in Python. Putze, Sanders and Singler
describe both ideas in "Cache-, Hash- and Space-Efficient Bloom Filters" (2007).

Other bits of the same hash determine the key's token range (`kvctl_node.ring.partitioner`), so one
hash serves for routing and for every SSTable's filter.

The cost is an uneven distribution of keys over words, so false positives are more frequent than in
a classic filter of the same size. `test_bloom_filter.py` measures their rate at several sizes.

The number of words is a power of two, so a key gets up to twice the configured number of bits.

Invariant: there are no false negatives.
"""

import sys
from array import array
from collections.abc import Iterable
from functools import cache
from typing import Final

from kvctl_node.ring.partitioner import KeyHash, hash_of

WORD_BITS: Final = 64
PATTERN_BITS: Final = 5
"""Bits set per key. Optimal at 12 bits per key, given that words fill unevenly."""
PATTERN_COUNT: Final = 4096
PATTERN_MASK: Final = PATTERN_COUNT - 1
_SHIFTS: Final = range(0, 6 * PATTERN_BITS, 6)
"""Offsets of the 6-bit fields of a hash, each of which selects one of a word's 64 bits."""


def pattern_bits(number: int) -> tuple[int, ...]:
    """Return `PATTERN_BITS` distinct bit positions, derived by hashing the pattern's number."""
    attempt = 0
    while True:
        digest, _ = hash_of(b"%d/%d" % (number, attempt))
        bits = {digest >> shift & WORD_BITS - 1 for shift in _SHIFTS}
        if len(bits) == PATTERN_BITS:
            return tuple(sorted(bits))
        attempt += 1


@cache
def _patterns() -> tuple[int, ...]:
    """Compute all bit patterns. This is done lazily, because a new node has no filters."""
    return tuple(sum(1 << bit for bit in pattern_bits(number)) for number in range(PATTERN_COUNT))


class BloomFilter:
    """A probabilistic set of key hashes that supports insertion and membership tests."""

    def __init__(self, words: array[int]) -> None:
        assert words.itemsize * 8 == WORD_BITS
        assert len(words) >= 1
        self.words = words
        self.word_count = len(words)
        self._patterns = _patterns()

    @classmethod
    def for_keys(cls, keys: int, bits_per_key: int) -> BloomFilter:
        """Create an empty filter with at least `bits_per_key` bits for each of `keys` keys.

        The number of words is a power of two, so most of a node's filters have the same size.
        """
        needed = max(1, -(-keys * bits_per_key // WORD_BITS))
        words = 1 << (needed - 1).bit_length()
        return cls(array("Q", bytes(words * WORD_BITS // 8)))

    @classmethod
    def from_bytes(cls, data: bytes) -> BloomFilter:
        """Load a filter serialized by `to_bytes`. The data must be a multiple of 8 bytes long."""
        words = array("Q", data)
        if sys.byteorder == "big":
            words.byteswap()
        return cls(words)

    def to_bytes(self) -> bytes:
        """Serialize the filter as little-endian words."""
        words = self.words[:]
        if sys.byteorder == "big":
            words.byteswap()
        return words.tobytes()

    def add(self, hashes: Iterable[KeyHash]) -> None:
        """Add the keys with these hashes."""
        words, count, patterns = self.words, self.word_count, self._patterns
        for first, second in hashes:
            words[first % count] |= patterns[second & PATTERN_MASK]

    def may_contain(self, key_hash: KeyHash) -> bool:
        """Return False if the key with this hash was definitely never added."""
        first, second = key_hash
        pattern = self._patterns[second & PATTERN_MASK]
        return self.words[first % self.word_count] & pattern == pattern

    def matching_indexes(self, hashes: Iterable[KeyHash]) -> list[int]:
        """Return the indexes of the hashes that may be in the filter. HOT PATH."""
        words, count, patterns = self.words, self.word_count, self._patterns
        return [
            index
            for index, (first, second) in enumerate(hashes)
            if words[first % count] & (pattern := patterns[second & PATTERN_MASK]) == pattern
        ]
