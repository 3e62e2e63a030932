"""Tests that nodes persist the topology, agree on it, and learn it before a new disk serves."""

import msgspec

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, PutDone
from tests.scenarios.membership.test_rebalance import newest_topology
from tests.scenarios.repair.helpers import wipe
from tests.scenarios.responses import failure_kind


def all_at_epoch(cluster: SimulatedCluster, epoch: int) -> bool:
    """Return True if all running nodes have the same active topology with this epoch."""
    topologies = [
        cluster.node(name).parts.consensus.topology_log.active for name in cluster.running()
    ]
    return all(
        topology is not None and topology == topologies[0] and topology.epoch == epoch
        for topology in topologies
    )


def test_new_disk_is_admitted_without_changing_ring(cluster):
    ring = cluster.ring
    old = cluster.node("n2").identity.storage_uuid
    wipe(cluster, "n2")
    new = cluster.node("n2").identity.storage_uuid
    assert cluster.run_until(lambda: all_at_epoch(cluster, 2), 20)
    assert newest_topology(cluster, "n1").has_disk("n2", new)
    assert newest_topology(cluster, "n1").removed == (old,)
    assert {cluster.node(name).parts.ring.map for name in cluster.running()} == {ring}
    assert cluster.node("n2").ring_epoch == 1


def test_topology_survives_full_cluster_restart(cluster):
    wipe(cluster, "n3")
    assert cluster.run_until(lambda: all_at_epoch(cluster, 2), 20)
    for name in cluster.running():
        cluster.kill(name)
    for name in cluster.hosts:
        cluster.start(name)
    cluster.run_for(0.1)
    assert all_at_epoch(cluster, 2)


def test_new_disk_must_learn_topology_after_membership_change(cluster):
    cluster.config = msgspec.structs.replace(cluster.config, members_changed=True)
    cluster.kill("n3")
    wipe(cluster, "n2")
    cluster.run_for(10)
    rejection = cluster.put("n2", "k", "v", w=1)
    assert failure_kind(rejection) == FailureKind.UNAVAILABLE
    assert "learn the current topology" in rejection.message
    assert isinstance(cluster.put("n1", "k", "v"), Failed), (
        "n2 does not count toward other nodes' quorums"
    )
    cluster.start("n3")
    assert cluster.run_until(lambda: cluster.node("n2").knows_ring, 10)
    cluster.run_for(2)
    assert isinstance(cluster.put("n2", "k", "v", w=3), PutDone)
