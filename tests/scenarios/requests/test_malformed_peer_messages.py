"""Tests that a node rejects a malformed peer message without storing or acknowledging it."""

from msgspec.structs import replace

from kvctl_node.protocol.consensus_messages import MapAccept
from kvctl_node.protocol.peer_messages import (
    ObjectPut,
    PeerFrame,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPuts,
)
from kvctl_node.protocol.register_messages import KeyAccept
from kvctl_node.protocol.repair_messages import MerkleKeysReply
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.membership.rebalance_schedules import RangeMove
from tests.scenarios.membership.test_rebalance import newest_topology
from tests.scenarios.repair.helpers import (
    admin,
    await_exchange,
    inject,
    repair,
    store,
    version,
    watch,
)
from tests.support.simulated_disks import primary_records

GARBAGE = b"\xc1"


def deliver_put(cluster, sender, clock=b""):
    put = ReplicaPut(1, b"plain", version(b"v"), b"", cluster.wall_ms + 1000)
    cluster.arrive("n1", PeerFrame(sender, cluster.node("n1").ring_epoch, [put], clock))
    cluster.run_for(0.1)


def test_frame_with_the_name_of_its_receiver():
    cluster = PaxosCluster()
    deliver_put(cluster, "n1")
    assert cluster.node("n1").rejected_messages == 1
    assert primary_records(cluster, "plain")["n1"] is None


def test_malformed_event_clock_does_not_affect_the_messages_in_its_frame():
    cluster = PaxosCluster()
    deliver_put(cluster, "n2", clock=GARBAGE)
    assert cluster.node("n1").rejected_messages == 1
    assert primary_records(cluster, "plain")["n1"] == version(b"v")


def test_malformed_record_in_one_of_several_batches():
    cluster = PaxosCluster()
    acks = watch(cluster, ReplicaPutAck)
    bad = ReplicaPuts(1, [ObjectPut(b"bad", GARBAGE, b"")], cluster.wall_ms + 1000)
    good = replace(bad, id=2, puts=[ObjectPut(b"good", version(b"v"), b"")])
    inject(cluster, "n2", "n1", bad, good)
    assert cluster.node("n1").rejected_messages == 1
    assert not acks and primary_records(cluster, "bad")["n1"] is None


def test_paxos_accept_without_a_proposal():
    cluster = PaxosCluster()
    inject(cluster, "n2", "n1", KeyAccept(1, b"k", version(b"v"), cluster.wall_ms + 1000))
    assert cluster.node("n1").rejected_messages == 1
    assert primary_records(cluster, "k")["n1"] is None


def test_malformed_record_interrupts_a_repair():
    cluster = PaxosCluster()
    store(cluster, "n2", "plain", version(b"v"))
    cluster.hold(kind=MerkleKeysReply)
    session = admin(cluster, "n1", "repair", peers=["n2"])["sessions"]["n2"]
    assert cluster.run_until(lambda: cluster.held)
    cluster.stop_holding()
    [(_, frame)] = cluster.held
    inject(cluster, "n2", "n1", replace(frame.messages[0], copies=((b"plain", GARBAGE, b""),)))
    assert await_exchange(cluster, "n1", session)["state"] == "interrupted"
    assert primary_records(cluster, "plain")["n1"] is None
    assert repair(cluster, "n1", "n2")["keys_repaired"] == 1


def test_illegal_topology_gets_no_vote():
    cluster = PaxosCluster()
    cluster.hold(kind=MapAccept)
    cluster.change_members("n1", remove=["n3"])
    assert cluster.run_until(lambda: cluster.held)
    voter, frame = cluster.held[0]
    accept = replace(frame.messages[0], document=newest_topology(cluster, voter).document)
    cluster.arrive(voter, replace(frame, messages=[accept]))
    cluster.run_for(0.01)
    assert cluster.node(voter).rejected_messages == 1
    assert not cluster.node(voter).parts.consensus.acceptor.vote.document


def test_topology_from_another_history_is_not_adopted():
    move = RangeMove()
    move.cluster.tap = None
    move.cluster.change_members("n1", remove=["n5"])
    assert move.cluster.run_until(lambda: newest_topology(move.cluster, "n1") != move.founding)
    move.cluster.isolate(["n1"])
    decided = newest_topology(move.cluster, "n1")
    move.activate(move.switched, "n1")
    assert move.cluster.node("n1").rejected_messages == 1
    assert newest_topology(move.cluster, "n1") == decided
