"""Tests that the stale-disk check keeps acknowledged writes after the clocks have jumped."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.protocol.admin_messages import LOST
from kvctl_node.protocol.client_messages import PutDone, PutKind
from kvctl_node.protocol.peer_messages import PingAck
from kvctl_node.replication.replica.gc_marks import GcMarkStore
from tests.scenarios.repair.helpers import cut_off, events, restart
from tests.scenarios.repair.test_old_backups import (
    await_healthy,
    backup_disks,
    delete_and_reap,
    restore_disks,
)
from tests.scenarios.repair.test_tombstone_gc import is_reaped, make_gc_cluster
from tests.scenarios.responses import values

WEEK_MS = 7 * 24 * 3_600_000
KEYS = ("plain", "lock/k")


@pytest.fixture
def cluster():
    return SimulatedCluster(config=replace(make_gc_cluster(3).config, linearizable=("lock/",)))


def skew_all(cluster, skew_ms):
    for host in cluster.hosts.values():
        host.wall_ahead_ms = skew_ms
    cluster.run_for(3)


def put(cluster, key, value):
    """Write a key from a client whose clock follows the nodes' clocks."""
    now_ms = cluster.host_time(cluster.hosts["n1"]).wall_ms
    request = replace(cluster.put_request(key, value), started_ms=now_ms, deadline_ms=now_ms + 5000)
    cluster.send("n1", request)
    assert isinstance(cluster.await_reply(request.id), PutDone)


def write_without_n3(cluster, skew_ms=0):
    cluster.kill("n3")
    skew_all(cluster, skew_ms)
    for key in KEYS:
        put(cluster, key, "acknowledged")


def assert_writes_survive_a_disk_check(cluster, *, kept):
    """Make n1 and n2 look stale. With `kept`, they also seem to have missed every reap."""
    images = backup_disks(cluster, "n1", "n2")
    for image in images.values() if kept else ():
        image.metadata.pop("reap_consented_through", None)
    restore_disks(cluster, images)
    cluster.start("n3")
    await_healthy(cluster)
    skew_all(cluster, 0)
    assert [values(cluster.get("n3", key)) for key in KEYS] == [["acknowledged"]] * len(KEYS)
    assert bool(events(cluster, "scrub_records_kept")) is kept


def test_early_reap_of_an_old_key_does_not_cover_later_writes(cluster):
    cluster.put("n1", "gone", "v", expires_ms=cluster.wall_ms + 600_000)
    skew_all(cluster, WEEK_MS)
    assert cluster.run_until(lambda: is_reaped(cluster, "gone"))
    write_without_n3(cluster)
    assert_writes_survive_a_disk_check(cluster, kept=False)


@pytest.mark.parametrize("later_ms", [0, 2 * WEEK_MS], ids=["at once", "after the watermark"])
def test_reap_in_the_future_does_not_cover_later_writes(cluster, later_ms):
    skew_all(cluster, WEEK_MS)
    for value in ("v", None):
        put(cluster, "gone", value)
    assert cluster.run_until(lambda: is_reaped(cluster, "gone"), 60)
    write_without_n3(cluster)
    skew_all(cluster, later_ms)
    assert_writes_survive_a_disk_check(cluster, kept=True)


def test_backdated_writes_are_kept_although_the_witness_saw_no_clock_fault(cluster):
    put(cluster, "gone", "v")
    delete_and_reap(cluster, "gone")
    write_without_n3(cluster, -WEEK_MS)
    skew_all(cluster, 0)
    assert_writes_survive_a_disk_check(cluster, kept=True)


@pytest.mark.parametrize("names", [["n3"], ["n1", "n2", "n3"]])
def test_future_watermark_from_an_earlier_release_is_not_trusted(cluster, names):
    write_without_n3(cluster)
    for name in names:
        storage = cluster.hosts[name].storage
        GcMarkStore(storage).advance_reap_watermark(cluster.wall_ms + WEEK_MS)
        GcMarkStore(storage).check_inherited_watermarks(cluster.wall_ms, cluster.config.timing)
        storage.commit()
    assert_writes_survive_a_disk_check(cluster, kept=True)


