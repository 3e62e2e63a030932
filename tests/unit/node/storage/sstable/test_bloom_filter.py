"""Tests that the Bloom filter has no false negatives and few false positives."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.ring.partitioner import hash_of, partition_of
from kvctl_node.storage.sstable.bloom_filter import (
    PATTERN_BITS,
    PATTERN_COUNT,
    BloomFilter,
    pattern_bits,
)


def may_contain(bloom: BloomFilter, key: bytes) -> bool:
    return bloom.may_contain(hash_of(key))


@given(
    keys=st.lists(st.binary(max_size=40), max_size=200),
    others=st.lists(st.binary(max_size=8), max_size=40),
    bits_per_key=st.integers(1, 20),
)
def test_added_keys_are_never_false_negatives(
    keys: list[bytes], others: list[bytes], bits_per_key: int
) -> None:
    bloom = BloomFilter.for_keys(len(keys), bits_per_key)
    bloom.add(map(hash_of, keys))
    assert len(keys) * bits_per_key <= bloom.word_count * 64
    read_back = BloomFilter.from_bytes(bloom.to_bytes())
    queried = keys + others
    matches = [index for index, key in enumerate(queried) if may_contain(read_back, key)]
    assert matches[: len(keys)] == list(range(len(keys)))
    assert bloom.matching_indexes(map(hash_of, queried)) == matches, (
        "batched and single lookups must agree"
    )


@pytest.mark.parametrize(
    ("bits_per_key", "rate_max"), [(8, 0.04), (12, 0.0125), (16, 0.006), (24, 0.002)]
)
def test_false_positive_rate_is_within_measured_bounds(bits_per_key: int, rate_max: float) -> None:
    bloom = BloomFilter.for_keys(10_000, bits_per_key)
    bloom.add(hash_of(b"present-%d" % number) for number in range(10_000))
    lookups = 40_000
    false_positives = sum(may_contain(bloom, b"absent-%d" % number) for number in range(lookups))
    assert false_positives / lookups <= rate_max


def test_false_positive_rate_holds_within_one_token_range() -> None:
    """The false positive rate must hold for keys that share a token range.

    The partitioner and the filter use different bits of the same hash.
    """
    inside = [
        key
        for key in (b"key-%d" % number for number in range(100_000))
        if partition_of(key, 64) == 17
    ]
    half = len(inside) // 2
    bloom = BloomFilter.for_keys(half, 24)
    bloom.add(map(hash_of, inside[:half]))
    assert sum(may_contain(bloom, key) for key in inside[half:]) <= 0.006 * half


def test_bit_patterns_are_stable_across_releases() -> None:
    """Filters are stored on disk, so changing the bit patterns would cause false negatives."""
    patterns = [pattern_bits(number) for number in range(PATTERN_COUNT)]
    assert {len(set(bits)) for bits in patterns} == {PATTERN_BITS}
    assert len(patterns) == PATTERN_COUNT
    assert len(set(patterns)) > 0.99 * PATTERN_COUNT
    bloom = BloomFilter.for_keys(2, 64)
    bloom.add([hash_of(b"k"), hash_of(b"l")])
    assert bloom.to_bytes().hex() == "04408002c00105000000000000000000"
