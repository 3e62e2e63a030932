"""The client's view of the cluster topology, as reported by one node.

Any node can serve any request, so the topology only saves a network hop. A stale topology causes a
request to be forwarded, and an overwrite to be rejected once before that (`dispatch`).
"""

from typing import TYPE_CHECKING, NamedTuple

from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.client_messages import Description

if TYPE_CHECKING:
    from kvctl_node.ring.partition_map import PartitionMap


class ClusterMap(NamedTuple):
    """The result of `Client.describe`."""

    cluster_id: str
    name: str
    ring: "PartitionMap"
    """The assignment of token ranges to replicas."""
    quorum: QuorumConfig
    """The reporting node's replication factor (N) and its default R, W and quorum mode."""
    clients: dict[str, str]
    """The client endpoint of each member, by node name."""

    @property
    def members(self) -> tuple[str, ...]:
        """The names of the members, sorted."""
        return tuple(sorted(self.clients))

    @property
    def epoch(self) -> int:
        """The topology's version number, which increases with every topology change."""
        return self.ring.epoch

    def owners_of(self, key: bytes) -> tuple[str, ...]:
        """Return the primary replicas of a key.

        Args:
            key: The key, encoded as UTF-8.

        Returns:
            The names of the replicas, in preference list order.
        """
        return self.ring.owners_of(self.ring.partition_of(key))


def decode_topology(reply: Description) -> ClusterMap:
    """Decode and validate a node's `Description`. Raises `ProtocolError`."""
    # Imported here because a short-lived client, such as `kvctl get`, never loads the topology.
    from kvctl_node.ring.partition_map import PartitionMap  # noqa: PLC0415

    n, r, w, mode = reply.quorum
    return ClusterMap(
        cluster_id=reply.cluster_id,
        name=reply.name,
        ring=PartitionMap.from_document(reply.ring),
        quorum=QuorumConfig(n=n, r=r, w=w, mode=mode),
        clients=dict(reply.clients),
    )
