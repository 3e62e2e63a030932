"""Tests that intact disks keep their writes to keys with long clocks through a needless check."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import EMPTY_OBJECT, decode_object, encode_object, put_version
from kvctl_node.config import LimitsConfig
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from tests.scenarios.repair.helpers import MANUAL_REPAIR_ONLY, store
from tests.scenarios.repair.test_old_backups import await_healthy, backup_disks, restore_disks
from tests.scenarios.responses import values
from tests.support.simulated_disks import primary_records

ENTRIES = 10


@pytest.fixture
def cluster():
    limits = LimitsConfig(clock_entries=ENTRIES)
    return SimulatedCluster(3, partitions=8, limits=limits, repair=MANUAL_REPAIR_ONLY)


def overwrite(cluster, names, key, value, times=1):
    """Overwrite a key on these nodes only, each time under a new actor."""
    content = primary_records(cluster, key)[names[0]]
    stored = decode_object(content) if content else EMPTY_OBJECT
    for epoch in range(times):
        options = {"actor": f"{value}#{epoch}", "seen": stored.context, "stamp_ms": cluster.wall_ms}
        stored, _ = put_version(stored, value.encode(), **options)
    for name in names:
        store(cluster, name, key, encode_object(stored))
    cluster.run_for(2)


def read_after_disk_check(cluster):
    restore_disks(cluster, backup_disks(cluster, "n1", "n2"))
    await_healthy(cluster)
    return values(cluster.get("n3", "k", r=3))


def watermarks(cluster):
    return {GcMarkStore(host.storage).read().prune_watermark_ms for host in cluster.hosts.values()}


def test_write_that_the_witness_missed_before_a_clock_gc_is_kept(cluster):
    overwrite(cluster, ["n1", "n2", "n3"], "k", "old", ENTRIES)
    overwrite(cluster, ["n1", "n2"], "k", "new")
    cluster.run_for(15)
    assert all(watermarks(cluster))
    assert read_after_disk_check(cluster) == ["new"]


def test_write_that_is_older_than_the_witness_s_entire_clock_is_kept(cluster):
    overwrite(cluster, ["n1", "n2"], "k", "first")
    overwrite(cluster, ["n3"], "k", "second", ENTRIES)
    assert sorted(read_after_disk_check(cluster)) == ["first", "second"]


def test_clock_gc_gives_all_members_a_watermark_above_every_earlier_one(cluster):
    future_ms = cluster.wall_ms + 3_600_000
    GcMarkStore(cluster.hosts["n2"].storage).advance_prune_consent(future_ms, ENTRIES)
    overwrite(cluster, ["n1", "n2", "n3"], "k", "v", ENTRIES + 1)
    cluster.run_for(10)
    (watermark_ms,) = watermarks(cluster)
    assert watermark_ms > future_ms
