"""Tests that a restore loses no write and resurrects no key when it meets a second event."""

import pytest
from msgspec.structs import astuple, replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import LimitsConfig
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.repair_messages import MerkleQuery, PruneQuery, WitnessQuery, WitnessReply
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from kvctl_node.topology.cluster_map import Phase
from tests.scenarios.linearizable.helpers import PaxosCluster
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    corrupt_keys,
    events,
    non_replica_for,
    records_on_all_nodes,
    restart,
    wipe,
)
from tests.scenarios.repair.test_old_backups import (
    await_healthy,
    backup_disks,
    delete_and_reap,
    restore_disks,
)
from tests.scenarios.repair.test_suspected_long_clocks import overwrite
from tests.scenarios.repair.test_tombstone_gc import make_gc_cluster
from tests.scenarios.responses import values
from tests.support.simulated_disks import primary_records

KEYS = [f"k{number}" for number in range(12)]


def make_cluster(nodes, n=None, partitions=4):
    """Return a cluster that stores `KEYS`, and the key "other"."""
    n = n or min(3, nodes)
    cluster = make_gc_cluster(nodes, n=n, r=n // 2 + 1, w=n // 2 + 1, partitions=partitions)
    for key in (*KEYS, "other"):
        assert isinstance(cluster.put("n1", key, "v", w=n), PutDone)
    return cluster


def make_long_clock_cluster():
    limits = LimitsConfig(clock_entries=10)
    return SimulatedCluster(3, partitions=8, limits=limits, repair=MANUAL_REPAIR_ONLY)


def stored_keys(cluster):
    """Wait for the recovery to end, and return those of `KEYS` that are on any disk."""
    cluster.tap = None
    await_healthy(cluster)
    return [key for key in KEYS if any(records_on_all_nodes(cluster, key))]


def suspect(cluster, *names):
    """Make these nodes take their intact disks for old copies, as `chmod -R` does."""
    restore_disks(cluster, backup_disks(cluster, *names))


def reap_something(cluster):
    cluster.put("n1", "gone", "v", w=cluster.config.quorum.n)
    delete_and_reap(cluster, "gone")


def block(cluster, *kinds):
    cluster.tap = lambda _, __, message: not isinstance(message, kinds)


def begin_join(cluster, *names):
    joiners = [cluster.add_host(name) for name in names]
    assert cluster.run_until(lambda: all(cluster.node(name).knows_ring for name in names), 20)
    cluster.change_members("n1", add=joiners)


def join(cluster, *names):
    begin_join(cluster, *names)
    assert cluster.run_until(lambda: is_stable(cluster, after=2), 60)
    cluster.config = replace(cluster.config, quorum=cluster.node("n1").parts.quorum.config)


def as_left_by(release, image):
    """Return the image without the metadata that the release did not write."""
    newer = ["complete_partitions", "complete_partitions_generation", "clock_gc_watermark"]
    for name in newer + ["reap_consented_through"] * (release == "0.6.0"):
        image.metadata.pop(name, None)
    return image


# ------------------------------------------------------------ intact disks keep their writes


@pytest.mark.parametrize("suspects", [("n1", "n2"), ("n1", "n2", "n3")], ids=["two", "all"])
@pytest.mark.parametrize(("release", "expected"), [("", ["concurrent", "new"]), ("0.7.0", ["new"])])
def test_unfinished_clock_gc_does_not_condemn_an_overwrite(suspects, release, expected):
    cluster = make_long_clock_cluster()
    cluster.tap = lambda sender, _, message: (
        not (isinstance(message, PruneQuery) and (message.is_final or sender != "n3"))
    )
    overwrite(cluster, ["n1", "n2", "n3"], "k", "old", 11)
    overwrite(cluster, ["n1", "n2"], "k", "new")
    if "concurrent" in expected:
        overwrite(cluster, ["n3"], "k", "concurrent")
    cluster.run_for(20)
    images = backup_disks(cluster, *suspects)
    if release:
        images = {name: as_left_by(release, image) for name, image in images.items()}
    restore_disks(cluster, images)
    await_healthy(cluster)
    assert sorted(values(cluster.get("n3", "k", r=3))) == expected


def test_write_that_an_inherited_watermark_condemns_is_set_aside_as_a_last_copy():
    """Release 0.7.0 did not record whether a round of clock GC had finished."""
    cluster = make_long_clock_cluster()
    cluster.tap = lambda sender, _, message: (
        not (isinstance(message, PruneQuery) and (message.is_final or sender != "n3"))
    )
    overwrite(cluster, ["n1", "n2", "n3"], "k", "old", 11)
    overwrite(cluster, ["n1", "n2"], "k", "new")
    overwrite(cluster, ["n3"], "k", "concurrent")
    cluster.run_for(20)
    written = primary_records(cluster, "k")["n1"]
    images = backup_disks(cluster, *cluster.hosts)
    restore_disks(cluster, {name: as_left_by("0.7.0", image) for name, image in images.items()})
    await_healthy(cluster)
    assert values(cluster.get("n3", "k", r=3)) == ["concurrent"]
    [saved] = cluster.hosts["n1"].storage.lost_found
    assert (saved.entry.record.content, saved.may_be_last_copy) == (written, True)


def test_disks_that_are_still_rebuilding_keep_their_new_writes():
    cluster = make_cluster(3, partitions=1)
    reap_something(cluster)
    block(cluster, MerkleQuery)
    wipe(cluster, "n1")
    wipe(cluster, "n2")
    cluster.run_for(5)
    cluster.kill("n3")
    assert isinstance(cluster.put("n1", "k", "acked", w=2, kind=PutKind.BLIND), PutDone)
    suspect(cluster, "n1", "n2")
    cluster.start("n3")
    assert stored_keys(cluster) == KEYS
    assert values(cluster.get("n1", "k", r=3)) == ["acked"]


def test_suspected_disks_without_consent_marks_do_not_condemn_each_other():
    cluster = make_cluster(3, partitions=1)
    reap_something(cluster)
    cluster.node("n3").parts.replica.drop(0, b"k0")  # as if n3 had missed the write
    cluster.hosts["n3"].storage.commit()
    images = backup_disks(cluster, *cluster.hosts)
    restore_disks(cluster, {name: as_left_by("0.6.0", image) for name, image in images.items()})
    assert stored_keys(cluster) == KEYS


def test_new_disk_has_consented_to_the_reaps_that_its_source_only_confirmed():
    cluster = make_cluster(3, n=2, partitions=16)
    reap_something(cluster)
    first, _ = primary_records(cluster, "gone")
    source = non_replica_for(cluster, "gone")
    cluster.tap = lambda *sent: not isinstance(sent[2], MerkleQuery) or sent[:2] == (first, source)
    reaped_ms = GcMarkStore(cluster.hosts[first].storage).read().reap_watermark_ms
    wipe(cluster, first)
    cluster.run_for(30)
    storage = cluster.hosts[first].storage
    assert (
        GcMarkStore(storage).read().reap_consent_ms
        >= reaped_ms
        > GcMarkStore(storage).read().reap_watermark_ms
    )


# ------------------------------------------------------------ deleted keys stay deleted


@pytest.mark.parametrize("release", ["", "0.7.0"])
def test_suspected_disks_are_witnesses(release):
    cluster = make_cluster(3)
    old = backup_disks(cluster, "n2")
    delete_and_reap(cluster, *KEYS)
    images = backup_disks(cluster, "n1", "n3") | old
    if release:
        images = {name: as_left_by(release, image) for name, image in images.items()}
    restore_disks(cluster, images)
    assert stored_keys(cluster) == []


def test_deleted_lock_stays_deleted_when_all_disks_are_suspected():
    gc = make_gc_cluster(1, r=1, w=1).config
    cluster = PaxosCluster(timing=gc.timing, repair=gc.repair)
    cluster.put("n1", "key", "held")
    old = backup_disks(cluster, "n2")
    assert isinstance(cluster.put("n1", "key", None), PutDone)
    assert cluster.run_until(lambda: not any(records_on_all_nodes(cluster, "key")), 120)
    restore_disks(cluster, backup_disks(cluster, "n1", "n3") | old)
    await_healthy(cluster)
    assert values(cluster.get("n1", "key")) == []


@pytest.mark.parametrize("is_current_disk_suspected", [False, True])
def test_two_old_copies_do_not_clear_each_other(is_current_disk_suspected):
    cluster = make_cluster(3)
    images = backup_disks(cluster, "n1", "n2")
    delete_and_reap(cluster, *KEYS)
    images |= backup_disks(cluster, *["n3"] * is_current_disk_suspected)
    cluster.tap = lambda sender, _, reply: not (sender == "n3" and isinstance(reply, WitnessReply))
    restore_disks(cluster, images)
    cluster.run_for(5)
    assert stored_keys(cluster) == []


def test_old_copy_that_has_been_checked_does_not_clear_another():
    cluster = make_cluster(3)
    images = backup_disks(cluster, "n1", "n2")
    delete_and_reap(cluster, *KEYS)
    cluster.tap = lambda *sent: sent[:2] != ("n3", "n2") and not isinstance(sent[2], MerkleQuery)
    restore_disks(cluster, images)
    cluster.run_for(5)
    assert not cluster.node("n1").parts.authority.needs_disk_check
    assert stored_keys(cluster) == []


@pytest.mark.parametrize(("nodes", "joiners"), [(1, ["n2", "n3"]), (2, ["n3"])], ids=["N=3", "N=1"])
def test_copy_from_a_ring_with_one_replica_is_checked_against_later_replicas(nodes, joiners):
    cluster = make_cluster(nodes, n=1, partitions=16)
    images, on_n1 = (
        backup_disks(cluster, "n1"),
        [k for k in KEYS if "n1" in primary_records(cluster, k)],
    )
    join(cluster, *joiners)
    moved = {key for key in on_n1 if [*primary_records(cluster, key)] != ["n1"]}
    assert moved
    delete_and_reap(cluster, *KEYS)
    restore_disks(cluster, images)
    assert moved.isdisjoint(stored_keys(cluster))


def test_corrupt_key_does_not_disqualify_a_witness():
    cluster = make_cluster(2, partitions=1)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, *KEYS)
    cluster.kill("n2")
    corrupt_keys(cluster, "n1", "other")
    assert isinstance(cluster.put("n1", "other", "new", w=1, kind=PutKind.BLIND), PutDone)
    restore_disks(cluster, images)
    assert stored_keys(cluster) == []


