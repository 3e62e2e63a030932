"""Tests for the gossip between nodes that meet in a large cluster."""

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.protocol.peer_messages import GossipReply


def test_a_restarted_node_does_not_fetch_every_record_from_every_peer():
    nodes = tuple(NodeSpec(f"n{number}") for number in range(1, 13))
    config = ClusterConfig(nodes, QuorumConfig(3, 2, 2), partitions=16, cluster_id="virtual")
    cluster, deltas = SimulatedCluster(config=config), []

    def count(_sender, receiver, message):
        if receiver == "n1" and isinstance(message, GossipReply):
            deltas.extend(message.deltas)
        return True

    cluster.kill("n1")
    cluster.tap = count
    cluster.start("n1")
    cluster.run_for(0.1)
    for name in cluster.hosts:
        gossip = cluster.node(name).parts.membership.gossip
        assert len(gossip.members) == len(nodes)
        assert gossip.get_member("n1").generation == 2
    assert len(deltas) < 5 * len(nodes)
