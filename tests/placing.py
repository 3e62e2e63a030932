"""Rings of servers that a test chooses, and keys in partitions that it chooses."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from kvctl_node.ring.partitioner import PlacedKeys, hash_of


def first_ring(servers: Collection[RingNode], *, partitions: int, n: int) -> PartitionMap:
    """The first ring of a cluster that names no data centers. Raises `ConfigError`."""
    rows = claim_partitions(servers, {"": n}, partitions=partitions)
    return PartitionMap(1, NO_PREVIOUS, tuple(sorted(one.name for one in servers)), rows)


def placed(places: Iterable[tuple[int, bytes]]) -> PlacedKeys:
    """These (partition, key) pairs as columns, with the keys' hashes."""
    rows = list(places)
    keys = [key for _, key in rows]
    return PlacedKeys(keys, list(map(hash_of, keys)), [partition for partition, _ in rows])
