"""Tests that keys map evenly and reproducibly to token ranges and Merkle leaves."""

from collections import Counter

import pytest

from kvctl_node.ring.partitioner import LEAF_SHIFT, hash_of, leaf_of, partition_of
from tests.support.placing import first_ring
from tests.unit.node.ring.ring_strategies import equal_nodes

KEYS = [f"user:{number}".encode() for number in range(20_000)]


def test_key_placement_is_stable_across_releases() -> None:
    keys = [b"", b"cart:1", b"cart:2"]
    assert [partition_of(key, 1024) for key in keys] == [0, 841, 863]
    assert [leaf_of(key) for key in keys] == [0, 26, 22]


def test_all_placement_functions_agree() -> None:
    ring, keys = first_ring(equal_nodes(3), partitions=64, n=3), KEYS[:50]
    hashes, partitions = list(map(hash_of, keys)), [partition_of(key, 64) for key in keys]
    assert ring.placed(keys) == (keys, hashes, partitions)
    assert [ring.partition_of(key) for key in keys] == partitions
    assert [second >> LEAF_SHIFT for _, second in hashes] == [leaf_of(key) for key in keys]


@pytest.mark.parametrize(
    "place", [lambda key: partition_of(key, 64), leaf_of], ids=["partitions", "leaves"]
)
def test_keys_spread_evenly(place) -> None:  # type: ignore[no-untyped-def]
    counts = Counter(place(key) for key in KEYS)
    expected = len(KEYS) / 64
    chi_square = sum((counts[cell] - expected) ** 2 / expected for cell in range(64))
    # With 63 degrees of freedom, 99.9% of uniform samples stay below 103.4.
    assert chi_square < 103.4
