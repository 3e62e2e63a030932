"""Requests that a ring change interrupts, and rebalances that a restart interrupts."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.admin_messages import CANCEL, LOST
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.peer_messages import (
    PingAck,
    ReplicaGets,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPuts,
)
from kvctl_node.protocol.repair_messages import MerkleQuery
from tests.scenarios.frames import KEYS, gets, puts, send_batch
from tests.scenarios.linearizable.helpers import PATIENT, PaxosCluster
from tests.scenarios.membership.rebalance_schedules import KEY, RangeMove
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import fill, records_on_all_nodes, restart
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def test_parked_put_succeeds_when_the_join_is_canceled():
    cluster = PaxosCluster(1, timing=PATIENT)
    cluster.hold("n2", kind=(PingAck, MerkleQuery))
    cluster.change_members("n1", add=[cluster.add_host("n2")])
    assert cluster.run_until(lambda: cluster.node("n1").parts.ring.moving)
    put = cluster.begin("n1", "v", key="plain")
    assert put.id not in cluster.replies and not any(primary_records(cluster, "plain").values())
    cluster.command("n1", CANCEL)
    assert isinstance(cluster.await_reply(put.id), PutDone)
    assert values(cluster.get("n1", "plain")) == ["v"]


def test_overwrite_restarted_in_its_second_round_keeps_a_later_sibling():
    move = RangeMove()
    cluster = move.cluster
    move.put(move.b, "older", missing=[move.a])
    move.drop_messages(ReplicaPutAck, to=[move.a])
    overwrite = cluster.put_request(KEY, "overwrite", client=2)
    cluster.send(move.a, overwrite)
    cluster.run_for(0.02)
    cluster.put(move.b, KEY, "later", kind=PutKind.BLIND, w=3)
    assert overwrite.id not in cluster.replies
    move.drop_messages((), to=())
    move.activate(move.pending)
    assert isinstance(cluster.await_reply(overwrite.id), PutDone)
    assert sorted(values(cluster.get(move.b, KEY, r=3))) == ["later", "overwrite"]


def test_batched_reads_are_restarted():
    cluster = PaxosCluster(timing=PATIENT, linearizable=())
    for key in KEYS:
        cluster.put("n1", key, key, w=3)
    cluster.hold(kind=ReplicaGets)
    reads = gets(cluster, *KEYS, timeout_s=40)
    cluster.send("n1", *reads)
    assert cluster.run_until(lambda: cluster.held)
    cluster.change_members("n1", add=[cluster.add_host("n4")])
    assert [values(cluster.await_reply(read.id)) for read in reads] == [[key] for key in KEYS]


def test_nodes_restarted_during_a_rebalance_compare_the_new_ranges():
    """A node starts on its old placement, and must discard whatever it derived from that."""
    cluster = SimulatedCluster(4, partitions=8)
    fill(cluster, 20)
    cluster.tap = lambda sender, receiver, message: not isinstance(message, MerkleQuery)
    plan = cluster.change_members("n1", remove=["n4"])
    cluster.run_for(1)
    for name in cluster.hosts:
        assert cluster.node(name).parts.ring.moving
        restart(cluster, name)
    cluster.tap = None
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch))
    for name in ("n1", "n2", "n3"):
        assert len(cluster.hosts[name].storage.committed_positions()) == 20


def test_put_stops_waiting_for_a_reachable_replica_that_is_declared_lost():
    cluster = PaxosCluster(timing=PATIENT)
    cluster.cut.update({("n1", "n3"), ("n3", "n1")})
    assert cluster.run_until(lambda: not cluster.can_reach("n1", "n3"))
    cluster.hold("n3", kind=ReplicaPutAck)
    cluster.hold(receiver="n3", kind=MapMessage)
    put = cluster.begin("n2", "v", key="plain", w=3)
    assert put.id not in cluster.replies
    cluster.command("n1", LOST, names=["n3"])
    assert failure_kind(cluster.await_reply(put.id, 1)) == FailureKind.INDETERMINATE


def test_parked_put_is_rejected_at_its_deadline_and_never_applied():
    cluster = PaxosCluster(1)
    cluster.hold("n2", kind=(PingAck, MerkleQuery))
    plan = cluster.change_members("n1", add=[cluster.add_host("n2")])
    assert cluster.run_until(lambda: cluster.node("n1").parts.ring.moving)
    put = cluster.put_request("plain", "v", timeout_s=0.2)
    cluster.send("n1", put)
    assert put.id not in cluster.replies
    assert failure_kind(cluster.await_reply(put.id, 0.3)) == FailureKind.UNAVAILABLE
    cluster.stop_holding()
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch))
    assert not any(primary_records(cluster, "plain").values())


@pytest.mark.parametrize("keys", [KEYS[:1], KEYS], ids=["one put", "batch"])
def test_ring_change_stores_hints_for_acknowledged_puts_that_a_replica_missed(keys):
    cluster = PaxosCluster(linearizable=())
    cluster.hold(receiver="n3", kind=(ReplicaPut, ReplicaPuts))
    assert {type(reply) for reply in send_batch(cluster, *puts(cluster, *keys))} == {PutDone}
    cluster.change_members("n1", add=[cluster.add_host("n4")])
    assert cluster.run_until(lambda: cluster.node("n1").parts.ring.moving, 1)
    assert all(records_on_all_nodes(cluster, key)[0].hints for key in keys)