@pytest.mark.parametrize("corrupt", ["n1", "n3"])
def test_key_that_one_replica_cannot_read_is_checked_with_the_other(corrupt):
    cluster = make_cluster(3, partitions=1)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, *KEYS)
    cluster.kill("n2")
    corrupt_keys(cluster, corrupt, *KEYS)  # A corrupt block hides absent keys too.
    restore_disks(cluster, images)
    assert stored_keys(cluster) == []


def test_pending_replicas_are_witnesses_for_the_only_old_one():
    cluster = make_cluster(1)
    images = backup_disks(cluster, "n1")
    delete_and_reap(cluster, *KEYS)
    cluster.tap = lambda sender, _, message: (
        not (sender == "n2" and getattr(message, "whole", False))
    )
    begin_join(cluster, "n2")
    cluster.run_for(5)
    assert cluster.node("n2").parts.ring.pending
    restore_disks(cluster, images)
    assert stored_keys(cluster) == []


def test_restore_during_an_upgrade_resurrects_no_pruned_value():
    cluster = make_long_clock_cluster()
    overwrite(cluster, ["n1", "n2", "n3"], "k", "old")
    old = backup_disks(cluster, "n2")
    overwrite(cluster, ["n1", "n2", "n3"], "k", "new", 11)
    cluster.run_for(10)
    for name in cluster.hosts:
        assert isinstance(cluster.put(name, "k", None, w=3), PutDone)
    assert events(cluster, "clock_truncated")
    images = backup_disks(cluster, "n1", "n3") | old
    restore_disks(cluster, {name: as_left_by("0.7.0", image) for name, image in images.items()})
    await_healthy(cluster)
    assert values(cluster.get("n1", "k", r=3)) == []


