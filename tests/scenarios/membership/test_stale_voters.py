"""Tests of disks that turn stale in the middle of a vote on the topology."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.protocol.consensus_messages import MapAccepted
from tests.scenarios.repair.test_old_backups import backup_disks, restore_disks
from tests.scenarios.responses import values

VOTERS = ("n1", "n2", "n3")


def cluster_with_open_vote(stale):
    cluster = SimulatedCluster(3)
    cluster.put("n1", "k", "v", w=3)
    joiner = cluster.add_host("n4")
    cluster.run_for(2)
    cluster.tap = lambda _, __, message: not isinstance(message, MapAccepted)
    cluster.change_members("n1", add=[joiner])
    cluster.run_for(0.5)
    assert all(cluster.command(name, CHANGES).voting for name in VOTERS)
    restore_disks(cluster, backup_disks(cluster, *stale))
    cluster.run_for(8)
    return cluster


@pytest.mark.parametrize("stale", [VOTERS[:2], VOTERS, (*VOTERS, "n4")])
def test_nodes_do_not_wait_for_a_vote_that_cannot_finish(stale):
    cluster = cluster_with_open_vote(stale)
    assert [values(cluster.get(name, "k")) for name in VOTERS] == [["v"]] * 3
    assert not any(cluster.command(name, CHANGES).voting for name in stale)


def test_stale_disk_waits_for_a_vote_that_can_still_finish():
    cluster = cluster_with_open_vote(["n1"])
    assert not cluster.node("n1").knows_ring
    cluster.tap = None
    assert cluster.run_until(lambda: "n4" in cluster.node("n1").parts.ring.map.members)
