"""Tests for anti-entropy and hinted handoff when a record or a Merkle tree changes under them."""

import pytest

from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import PutKind
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.protocol.repair_messages import (
    HandoffAck,
    HandoffPut,
    HomeCopies,
    MerkleQuery,
    RepairKeys,
)
from kvctl_node.replication.anti_entropy import exchange
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import (
    admin,
    await_exchange,
    compare,
    corrupt_keys,
    cut_off,
    events,
    hint_count,
    non_replica_for,
    position_of,
    repair,
    replicas_agree,
    restart,
    store,
    version,
)
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


@pytest.mark.parametrize("building", ["n1", "n2"])
def test_exchange_gives_up_on_a_tree_that_stays_unbuilt(building, monkeypatch):
    cluster = PaxosCluster(2)
    store(cluster, building, "plain", version(b"v"))
    tree = cluster.node(building).parts.replica.merkle
    with monkeypatch.context() as patch:
        patch.setattr(exchange, "BUILDING_WAIT_MAX_S", 0.5)
        patch.setattr(tree, "build_slice", lambda *_: [])
        tree.invalidate(position_of(cluster, "plain")[0])
        row = repair(cluster, "n1", "n2")
    assert row["state"] == "interrupted"
    assert row["reason"] == f"{building} is still building its Merkle tree"
    assert repair(cluster, "n1", "n2")["keys_repaired"] == 1


def test_repair_message_is_not_resent_once_its_records_outgrow_it(monkeypatch):
    monkeypatch.setattr(exchange, "REPAIR_BYTES_MAX", 100)
    cluster = PaxosCluster(2)
    store(cluster, "n1", "plain", version(b"v"))
    cluster.hold(kind=RepairKeys)
    session = admin(cluster, "n1", "repair", peers=["n2"])["sessions"]["n2"]
    assert cluster.run_until(lambda: cluster.held)
    cluster.stop_holding()
    store(cluster, "n1", "plain", version(b"v" * 200, actor="n9#1"))
    assert await_exchange(cluster, "n1", session)["state"] == "interrupted"
    assert primary_records(cluster, "plain")["n2"] is None
    repair(cluster, "n1", "n2")
    assert replicas_agree(cluster, "plain")


def test_put_whose_record_was_discarded_times_out_without_a_hint():
    cluster = PaxosCluster()
    cluster.hold(kind=ReplicaPut)
    put = cluster.begin("n1", "v", key="plain")
    corrupt_keys(cluster, "n1", "plain")
    assert failure_kind(cluster.await_reply(put.id)) == FailureKind.INDETERMINATE
    assert not any(primary_records(cluster, "plain").values())
    assert hint_count(cluster) == 0


def hint_on_a_fallback():
    """Return a healed cluster, the fallback node with an undelivered hint, and its target."""
    cluster = PaxosCluster(4)
    via, _, target = primary_records(cluster, "plain")
    cut_off(cluster, target)
    cluster.put(via, "plain", "v", w=3)
    cluster.heal()
    assert cluster.run_until(lambda: cluster.held and cluster.can_reach(via, target))
    return cluster, non_replica_for(cluster, "plain"), target


def test_hint_whose_record_is_corrupted_before_the_acknowledgment_leaves_the_queue():
    cluster, fallback, target = hint_on_a_fallback()
    cluster.hold(kind=HandoffAck)
    cluster.deliver(HandoffPut)
    corrupt_keys(cluster, fallback, "plain")
    cluster.deliver(HandoffAck)
    assert cluster.run_until(lambda: hint_count(cluster) == 0)
    assert [event["partitions"] for event in events(cluster, "table_given_up")] == [0]
    assert values(cluster.get(target, "plain", r=3)) == ["v"]


@pytest.mark.parametrize("reaches_target", [True, False])
def test_decommissioned_fallback_hands_off_a_version_that_only_it_has(reaches_target):
    cluster, fallback, target = hint_on_a_fallback()
    store(cluster, fallback, "plain", version(b"only here", actor="n9#1"))
    cluster.hold(kind=HomeCopies)
    via = next(iter(primary_records(cluster, "plain")))
    plan = cluster.change_members(via, remove=[fallback])
    assert cluster.run_until(lambda: cluster.node(fallback).parts.ring.is_decommissioning)
    if not reaches_target:
        cluster.cut.update({(fallback, target), (target, fallback)})
    cluster.run_for(6)
    cluster.stop_holding()
    assert cluster.run_until(lambda: hint_count(cluster) == 0)
    cluster.heal()
    cluster.run_for(2)
    assert bool(events(cluster, "hint_dropped")) != reaches_target
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch))
    assert sorted(values(cluster.get(via, "plain", r=3))) == ["only here", "v"]


def test_paused_hints_stay_queued_until_delivery_is_resumed():
    cluster, fallback, target = hint_on_a_fallback()
    admin(cluster, fallback, "hints_hold", held=True)
    cluster.rules.clear()
    cluster.run_for(4)
    assert [queue["target"] for queue in admin(cluster, fallback, "handoff")["queues"]] == [target]
    admin(cluster, fallback, "hints_hold", held=False)
    assert cluster.run_until(lambda: replicas_agree(cluster, "plain"))


def test_conflict_is_listed_while_one_replica_rebuilds_its_corrupt_record():
    cluster = PaxosCluster()
    for value in ("one", "two"):
        cluster.put("n1", "plain", value, kind=PutKind.BLIND, w=3)
    cluster.hold(kind=MerkleQuery)
    restart(cluster, "n2")
    corrupt_keys(cluster, "n2", "plain")
    assert cluster.node("n2").parts.replica.conflicts.counts_by_replica_set(cluster.ring) == {
        "n1 n2 n3": 1
    }
    assert cluster.run_until(lambda: events(cluster, "table_given_up"))
    assert [key for key, _ in cluster.scan("n2", conflicts_only=True).entries] == [b"plain"]


def test_range_known_to_be_corrupt_differs_until_its_own_node_repairs_it():
    cluster = PaxosCluster()
    cluster.put("n1", "plain", "v", w=3)
    cluster.kill("n3")  # n2 then keeps its corrupt table.
    corrupt_keys(cluster, "n2", "plain")
    assert cluster.run_until(lambda: cluster.node("n2").parts.replica.merkle.corrupt)
    partition, _ = position_of(cluster, "plain")
    assert compare(cluster, "n1", "n2", partition=partition)["keys_differing"] == 1
    assert repair(cluster, "n2", "n1")["keys_repaired"] == 1
    assert replicas_agree(cluster, "plain")