def test_witness_whose_range_moves_away_during_the_disk_check_clears_nothing():
    cluster = make_cluster(3, partitions=16)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, *KEYS)
    block(cluster, MerkleQuery)
    begin_join(cluster, "n4")
    cluster.run_for(2)
    cluster.tap = lambda _, __, query: not (isinstance(query, WitnessQuery) and astuple(query)[1])
    restore_disks(cluster, images)
    topology_log = cluster.node("n1").parts.consensus.topology_log
    assert cluster.run_until(lambda: topology_log.active.phase is not Phase.PENDING, 60)
    assert cluster.node("n2").parts.authority.needs_disk_check
    assert stored_keys(cluster) == []


@pytest.mark.ci
def test_rollback_that_is_detected_late_keeps_the_writes_that_it_has_acknowledged():
    cluster = make_cluster(3, partitions=1)
    (image,) = backup_disks(cluster, "n2").values()
    delete_and_reap(cluster, *KEYS)
    for _ in range(3):
        restart(cluster, "n2")
        cluster.run_for(2)
    cluster.isolate({"n2"})
    cluster.kill("n2")
    cluster.restore("n2", image)
    host = cluster.hosts["n2"]
    host.known_generation, host.known_actor_epoch, host.disk_was_restored = 0, 0, False
    cluster.start("n2")
    cluster.run_for(6)
    assert isinstance(cluster.put("n2", "new", "acked", w=1, kind=PutKind.BLIND), PutDone)
    cluster.heal()
    assert cluster.run_until(lambda: cluster.node("n2").parts.authority.rebuilding, 20)
    assert stored_keys(cluster) == []
    assert values(cluster.get("n3", "new", r=3)) == ["acked"]


