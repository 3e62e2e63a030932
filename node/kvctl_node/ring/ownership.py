"""Each node's actual and target share of the ring, as shown by `kvctl ring`."""

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction
from typing import NamedTuple

from kvctl_node.errors import ConfigError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import PartitionMap, ReplicaSet
from kvctl_node.ring.quota import compute_quotas


def replica_shares(rows: Sequence[ReplicaSet]) -> dict[str, float]:
    """Return each node's fraction of all replicas, from 0 to 1."""
    held = Counter(name for row in rows for name in row)
    return {name: count / held.total() for name, count in held.items()}


class OwnerShare(NamedTuple):
    """One member's share of a partition map."""

    node: str
    replicas: int
    """The number of partitions that the node replicates, that is, its virtual nodes."""
    primaries: int
    """The number of partitions for which the node is the first replica in its data center."""
    share: float
    """The node's fraction of all N·Q replicas. The shares of all members sum to 1."""
    target: float
    """The fraction that the node's capacity entitles it to, within the placement constraints."""


def ownership(partition_map: PartitionMap, servers: Sequence[RingNode]) -> list[OwnerShare]:
    """Return the ring share of each member, sorted by name.

    `servers` supplies capacities and zones, and entries for non-members are ignored. Raise
    `ConfigError` if a member is missing from `servers`.
    """
    n, partitions, rows = partition_map.n, partition_map.partitions, partition_map.owners
    dc_by_node = {node.name: node.dc for node in servers if node.name in partition_map.members}
    missing = set(partition_map.members) - dc_by_node.keys()
    if missing:
        raise ConfigError(f"the ring has nodes of unknown capacity: {', '.join(sorted(missing))}")
    dcs = [dc_by_node[name] for name in rows[0]]  # grouped by data center, the same in every set
    first_indices = [dcs.index(dc) for dc in dict.fromkeys(dcs)]
    primaries = Counter(row[index] for row in rows for index in first_indices)
    target_shares: dict[str, Fraction] = {}
    for dc, dc_n in Counter(dcs).items():
        dc_nodes = [node for node in servers if dc_by_node.get(node.name) == dc]
        target = compute_quotas(dc_nodes, partitions=partitions, n=dc_n)
        target_shares.update(zip(target.names, target.shares, strict=True))
    shares = replica_shares(rows)
    return [
        OwnerShare(
            name,
            len(partition_map.partitions_of(name)),
            primaries[name],
            shares.get(name, 0.0),
            float(target / n),
        )
        for name, target in sorted(target_shares.items())
    ]
