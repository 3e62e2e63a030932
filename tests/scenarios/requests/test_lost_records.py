"""Schedules in which an older copy replaces the coordinator's corrupt record during a request."""

import pytest
from msgspec.structs import asdict

from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientUpdate, PutDone, PutKind
from kvctl_node.protocol.peer_messages import (
    ReplicaGet,
    ReplicaPut,
    ReplicaPutReport,
    ReplicaPuts,
    ReplicaSame,
)
from kvctl_node.protocol.register_messages import KeyAccept, KeyAccepted
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.repair.helpers import corrupt_keys, repair, replicas_agree, store, wipe
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records

PLAIN = "plain"


def replace_on_n1(cluster, key, content):
    corrupt_keys(cluster, "n1", key)
    store(cluster, "n1", key, content)


def begin_increment(cluster, via, by):
    request = cluster.put_request(PLAIN, "", kind=PutKind.UPDATE)
    cluster.send(via, ClientUpdate(**asdict(request), by=by))
    cluster.run_for(0.02)
    return request


def test_overwrite_does_not_reuse_the_dot_of_a_later_put():
    cluster = PaxosCluster()
    cluster.hold("n2", "n1", ReplicaPut)
    cluster.put("n2", PLAIN, "old")
    cluster.hold(kind=ReplicaPutReport)
    overwrite = cluster.begin("n1", "x", key=PLAIN)
    cluster.stop_holding()
    cluster.hold("n1", "n2", ReplicaPut)
    assert isinstance(cluster.write("n1", "y", key=PLAIN, kind=PutKind.BLIND), PutDone)
    cluster.stop_holding()
    replace_on_n1(cluster, PLAIN, primary_records(cluster, PLAIN)["n2"])
    cluster.deliver(ReplicaPutReport)
    assert failure_kind(cluster.await_reply(overwrite.id)) == FailureKind.INDETERMINATE
    cluster.run_for(5)
    for peer in ("n1", "n2"):
        repair(cluster, "n3", peer)
    assert replicas_agree(cluster, PLAIN)
    stored = decode_object(cluster.get("n2", PLAIN).content)
    assert b"y" in [sibling.value for sibling in stored.siblings]


def test_increment_does_not_build_on_a_deleted_counter():
    """The older copy has the delete's first dot, but not the one that superseded the counter."""
    cluster = PaxosCluster()
    cluster.hold("n3", "n2", ReplicaPut)
    begin_increment(cluster, "n3", 5)
    cluster.hold(kind=ReplicaPutReport)
    delete = cluster.begin("n2", None, key=PLAIN)
    cluster.stop_holding()
    older = primary_records(cluster, PLAIN)["n3"]
    cluster.deliver(ReplicaPutReport)
    assert isinstance(cluster.await_reply(delete.id), PutDone)
    cluster.hold(kind=ReplicaSame)
    increment = begin_increment(cluster, "n1", 1)
    replace_on_n1(cluster, PLAIN, older)
    cluster.deliver(ReplicaSame)
    assert cluster.await_reply(increment.id).result == b"1"


def lose_own_write(how):
    """Let n1 lose a write and catch up, while only its message for n2 is still in flight."""
    cluster = PaxosCluster()
    begin_increment(cluster, "n1", 1)
    cluster.hold(kind=ReplicaPut | ReplicaPuts)
    if how == "update":
        request = begin_increment(cluster, "n1", 1)
    else:
        request = cluster.put_request(PLAIN, "2")
        cluster.send("n1", request, *[cluster.put_request("other", "x")] * (how == "batch"))
        cluster.run_for(0.02)
    replace_on_n1(cluster, PLAIN, primary_records(cluster, PLAIN)["n2"])
    assert cluster.run_until(lambda: cluster.node("n1").parts.authority.all_authoritative)
    cluster.held = [(receiver, frame) for receiver, frame in cluster.held if receiver == "n2"]
    return cluster, request


@pytest.mark.parametrize("how", ["put", "batch", "update"])
def test_quorum_read_sees_a_write_whose_coordinator_lost_it(how):
    cluster, request = lose_own_write(how)
    cluster.deliver(ReplicaPut | ReplicaPuts)
    assert isinstance(cluster.await_reply(request.id), PutDone)
    cluster.hold(receiver="n2", kind=ReplicaGet)
    stored = decode_object(cluster.get("n3", PLAIN).content)
    assert [sibling.value for sibling in stored.siblings] == [b"2"]


def test_lost_write_that_cannot_be_stored_again_is_indeterminate():
    cluster, request = lose_own_write("put")
    cluster.hosts["n1"].storage.full = True
    cluster.deliver(ReplicaPut | ReplicaPuts)
    assert failure_kind(cluster.await_reply(request.id)) == FailureKind.INDETERMINATE


@pytest.mark.parametrize("lost", ["record", "disk"])
def test_replica_that_lost_an_in_flight_write_recovers_it_from_the_coordinator(lost):
    cluster = PaxosCluster(quorum=QuorumConfig(3, 1, 3, "strict"), linearizable=())
    cluster.put("n3", PLAIN, "old")
    cluster.hold("n3", "n2", ReplicaPut)
    request = cluster.begin("n3", "new", key=PLAIN)
    if lost == "disk":
        wipe(cluster, "n1")
    else:
        replace_on_n1(cluster, PLAIN, primary_records(cluster, PLAIN)["n2"])
    assert cluster.run_until(lambda: cluster.node("n1").parts.authority.all_authoritative)
    cluster.deliver(ReplicaPut)
    assert isinstance(cluster.await_reply(request.id), PutDone)
    assert values(cluster.get("n1", PLAIN)) == ["new"]


def lose_own_vote():
    """Let n1 lose its proposal and catch up, while only its accept for n2 is still in flight."""
    cluster = PaxosCluster()
    cluster.write("n1", "old")
    cluster.hold(kind=KeyAccept)
    request = cluster.begin("n1", "new")
    cluster.stop_holding()
    replace_on_n1(cluster, "k", primary_records(cluster, "k")["n2"])
    cluster.run_for(0.02)
    assert cluster.run_until(lambda: cluster.may_vote("n1"))
    cluster.held = [(receiver, frame) for receiver, frame in cluster.held if receiver == "n2"]
    return cluster, request


def test_lost_vote_does_not_acknowledge_a_write():
    cluster, request = lose_own_vote()
    cluster.hold(receiver="n3")
    cluster.deliver(KeyAccept)
    assert isinstance(cluster.await_reply(request.id), PutDone)  # A second round chose it.
    assert cluster.read_without("n3", "n2") == b"new"


def test_lost_vote_does_not_allow_a_one_round_read():
    cluster, _ = lose_own_vote()
    cluster.hold("n2", "n1", KeyAccepted)
    cluster.deliver(KeyAccept)
    cluster.hold("n3", "n2")
    cluster.hold("n3", kind=KeyAccept)
    swap = cluster.begin("n3", "swapped", if_value=b"old")
    cluster.run_for(0.2)
    store(cluster, "n1", "k", primary_records(cluster, "k")["n2"])
    assert cluster.read_without("n2", "n3") == b"new"
    cluster.deliver(KeyAccept, "n3")
    assert not isinstance(cluster.await_reply(swap.id), PutDone)
    assert cluster.read("n3") == b"new"
