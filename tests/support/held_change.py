"""A membership change of a simulated cluster that stops partway."""

from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.protocol.consensus_messages import MapAccept, MapPrepare
from kvctl_node.topology.cluster_map import Phase


def hold_change(cluster: SimulatedCluster, phase: Phase, **change: object) -> None:
    """Start a membership change, and keep it from advancing beyond `phase`."""

    def has_reached(name: str) -> bool:
        node = cluster.hosts[name].node
        return node is not None and node.parts.consensus.topology_log.newest.phase == phase

    cluster.config = replace(cluster.config, members_changed=True)
    cluster.tap = lambda sender, _, message: (
        not (isinstance(message, MapPrepare | MapAccept) and has_reached(sender))
    )
    cluster.run_for(1)
    cluster.change_members("n1", **change)
    assert cluster.run_until(lambda: all(map(has_reached, cluster.hosts)))
    cluster.run_for(0.5)