def test_intact_disks_keep_a_write_that_their_witness_missed_before_a_reap(cluster):
    cluster.put("n1", "gone", "v", expires_ms=cluster.wall_ms + 5000, w=3)
    cluster.hosts["n3"].storage.full = True
    for key in KEYS:
        put(cluster, key, "acknowledged")
    assert cluster.run_until(lambda: is_reaped(cluster, "gone"), 60)
    cluster.kill("n3")
    cluster.hosts["n3"].storage.full = False
    assert_writes_survive_a_disk_check(cluster, kept=False)


def assert_disk_check_drops(cluster, images):
    restore_disks(cluster, images)
    await_healthy(cluster)
    assert is_reaped(cluster, "k")


@pytest.mark.parametrize("name", ["n1", "n2", "n3"])
def test_reap_outranks_a_consent_mark_that_only_one_member_has(cluster, name):
    cluster.put("n1", "k", "brief", expires_ms=cluster.wall_ms + 1000, w=3)
    GcMarkStore(cluster.hosts[name].storage).advance_reap_consent(cluster.wall_ms + WEEK_MS)
    cluster.run_for(1)
    images = backup_disks(cluster, name)
    assert cluster.run_until(lambda: is_reaped(cluster, "k"), 60)
    assert_disk_check_drops(cluster, images)
    assert events(cluster, "forgotten_copies_dropped")


@pytest.mark.ci
@pytest.mark.parametrize("restarts", [False, True])
def test_consent_that_a_rolled_back_disk_gives_later_does_not_hide_a_missed_reap(cluster, restarts):
    cluster.put("n1", "k", "v", w=3)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    cluster.isolate({"n2"})
    restore_disks(cluster, images)
    GcMarkStore(cluster.hosts["n2"].storage).advance_reap_consent(cluster.wall_ms)
    cluster.run_for(1)
    if restarts:
        restart(cluster, "n2")
    cluster.heal()
    await_healthy(cluster)
    assert is_reaped(cluster, "k")


def test_node_that_is_declared_lost_has_not_missed_the_reaps_since_its_start(cluster):
    cluster.put("n1", "gone", "v", expires_ms=cluster.wall_ms + 5000, w=3)
    others = [cluster.hosts[name].storage for name in ("n1", "n2")]
    for storage in others:
        storage.full = True
    assert isinstance(cluster.put("n3", "k", "only on n3", w=1, kind=PutKind.BLIND), PutDone)
    assert cluster.run_until(lambda: is_reaped(cluster, "gone"), 60)
    cut_off(cluster, "n3")
    for storage in others:
        storage.full = False
    cluster.command("n1", LOST, names=["n3"])
    cluster.run_for(2)
    cluster.heal()
    assert cluster.run_until(lambda: events(cluster, "screening_finished"))
    await_healthy(cluster)
    assert values(cluster.get("n1", "k", r=3)) == ["only on n3"]


def test_one_node_that_starts_with_a_slow_clock_does_not_disable_the_disk_check(cluster):
    cluster.put("n1", "k", "v", w=3)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    cluster.hosts["n1"].wall_ahead_ms = -WEEK_MS
    cluster.tap = lambda _, to, message: not (to == "n1" and isinstance(message, PingAck))
    restart(cluster, "n1")
    cluster.run_for(0.5)
    assert isinstance(cluster.put("n2", "other", "v", w=3), PutDone)
    cluster.tap = None
    skew_all(cluster, 0)
    assert_disk_check_drops(cluster, images)


def test_disk_check_still_drops_keys_that_were_written_after_the_untrusted_period(cluster):
    put(cluster, "gone", "v")
    delete_and_reap(cluster, "gone")
    skew_all(cluster, -WEEK_MS)
    put(cluster, "backdated", "v")
    skew_all(cluster, 0)
    cluster.put("n1", "k", "v", w=3)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    assert_disk_check_drops(cluster, images)
