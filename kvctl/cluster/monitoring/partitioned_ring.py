"""The `Ring` of a cluster of kvctl's own nodes, whether real or simulated."""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from kvctl.cluster.monitoring.ownership import placement_document, ring_document
from kvctl.engine.node_selectors import check_names
from kvctl.schemas.cluster import PlaceDocument, RingDocument
from kvctl_node.config import ClusterConfig
from kvctl_node.protocol.client_messages import Description
from kvctl_node.ring.partition_map import PartitionMap
from kvctl_node.topology.active_ring import ActiveRing
from kvctl_node.topology.cluster_map import ClusterMap
from kvctl_node.topology.initial import configured_members, initial_topology
from kvctl_node.topology.placement import ReplicaPlacement


@dataclass(frozen=True)
class PartitionedRing:
    """A ring of equal token ranges. See `Ring` for the members."""

    config: ClusterConfig
    partition_map: PartitionMap
    is_live: bool = True
    change: ClusterMap | None = None
    """The topology, if the reporting node is in a membership change."""

    @classmethod
    def from_description(cls, config: ClusterConfig, reply: Description) -> PartitionedRing:
        """Decode the ring that a node reports. Raises `ProtocolError`."""
        change = ClusterMap.from_document(reply.change) if reply.change else None
        return cls(config, PartitionMap.from_document(reply.ring), change=change)

    @classmethod
    def from_config(cls, config: ClusterConfig) -> PartitionedRing:
        """Compute the ring as the nodes do when the cluster is created."""
        return cls(config, initial_topology(config).ring, is_live=False)

    @property
    def replication_factor(self) -> int:
        return self.partition_map.n

    @cached_property
    def active(self) -> ActiveRing:
        """The ring as a coordinator uses it, with both replica sets of each moving range."""
        ring = ActiveRing("", self.partition_map)
        if self.change is not None:
            ring.activate(self.change)
        return ring

    @property
    def topology(self) -> ClusterMap:
        """The members and their ranges, which is enough to plan a membership change."""
        if self.change is not None:
            return self.change
        ring, quorum = self.partition_map, self.config.quorum
        members = (node for node in configured_members(self.config) if node.name in ring.members)
        return ClusterMap(tuple(members), ReplicaPlacement(quorum.r, quorum.w, ring.owners))

    def ownership(self) -> RingDocument:
        return ring_document(self.config, self.partition_map)

    def locate(self, key: bytes, without: Sequence[str] = ()) -> PlaceDocument:
        check_names(self.partition_map.members, without)
        return placement_document(self.active, key, self.config.centers, without)
