"""Helpers that build rings from given nodes and place keys in given token ranges."""

from collections.abc import Collection, Iterable

from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from kvctl_node.ring.partitioner import PlacedKeys, hash_of


def first_ring(nodes: Collection[RingNode], *, partitions: int, n: int) -> PartitionMap:
    """Return the initial ring of a cluster without data centers, or raise `ConfigError`."""
    rows = claim_partitions(nodes, {"": n}, partitions=partitions)
    return PartitionMap(1, NO_PREVIOUS, tuple(sorted(node.name for node in nodes)), rows)


def place_keys(pairs: Iterable[tuple[int, bytes]]) -> PlacedKeys:
    """Convert (partition, key) pairs to columns, and add the key hashes."""
    rows = list(pairs)
    keys = [key for _, key in rows]
    return PlacedKeys(keys, list(map(hash_of, keys)), [partition for partition, _ in rows])
