"""The first map of a cluster, as kvctl and every node compute it from the configuration.

The id of a founder's disk is computed from the cluster's id and the node's name, so every node
knows the ids of all founders. A later disk, or one that may have forgotten something, draws a
random id.
"""

from __future__ import annotations

from functools import lru_cache
from operator import attrgetter

import mmh3

from kvctl_node.config import ClusterConfig
from kvctl_node.ring.claim import share_out
from kvctl_node.ring.node_spec import Server
from kvctl_node.ring.partition_map import Row
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.placement import Placement


def founding_uuid(cluster_id: str, name: str) -> str:
    """The id of the disk with which a founder begins: 32 hexadecimal digits."""
    return mmh3.mmh3_x64_128_digest(f"{cluster_id} {name}".encode()).hex()


def servers_of(config: ClusterConfig) -> tuple[Server, ...]:
    """The nodes of a configuration as members, by name.

    Where they are reached the configuration says; ports may change while the map does not.
    """
    return tuple(
        Server(
            spec.name,
            founding_uuid(config.cluster_id, spec.name),
            capacity=float(spec.capacity),
            zone=spec.zone,
            center=spec.dc,
        )
        for spec in sorted(config.nodes, key=attrgetter("name"))
    )


def founding_map(config: ClusterConfig) -> ClusterMap:
    """Epoch 1: the nodes of the configuration, with what the claim gives them."""
    members, replicas = servers_of(config), config.replicas or {"": config.quorum.n}
    rows = _first_rows(members, tuple(replicas.items()), config.partitions)
    return ClusterMap(members, Placement(config.quorum.r, config.quorum.w, rows))


@lru_cache(maxsize=8)
def _first_rows(
    servers: tuple[Server, ...], replicas: tuple[tuple[str, int], ...], partitions: int
) -> tuple[Row, ...]:
    return share_out(servers, dict(replicas), partitions=partitions)
