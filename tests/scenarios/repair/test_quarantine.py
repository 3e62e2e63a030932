"""Tests that a corrupt SSTable is discarded, rebuilt from other replicas and never misread."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import RepairConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, PutDone
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    cut_off,
    hint_count,
    position_of,
    replicas_agree,
)
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def node_events(cluster, name, kind):
    return [
        fields
        for source, event_kind, fields in cluster.events
        if (source, event_kind) == (name, kind)
    ]


def write_keys(cluster, count=60, w=3):
    keys = [f"k{number}" for number in range(count)]
    for key in keys:
        assert isinstance(cluster.put("n1", key, "v", w=w), PutDone)
    return keys


def is_healed(cluster, name):
    replica = cluster.node(name).parts.replica
    return not replica.storage.stats().corrupt_sstables and not replica.authority.rebuilding


@pytest.mark.parametrize("killed_after_s", [None, 0.05, 0.5, 1.0])
def test_corruption_is_repaired_without_read_or_wipe(cluster, killed_after_s):
    keys = write_keys(cluster)
    corrupt_keys(cluster, "n2", *keys[:20])
    assert cluster.run_until(lambda: node_events(cluster, "n2", "table_given_up"), 10)
    if killed_after_s is not None:
        cluster.run_for(killed_after_s)
        cluster.kill("n2")
        cluster.run_for(1)
        cluster.start("n2")
    assert cluster.run_until(
        lambda: is_healed(cluster, "n2") and node_events(cluster, "n2", "rebuild_finished"), 60
    )
    assert cluster.run_until(
        lambda: all(cluster.can_reach("n2", peer) for peer in ("n1", "n3")), 10
    )
    corrupt_ranges = {position_of(cluster, key)[0] for key in keys[:20]}
    assert node_events(cluster, "n2", "table_given_up")[0]["partitions"] == len(corrupt_ranges)
    for key in keys:
        assert replicas_agree(cluster, key)
        assert values(cluster.get("n2", key, r=3)) == ["v"]


def test_discarded_key_is_unavailable_not_absent_and_others_are_served(cluster):
    keys = write_keys(cluster)
    cluster.tap = lambda _from, _to, message: "Merkle" not in type(message).__name__
    corrupt_keys(cluster, "n2", *keys[:1])
    assert cluster.run_until(lambda: node_events(cluster, "n2", "table_given_up"), 10)
    cluster.run_for(1)
    assert cluster.hosts["n2"].storage.committed(*position_of(cluster, keys[0])) is None
    assert failure_kind(cluster.get("n2", keys[0], r=3)) == FailureKind.UNAVAILABLE
    others = [
        key for key in keys if position_of(cluster, key)[0] != position_of(cluster, keys[0])[0]
    ]
    assert values(cluster.get("n2", others[0], r=3)) == ["v"]
    cluster.tap = None
    assert cluster.run_until(lambda: is_healed(cluster, "n2"), 60)
    assert values(cluster.get("n2", keys[0], r=3)) == ["v"]


@pytest.mark.slow
def test_quarantine_is_kept_with_too_few_replicas_and_hides_no_other_key(cluster):
    keys = write_keys(cluster, 300)
    partition, _ = position_of(cluster, keys[0])
    neighbors = [key for key in keys[1:] if position_of(cluster, key)[0] == partition]
    assert neighbors
    cluster.kill("n3")
    cluster.run_for(6)
    corrupt_keys(cluster, "n2", keys[0])
    for _ in range(3):
        cluster.run_for(5)
        for key in neighbors:
            assert values(cluster.get("n2", key)) == ["v"], "R=2 of the two that are left"
    assert not node_events(cluster, "n2", "table_given_up")
    assert "n3" in node_events(cluster, "n2", "quarantine_kept")[0]["reason"]
    cluster.start("n3")
    assert cluster.run_until(lambda: is_healed(cluster, "n2"), 60)
    assert values(cluster.get("n2", keys[0], r=3)) == ["v"]


def test_corruption_on_two_nodes_loses_no_readable_data():
    """With W=2 and N=3, each key is on at least two disks, and no key is corrupt on both."""
    cluster = SimulatedCluster(3, repair=RepairConfig(compare_interval_ms=0))
    cut_off(cluster, "n3")
    keys = write_keys(cluster, w=2)
    cluster.heal()
    cluster.tap = lambda _from, to, message: to != "n3" or "Handoff" not in type(message).__name__
    cluster.run_for(6)
    corrupt_keys(cluster, "n1", *keys[:20])
    corrupt_keys(cluster, "n2", *keys[20:40])
    assert cluster.run_until(lambda: is_healed(cluster, "n1") and is_healed(cluster, "n2"), 60)
    cluster.tap = None
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 60)
    for key in keys:
        assert values(cluster.get("n3", key, r=3)) == ["v"]


def test_repeatedly_interrupted_scans_do_not_block_recovery():
    """The tree is rebuilt continuously, and each read that hits corruption requeues a range."""
    repair = RepairConfig(compare_interval_ms=1000, rebuild_interval_ms=50)
    cluster = SimulatedCluster(3, repair=repair)
    keys = write_keys(cluster)
    corrupt_keys(cluster, "n2", *keys[:40])
    for key in keys * 2:
        cluster.get("n2", key, r=1)
        cluster.run_for(0.02)
    assert cluster.run_until(lambda: is_healed(cluster, "n2"), 30)


def test_node_without_other_replicas_discards_nothing():
    cluster = SimulatedCluster(3, n=1, r=1, w=1)
    keys = write_keys(cluster, 30, w=1)
    own_keys = [key for key in keys if list(primary_records(cluster, key)) == ["n2"]]
    corrupt_keys(cluster, "n2", *own_keys[:2])
    cluster.run_for(20)
    assert node_events(cluster, "n2", "quarantine_kept")
    assert isinstance(cluster.get("n1", own_keys[0]), Failed), "unreadable is not absent"
    assert values(cluster.get("n1", own_keys[3])) == ["v"]


def test_table_is_kept_until_its_corrupt_ranges_are_known(cluster, monkeypatch):
    [key] = write_keys(cluster, 1)
    with monkeypatch.context() as patch:
        patch.setattr(cluster.hosts["n2"].storage, "corrupt_partitions", lambda: None)
        corrupt_keys(cluster, "n2", key)
        cluster.run_for(2)
        assert node_events(cluster, "n2", "table_quarantined")
        assert not node_events(cluster, "n2", "table_given_up")
    assert cluster.run_until(lambda: is_healed(cluster, "n2"))
    assert values(cluster.get("n2", key, r=3)) == ["v"]
