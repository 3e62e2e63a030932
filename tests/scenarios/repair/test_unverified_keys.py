"""Tests that a record that replaces a corrupt one is not authoritative until it is verified."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, PutDone, PutKind, ScanDone
from kvctl_node.protocol.repair_messages import HandoffPut, MerkleReply
from kvctl_node.replication.replica.unverified_keys import UNVERIFIED_KEYS_MAX
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    cut_off,
    events,
    restart,
    store,
    version,
    watch,
)
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def unverified_keys(cluster, name):
    return cluster.node(name).parts.authority.unverified_keys


def cluster_with_corrupt_replica():
    """Return a cluster in which n1's record is corrupt, n2 is partitioned away and n3 is stale.

    n1 and n2 acknowledged v2, and n3 has v1.
    """
    cluster = SimulatedCluster(3)
    cluster.put("n2", "k", "v1", w=3)
    cut_off(cluster, "n3")
    done = cluster.put("n2", "k", "v2")
    assert isinstance(done, PutDone) and set(done.acked) == {"n1", "n2"}
    cluster.heal()
    cut_off(cluster, "n2")
    corrupt_keys(cluster, "n1", "k")
    return cluster


@pytest.mark.parametrize("via", ["n1", "n3"])
def test_read_does_not_miss_write_acknowledged_by_corrupt_replica(via):
    cluster = cluster_with_corrupt_replica()
    cluster.get(via, "k")  # Read repair replaces the corrupt v2 with v1.
    cluster.run_for(2)
    assert primary_records(cluster, "k")["n1"] == primary_records(cluster, "k")["n3"]
    assert b"k" in unverified_keys(cluster, "n1")
    for reply in (cluster.get(via, "k"), cluster.scan("n3")):
        assert failure_kind(reply) == FailureKind.UNAVAILABLE
    cluster.heal()
    assert cluster.run_until(lambda: not unverified_keys(cluster, "n1"), 30)
    assert values(cluster.get(via, "k")) == ["v2"]
    assert isinstance(cluster.scan("n3"), ScanDone)


@pytest.mark.parametrize(
    ("via", "kind"),
    [
        ("n1", FailureKind.UNAVAILABLE),  # n1 knows it is unverified and reads first.
        ("n3", FailureKind.INDETERMINATE),  # n3 learns it from the acknowledgment.
    ],
)
def test_overwrite_does_not_rely_on_unverified_record(via, kind):
    cluster = cluster_with_corrupt_replica()
    cluster.get("n3", "k")
    cluster.run_for(2)
    assert failure_kind(cluster.put(via, "k", "v3")) == kind
    stored = kind == FailureKind.INDETERMINATE
    cluster.heal()
    assert cluster.run_until(lambda: not unverified_keys(cluster, "n1"), 30)
    assert sorted(values(cluster.get(via, "k", r=3))) == (["v2", "v3"] if stored else ["v2"])


def test_unverified_key_survives_restart_and_does_not_affect_others():
    cluster = cluster_with_corrupt_replica()
    assert isinstance(cluster.put("n3", "other", "v"), PutDone)
    cluster.put("n1", "k", "blind", kind=PutKind.BLIND)
    cluster.run_for(1)
    restart(cluster, "n1")
    cluster.run_for(3)
    assert b"k" in unverified_keys(cluster, "n1")
    assert isinstance(cluster.get("n3", "k"), Failed)
    assert values(cluster.get("n3", "other")) == ["v"]
    cluster.heal()
    assert cluster.run_until(lambda: not unverified_keys(cluster, "n1"), 30)
    assert sorted(values(cluster.get("n3", "k"))) == ["blind", "v2"]
    assert [event["count"] for event in events(cluster, "copies_proven")] == [1]


def test_exchange_in_flight_during_new_corruption_does_not_verify(cluster):
    cluster.put("n1", "k", "v1", w=3)
    cluster.run_for(20)
    corrupt_keys(cluster, "n2", "k")
    cluster.put("n1", "k", "v2", w=3)
    assert cluster.run_until(lambda: not unverified_keys(cluster, "n2"), 3), (
        "all other replicas are reachable"
    )
    corrupt_keys(cluster, "n2", "k")
    cluster.put("n1", "k", "v3", w=3)
    again = []

    def corrupt_again(sender, receiver, message):
        if receiver == "n2" and isinstance(message, MerkleReply) and message.reap_watermark_ms == 0:
            compared = cluster.node("n2").parts.streaming_tracker._sources
            if len(compared) == 1 and not again:
                again.append(sender)
                corrupt_keys(cluster, "n2", "k")
                store(cluster, "n2", "k", version(b"older", "n9#1"))
        return True

    cluster.tap = corrupt_again
    assert cluster.run_until(lambda: bool(again), 5)
    cluster.run_for(0.01)
    assert b"k" in unverified_keys(cluster, "n2")
    assert cluster.run_until(lambda: not unverified_keys(cluster, "n2"), 30)
    assert sorted(values(cluster.get("n2", "k", r=1))) == ["older", "v3"]


def test_scan_needs_r_verified_replicas_per_range():
    cluster = SimulatedCluster(3)
    cluster.tap = lambda sender, receiver, message: not isinstance(message, MerkleReply)
    for name, key in (("n1", "a"), ("n2", "b")):
        cluster.put("n3", key, "v", w=3)
        cluster.node(name).parts.authority.mark_unverified(key.encode())
    assert sorted(key for key, _ in cluster.scan("n3").entries) == [b"a", b"b"]


def test_two_corrupt_replicas_do_not_verify_each_other():
    cluster = SimulatedCluster(3, r=1, w=3)
    cluster.put("n2", "k", "v2")
    cut_off(cluster, "n2")
    for name in ("n1", "n3"):
        corrupt_keys(cluster, name, "k")
        cluster.put(name, "k", "later", kind=PutKind.BLIND, w=1)
    cluster.run_for(10)
    assert all(b"k" in unverified_keys(cluster, name) for name in ("n1", "n3"))
    assert isinstance(cluster.get("n1", "k"), Failed)
    cluster.heal()
    assert cluster.run_until(
        lambda: not any(unverified_keys(cluster, name) for name in cluster.hosts), 30
    )
    assert "v2" in values(cluster.get("n1", "k"))


@pytest.mark.slow
def test_node_with_too_many_corrupt_records_rebuilds(cluster):
    """The rebuild is persisted before the node replies to the put that exceeds the limit."""
    keys = [f"k{number}" for number in range(UNVERIFIED_KEYS_MAX + 1)]
    for key in keys:
        cluster.put("n1", key, "v1", w=3)
    cut_off(cluster, "n3")  # With too few reachable replicas, the corrupt table is not discarded.
    corrupt_keys(cluster, "n1", *keys)
    for key in keys:
        assert isinstance(cluster.put("n1", key, "v2", kind=PutKind.BLIND, w=1), PutDone)
    restart(cluster, "n1")
    replica = cluster.node("n1").parts.replica
    assert replica.authority.data_loss.reason == "too many of its records were damaged"
    assert (
        replica.authority.rebuilding
        and len(replica.authority.unverified_keys) <= UNVERIFIED_KEYS_MAX
    )
    cluster.heal()
    assert cluster.run_until(
        lambda: not replica.authority.rebuilding and not replica.authority.unverified_keys, 60
    )
    assert sorted(values(cluster.get("n1", keys[-1], r=3))) == ["v1", "v2"]


def test_hint_for_corrupt_record_delivers_its_replacement(cluster):
    cut_off(cluster, "n3")
    cluster.put("n1", "k", "v1")
    corrupt_keys(cluster, "n1", "k")
    cluster.put("n2", "k", "v2")
    cluster.kill("n2")
    sent = watch(cluster, HandoffPut)
    cluster.heal()
    assert cluster.run_until(lambda: bool(sent), 10)


def test_hint_for_corrupt_record_is_removed_when_target_leaves(cluster):
    """n3 leaves the replica set while n1 has a hint for it whose metadata was corrupted."""
    cut_off(cluster, "n3")
    cluster.put("n1", "k", "v1")
    corrupt_keys(cluster, "n1", "k")
    cluster.put("n1", "k", "v2")
    node = cluster.node("n1")
    assert len(node.parts.handoff.summary(cluster.now)) == 1
    node.parts.ring.final_replicas = tuple(
        tuple({*row} - {"n3"}) for row in node.parts.ring.final_replicas
    )
    node.parts.handoff.on_new_ring()
    assert cluster.run_until(lambda: not cluster.hosts["n1"].storage.hints.queues(), 20)
