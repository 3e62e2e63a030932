"""Records that are unreadable for a while, but intact."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object, encode_context
from kvctl_node.protocol.peer_messages import ReplicaPut
from kvctl_node.protocol.repair_messages import PruneQuery, PruneReply, RepairKeys, WitnessQuery
from kvctl_node.replication.anti_entropy.responder import INLINE_RECORD_BYTES_MAX
from tests.scenarios.repair.helpers import (
    corrupt_keys,
    drop_tap,
    hint_count,
    inject,
    non_replica_for,
    position_of,
    store,
    version,
    watch,
    wipe,
)
from tests.scenarios.repair.test_old_backups import (
    await_healthy,
    backup_disks,
    delete_and_reap,
    restore_disks,
)
from tests.scenarios.repair.test_tombstone_gc import make_gc_cluster
from tests.scenarios.responses import values
from tests.support.simulated_disks import fail_reads, primary_records, recover_reads


def fail_reads_at(cluster, name, is_trigger, duration_s):
    """Make a disk unreadable when the first matching message is sent. Return a list with it."""
    storage, triggers = cluster.hosts[name].storage, []

    def tap(sender, receiver, message):
        if not triggers and is_trigger(receiver, message):
            triggers.append(message)
            fail_reads(storage)
            cluster.time.after(duration_s, lambda: recover_reads(storage))
        return True

    cluster.tap = tap
    return triggers


def cluster_with_a_write_only_on_a_fallback():
    """Return the cluster, the key's stopped primary replica, and the fallback node."""
    cluster = SimulatedCluster(2, n=1, r=1, w=1, mode="sloppy", partitions=8)
    [primary], fallback = primary_records(cluster, "k"), non_replica_for(cluster, "k")
    cluster.run_for(1)
    cluster.kill(primary)
    cluster.run_for(6)
    cluster.put(fallback, "k", "v")
    assert hint_count(cluster) == 1
    return cluster, primary, fallback


def test_hint_is_delivered_once_its_record_is_readable_again():
    cluster, primary, fallback = cluster_with_a_write_only_on_a_fallback()
    fail_reads(cluster.hosts[fallback].storage)
    cluster.start(primary)
    cluster.run_for(10)
    recover_reads(cluster.hosts[fallback].storage)
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
    assert values(cluster.get(primary, "k")) == ["v"]


def test_hint_is_dropped_once_its_record_is_discarded():
    cluster, primary, fallback = cluster_with_a_write_only_on_a_fallback()
    corrupt_keys(cluster, fallback, "k")
    cluster.start(primary)
    assert cluster.run_until(lambda: hint_count(cluster) == 0, 10)
    assert cluster.node(fallback).parts.handoff.dropped == 1


def test_stray_is_handed_off_once_it_is_readable_again():
    cluster = SimulatedCluster(2, n=1, r=1, w=1, partitions=8)
    [primary], outsider = primary_records(cluster, "k"), non_replica_for(cluster, "k")
    cluster.run_for(1)
    store(cluster, outsider, "k", version(b"v"))
    storage, cleanup = cluster.hosts[outsider].storage, cluster.node(outsider).parts.stray_cleanup
    storage.commit()
    cleanup.enqueue(*position_of(cluster, "k"))
    fail_reads(storage)
    assert not cluster.run_until(lambda: cleanup.is_clean, 10)
    recover_reads(storage)
    assert cluster.run_until(lambda: cleanup.is_clean, 10)
    assert values(cluster.get(primary, "k")) == ["v"]


def test_rebuild_waits_for_a_listed_record_that_its_source_cannot_read():
    cluster, value = SimulatedCluster(3, partitions=8), "x" * INLINE_RECORD_BYTES_MAX
    cluster.run_for(1)
    cluster.node("n1").parts.handoff.set_paused(True)
    cluster.tap = drop_tap("n2", ReplicaPut)
    cluster.put("n1", "k", value)
    cluster.run_for(0.2)
    triggers = fail_reads_at(
        cluster, "n1", lambda to, message: to == "n1" and isinstance(message, RepairKeys), 0.003
    )
    wipe(cluster, "n3")
    assert cluster.run_until(lambda: cluster.node("n3").parts.authority.data_loss is None, 30)
    cluster.kill("n1")
    assert triggers and values(cluster.get("n3", "k")) == [value]


@pytest.mark.parametrize(
    ("name", "with_records"),
    [("n1", True), ("n2", True), ("n2", False)],
    ids=["witness", "drop", "scan"],
)
def test_read_error_during_a_disk_check_resurrects_no_value(name, with_records):
    cluster = make_gc_cluster(2, n=2, r=1, w=2, partitions=8)
    cluster.put("n2", "k", "old")
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    cluster.put("n2", "k", "new")

    def is_query(receiver, message):
        return isinstance(message, WitnessQuery) and bool(message.records) == with_records

    triggers = fail_reads_at(cluster, name, is_query, 0.003)
    restore_disks(cluster, images)
    await_healthy(cluster)
    assert triggers and values(cluster.get("n1", "k", r=2)) == ["new"]


@pytest.mark.parametrize("name", ["n1", "n2"], ids=["witness", "restored"])
def test_disk_check_does_not_wait_for_a_failing_rewrite(name, monkeypatch):
    cluster = make_gc_cluster(2, n=2, r=1, w=2, partitions=8)
    cluster.put("n2", "k", "v")
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "other")
    cluster.kill("n2")
    cluster.restore("n2", images["n2"])
    storage = cluster.hosts[name].storage
    fail_reads(storage)
    cluster.start("n2")
    authority = cluster.node("n2").parts.authority
    assert not cluster.run_until(lambda: not authority.needs_disk_check, 5)
    failing = replace(storage.stats(), background_error="rewrite failed: not enough disk space")
    monkeypatch.setattr(storage, "stats", lambda: failing)
    assert cluster.run_until(lambda: not authority.needs_disk_check, 5)


def test_unreadable_stray_confirms_no_clock_entry():
    cluster = SimulatedCluster(2, n=1, r=1, w=1, partitions=8)
    [primary], outsider = primary_records(cluster, "k"), non_replica_for(cluster, "k")
    cluster.run_for(1)
    stray = version(b"v", actor="n9#1")
    store(cluster, outsider, "k", stray)
    cluster.hosts[outsider].storage.commit()
    fail_reads(cluster.hosts[outsider].storage)
    replies, entries = watch(cluster, PruneReply), encode_context(decode_object(stray).context)
    inject(cluster, primary, outsider, PruneQuery(1, ((b"k", entries),), False, 1))
    assert [reply.needed for _, _, reply in replies] == [(("n9#1",),)]
