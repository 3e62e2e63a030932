"""Tests for rebuilding a node after its disk is lost."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import RepairConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, GetDone, PutDone, PutKind, RepairMode
from kvctl_node.protocol.peer_messages import ReplicaGetReply, ReplicaState
from kvctl_node.protocol.repair_messages import (
    MerkleKeysReply,
    MerkleQuery,
    MerkleReply,
    RepairKeysReply,
)
from tests.scenarios.repair.helpers import events, fill, replicas_agree, restart, watch, wipe
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


@pytest.mark.parametrize("only_peers_remember", [False, True])
def test_wiped_disk_is_rebuilt_from_other_replicas(only_peers_remember):
    """A wiped disk is rebuilt from the other replicas, and the rebuild resumes after a restart."""
    cluster = SimulatedCluster(5)
    keys = [f"k{number}" for number in range(100)]
    for key in keys:
        cluster.put("n1", key, f"value of {key}", w=3)
    before = [primary_records(cluster, key) for key in keys]
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleReply)
    cluster.kill("n2")
    cluster.wipe("n2")
    if only_peers_remember:
        host = cluster.hosts["n2"]
        host.known_generation = host.known_actor_epoch = 0
    cluster.start("n2")
    cluster.run_for(2)
    restart(cluster, "n2")
    assert cluster.node("n2").parts.authority.rebuilding
    cluster.tap = None
    assert cluster.run_until(lambda: events(cluster, "rebuild_finished"), 60)
    assert [primary_records(cluster, key) for key in keys] == before
    assert cluster.node("n2").parts.authority.rebuilding == set()


@pytest.mark.slow
def test_rebuild_skips_unresponsive_replicas():
    cluster = SimulatedCluster(5, n=5, r=2, w=4)
    silent = ("n1", "n2")
    cluster.tap = lambda _, to, message: not (to in silent and isinstance(message, MerkleQuery))
    wipe(cluster, "n5")
    assert cluster.run_until(lambda: events(cluster, "rebuild_finished"), 60)


@pytest.mark.slow
def test_slow_rebuild_streams_each_record_once():
    cluster = SimulatedCluster(3, repair=RepairConfig(keys_per_s=100))
    fill(cluster, 4_000)
    keys = {b"key%06d" % number for number in range(4_000)}
    replies = watch(cluster, MerkleKeysReply, RepairKeysReply)
    wipe(cluster, "n2")
    assert cluster.run_until(lambda: not cluster.node("n2").parts.authority.rebuilding, 60)
    sent = [key for _, to, reply in replies if to == "n2" for key, *_ in reply.copies]
    assert sorted(sent) == sorted(keys)


@pytest.mark.parametrize("via", ["n1", "n2", "n3"])
def test_rebuilding_node_never_reports_missing_key_as_absent(cluster, via):
    cluster.put("n1", "k", "v", w=3)
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery | MerkleReply)
    wipe(cluster, "n2")
    cluster.run_for(2)
    responses = []
    cluster.tap = lambda sender, receiver, message: (
        responses.append((sender, message.state)) or True
        if isinstance(message, ReplicaGetReply)
        else not isinstance(message, MerkleQuery | MerkleReply)
    )
    assert values(cluster.get(via, "k")) == ["v"]
    cluster.run_for(1)
    absent = cluster.get(via, "nothing")
    assert isinstance(absent, GetDone) and absent.content == b""
    assert "n2" not in absent.replied
    assert all(state != ReplicaState.ABSENT for sender, state in responses if sender == "n2")
    cluster.kill("n3" if via != "n3" else "n1")
    cluster.run_for(5)
    reply = cluster.get(via, "nothing")
    assert failure_kind(reply) == FailureKind.UNAVAILABLE
    assert "1 of R=2 required replicas available" in reply.message
    assert "; rebuilding or corrupt: n2)" in reply.message
    assert failure_kind(cluster.scan(via)) == FailureKind.UNAVAILABLE


@pytest.mark.ci
@pytest.mark.parametrize("disk_is_lost", [False, True])
def test_read_without_authoritative_replicas_suggests_working_fix(cluster, disk_is_lost):
    cluster.kill("n3")
    for name in ("n1", "n2"):
        wipe(cluster, name)
    cluster.run_for(30)
    rejection = cluster.get("n1", "nothing")
    assert failure_kind(rejection) == FailureKind.UNAVAILABLE
    assert "`kvctl start NODE`" in rejection.hint
    assert "wipe" not in rejection.hint
    if disk_is_lost:
        cluster.wipe("n3")
    cluster.start("n3")
    nodes = [cluster.node(name) for name in cluster.hosts]
    assert cluster.run_until(lambda: not any(node.parts.authority.rebuilding for node in nodes), 60)
    assert isinstance(cluster.get("n1", "nothing"), GetDone)


def test_first_start_does_not_rebuild(cluster):
    cluster.run_for(20)
    assert not [kind for _, kind, _ in cluster.events if kind.startswith("rebuild")]


def test_blocking_read_stays_monotonic_after_disk_loss():
    """With W=3, every replica has every acknowledged write.

    A replica may still lack an unacknowledged value that a read has returned.
    """
    cluster = SimulatedCluster(3, r=2, w=3)
    assert isinstance(cluster.put("n1", "k", "old"), PutDone)
    cluster.cut.add(("n1", "n3"))
    assert isinstance(cluster.put("n1", "k", "new"), Failed), "n1 and n2 have it"
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["new"]
    cluster.isolate(["n2"])
    wipe(cluster, "n1")
    cluster.heal()
    cluster.isolate(["n2"])
    cluster.run_for(30)
    assert (
        failure_kind(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == FailureKind.UNAVAILABLE
    )
    cluster.heal()
    assert cluster.run_until(lambda: not cluster.node("n1").parts.authority.rebuilding, 60)
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["new"]


@pytest.mark.ci
@pytest.mark.slow
def test_merkle_trees_match_recomputation_after_mixed_workload():
    cluster = SimulatedCluster(
        5, mode="sloppy", seed=11, repair=RepairConfig(compare_interval_ms=2000)
    )
    for number in range(200):
        via = f"n{number % 3 + 1}"
        value = None if number % 7 == 0 else f"v{number}"
        cluster.put(via, f"k{number % 40}", value, kind=PutKind(2 * (number % 5 == 0)))
        if number in (50, 120):
            cluster.kill("n4")
        if number in (80, 150):
            cluster.start("n4")
    wipe(cluster, "n5")
    cluster.run_for(60)
    for name, host in cluster.hosts.items():
        cluster.node(name).parts.replica.merkle.check_invariants(host.storage)
    for number in range(40):
        assert replicas_agree(cluster, f"k{number}")
