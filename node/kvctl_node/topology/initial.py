"""The initial topology, which kvctl and every node compute from the configuration.

The disk UUID of a founding member is derived from the cluster ID and the node name, so every node
knows the UUIDs of all founding members. A replacement disk, or a disk that may have lost state,
gets a random UUID.
"""

from functools import lru_cache
from operator import attrgetter

import mmh3

from kvctl_node.config import ClusterConfig
from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.placement import ReplicaPlacement


def founding_uuid(cluster_id: str, name: str) -> str:
    """Return the UUID of a founding member's first disk, as 32 hexadecimal digits."""
    return mmh3.mmh3_x64_128_digest(f"{cluster_id} {name}".encode()).hex()


def configured_members(config: ClusterConfig) -> tuple[RingNode, ...]:
    """Return the configured nodes as members, sorted by name.

    Addresses are omitted and stay in the configuration, because ports can change without a new
    topology.
    """
    return tuple(
        RingNode(
            spec.name,
            founding_uuid(config.cluster_id, spec.name),
            capacity=float(spec.capacity),
            zone=spec.zone,
            dc=spec.dc,
        )
        for spec in sorted(config.nodes, key=attrgetter("name"))
    )


def initial_topology(config: ClusterConfig) -> ClusterMap:
    """Return the topology for epoch 1, with the ring divided among the configured nodes."""
    members, replicas = configured_members(config), config.replicas or {"": config.quorum.n}
    rows = _initial_replica_sets(members, tuple(replicas.items()), config.partitions)
    return ClusterMap(members, ReplicaPlacement(config.quorum.r, config.quorum.w, rows))


@lru_cache(maxsize=8)
def _initial_replica_sets(
    servers: tuple[RingNode, ...], replicas: tuple[tuple[str, int], ...], partitions: int
) -> tuple[ReplicaSet, ...]:
    return claim_partitions(servers, dict(replicas), partitions=partitions)
