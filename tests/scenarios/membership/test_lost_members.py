"""Tests for a member that starts again after it was declared lost."""

from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.admin_messages import CHANGES, LOST
from kvctl_node.protocol.client_messages import Failed, GetDone, PutDone
from kvctl_node.protocol.consensus_messages import MapMessage, MapNews
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.support.simulated_disks import power_off_without_fsync


def declare_lost(cluster, name, via="n1"):
    cluster.kill(name)
    cluster.command(via, LOST, names=[name])
    cluster.run_for(1)
    assert cluster.command(via, CHANGES).lost == (name,)


def wipe(cluster, name):
    cluster.kill(name)
    cluster.wipe(name)
    cluster.start(name)


def test_returning_member_rejoins_and_is_consulted_by_rebuilds():
    cluster = PaxosCluster()
    cluster.write("n1", "old")
    declare_lost(cluster, "n3")
    cluster.start("n3")
    cluster.run_for(10)
    cluster.kill("n2")
    assert isinstance(cluster.write("n1", "new"), PutDone)
    cluster.kill("n3")
    wipe(cluster, "n1")
    cluster.start("n2")
    cluster.run_for(10)
    assert not isinstance(cluster.get("n2", "k"), GetDone)
    cluster.start("n3")
    assert cluster.run_until(lambda: cluster.may_vote("n1"))
    assert cluster.read("n2") == b"new"


def test_returning_member_does_not_block_the_admission_of_a_wiped_voter():
    """Readmitting n1 first would leave only two of four voters able to vote."""
    cluster = PaxosCluster(4)
    declare_lost(cluster, "n1", via="n2")
    wipe(cluster, "n4")
    cluster.start("n1")

    def are_disks_admitted():
        disks = {name: cluster.command(name, CHANGES).uuid for name in cluster.hosts}
        topology = cluster.command("n2", CHANGES)
        return topology.members == disks and not topology.lost

    assert cluster.run_until(are_disks_admitted)
    assert cluster.run_until(lambda: isinstance(cluster.put("n1", "plain", "v"), PutDone))


def test_member_that_does_not_know_it_is_lost_counts_toward_no_quorum():
    cluster = PaxosCluster()
    declare_lost(cluster, "n3")
    cluster.hold(receiver="n3", kind=MapNews)
    cluster.start("n3")
    cluster.kill("n2")
    cluster.run_for(3)
    for via in ("n1", "n3"):
        assert isinstance(cluster.write(via, "v"), Failed)
        assert isinstance(cluster.put(via, "plain", "v"), Failed)


def test_rebuild_waits_until_its_sources_have_fenced_off_the_lost_member():
    cluster = PaxosCluster(5, quorum=QuorumConfig(5, 3, 3))
    cluster.hold(receiver="n2", kind=MapMessage)
    declare_lost(cluster, "n5")
    power_off_without_fsync(cluster, "n4")
    cluster.start("n4")
    cluster.run_for(5)
    assert not cluster.may_vote("n4")
    cluster.stop_holding()
    assert cluster.run_until(lambda: cluster.may_vote("n4"))


def test_restored_disk_does_not_wait_for_a_lost_witness():
    cluster = PaxosCluster(5, quorum=QuorumConfig(2, 1, 2))
    restored, lost = next(row for row in cluster.ring.owners if "n1" not in row)
    for number in range(20):
        cluster.put("n1", f"plain{number}", "v")
    declare_lost(cluster, lost)
    cluster.kill(restored)
    cluster.restore(restored, cluster.snapshot_disk(restored))
    cluster.start(restored)
    assert cluster.run_until(lambda: cluster.can_reach("n1", restored))
