"""Regression tests for bugs that the simulation found."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.network import LinkQuality
from kvctl_node.causality.dvvset import decode_context, decode_object
from kvctl_node.config import RepairConfig
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import Failed, GetDone, PutDone, PutKind, RepairMode
from kvctl_node.protocol.repair_messages import MerkleQuery
from tests.scenarios.frames import write_to_one_replica
from tests.scenarios.repair.helpers import corrupt_keys, cut_off, non_replica_for, restart
from tests.scenarios.responses import failure_kind, values
from tests.support.simulated_disks import primary_records


def test_get_without_quorum_still_repairs_corrupt_replica(cluster):
    cluster.put("n1", "k", "v", w=3)
    cluster.tap = lambda _from, _to, message: not isinstance(message, MerkleQuery)
    corrupt_keys(cluster, "n3", "k")
    assert failure_kind(cluster.get("n1", "k", r=3)) == FailureKind.UNAVAILABLE
    cluster.run_for(1)
    records = primary_records(cluster, "k")
    assert records["n3"] == records["n1"] is not None


def test_blocking_get_with_r_one_and_w_one_needs_all_replicas():
    cluster = SimulatedCluster(3, r=1, w=1)
    cluster.put("n1", "k", "v")
    done = cluster.get("n1", "k", repair=RepairMode.BLOCKING)
    assert isinstance(done, GetDone) and set(done.replied) == {"n1", "n2", "n3"}
    cluster.kill("n3")
    cluster.run_for(0.1)
    assert isinstance(cluster.get("n1", "k"), GetDone)
    assert (
        failure_kind(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == FailureKind.UNAVAILABLE
    )


def test_blocking_get_returns_repaired_value_and_ignores_late_response(cluster):
    """Only n3 has the late value, so returning it would make a read of n1 and n2 non-monotonic."""
    write_to_one_replica(cluster, "n1", "k", b"repaired")
    write_to_one_replica(cluster, "n3", "k", b"late")
    cluster.network.quality["n2", "n1"] = LinkQuality(delay_s=0.1)
    cluster.network.quality["n3", "n1"] = LinkQuality(delay_s=0.15)
    assert values(cluster.get("n1", "k", repair=RepairMode.BLOCKING)) == ["repaired"]


def test_duplicated_forward_is_applied_once():
    cluster = SimulatedCluster(5)
    via = non_replica_for(cluster, "k")
    cluster.network.default_quality = LinkQuality(duplicates=1.0, straggle_s=0.5)
    assert isinstance(cluster.put(via, "k", "v", kind=PutKind.BLIND), PutDone)
    cluster.run_for(2)
    assert {
        len(decode_object(record).siblings) for record in primary_records(cluster, "k").values()
    } == {1}


def test_retry_context_does_not_cover_later_write(cluster):
    assert isinstance(cluster.put("n1", "k", "first", client=9, sequence=1), PutDone)
    later = cluster.put("n2", "k", "later", client=8)
    retry = cluster.put("n3", "k", "first", client=9, sequence=1, attempt=1)
    assert isinstance(retry, PutDone) and isinstance(later, PutDone)
    newest = decode_object(primary_records(cluster, "k")["n2"]).siblings[0]
    assert newest.value == b"later"
    assert decode_context(later.context).covers(*newest.dot)
    assert not decode_context(retry.context).covers(*newest.dot)


def test_record_on_restored_disk_uses_new_actor(cluster):
    cluster.put("n1", "k", "old", w=3)
    image = cluster.hosts["n1"].storage.image()
    restart(cluster, "n1")
    cluster.run_for(2)
    cluster.put("n1", "k", "lost with the disk", w=3)
    cluster.kill("n1")
    cluster.restore("n1", image)
    cluster.start("n1")
    cluster.run_for(2)
    cluster.put("n1", "k", "new", w=3, kind=PutKind.BLIND)
    done = cluster.get("n2", "k", r=2)
    assert sorted(values(done)) == ["lost with the disk", "new"]
    dots = [sibling.dot for sibling in decode_object(done.content).siblings]
    assert len({dot.actor for dot in dots}) == 2


def test_backup_of_current_generation_reuses_no_dot_and_is_not_authoritative(cluster):
    cluster.put("n1", "k", "old", w=3)
    image = cluster.hosts["n1"].storage.image()
    cut_off(cluster, "n3")
    cluster.put("n1", "k", "lost with the disk")  # n2 also stores this write.
    cluster.kill("n1")
    cluster.restore("n1", image)
    cluster.heal()
    cluster.isolate(["n2"])
    cluster.start("n1")
    cluster.run_for(8)
    assert isinstance(cluster.get("n3", "k"), Failed), "n1 has lost a write that it acknowledged"
    cluster.put("n1", "k", "new", w=1, kind=PutKind.BLIND)
    cluster.heal()
    assert cluster.run_until(lambda: not cluster.node("n1").parts.authority.rebuilding, 60)
    assert sorted(values(cluster.get("n3", "k", r=3))) == ["lost with the disk", "new"]


@pytest.mark.slow
def test_background_repair_reaches_every_peer():
    repair = RepairConfig(compare_interval_ms=1000)
    cluster = SimulatedCluster(7, repair=repair)
    cluster.run_for(20)
    compared = {
        fields["peer"]
        for name, kind, fields in cluster.events
        if name == "n1" and kind == "merkle_round"
    }
    shared = {
        peer for owners in cluster.ring.owners if "n1" in owners for peer in owners if peer > "n1"
    }
    assert compared == shared


def test_two_rebuilding_nodes_cannot_rebuild_from_each_other():
    cluster = SimulatedCluster(3, r=1, w=3, repair=RepairConfig(compare_interval_ms=1000))
    cluster.put("n2", "k", "v")
    cluster.isolate(["n2"])
    for name in ("n1", "n3"):
        cluster.kill(name)
        cluster.wipe(name)
    for name in ("n1", "n3"):
        cluster.start(name)
    cluster.run_for(20)
    for name in ("n1", "n3"):
        assert cluster.node(name).parts.authority.rebuilding
        assert isinstance(cluster.get(name, "k"), Failed)
    cluster.heal()
    assert cluster.run_until(
        lambda: not any(cluster.node(name).parts.authority.rebuilding for name in ("n1", "n3")), 60
    )
    assert None not in primary_records(cluster, "k").values()