# ------------------------------------------------------------ a backup may be all that is left


def test_backups_are_kept_if_the_only_other_replica_is_half_rebuilt():
    cluster = make_cluster(4, partitions=1)
    first, second, third = primary_records(cluster, "k0")
    images = backup_disks(cluster, first, second)
    reap_something(cluster)
    block(cluster, MerkleQuery)
    wipe(cluster, third)
    cluster.run_for(5)
    reaped_ms = GcMarkStore(cluster.hosts[first].storage).read().reap_watermark_ms
    GcMarkStore(cluster.hosts[third].storage).advance_reap_watermark(reaped_ms)  # as if adopted
    restore_disks(cluster, images)
    cluster.run_for(5)
    assert stored_keys(cluster) == KEYS


def test_backup_is_kept_if_the_only_other_replica_is_corrupt():
    cluster = make_cluster(2, partitions=1)
    images = backup_disks(cluster, "n2")
    reap_something(cluster)
    cluster.kill("n2")
    corrupt_keys(cluster, "n1", *KEYS[:6])
    restore_disks(cluster, images)
    assert stored_keys(cluster) == KEYS


def test_old_copy_that_adopts_a_newer_watermark_stops_being_a_witness():
    cluster = make_cluster(3)
    images = backup_disks(cluster, "n1")
    reap_something(cluster)
    cluster.tap = lambda *sent: not isinstance(sent[2], MerkleQuery) or sent[:2] == ("n1", "n2")
    restore_disks(cluster, images)
    storage, authority = cluster.hosts["n1"].storage, cluster.node("n1").parts.authority
    assert authority.complete
    assert cluster.run_until(lambda: GcMarkStore(storage).read().reap_watermark_ms, 60)
    assert authority.rebuilding and not authority.complete
