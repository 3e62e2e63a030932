"""Tests that replicas which have all lost a range do not vouch for the deletion of its keys."""

import pytest
from msgspec.structs import replace

from kvctl_node.protocol.client_messages import PutDone
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import events, records_on_all_nodes, restart, wipe
from tests.scenarios.repair.test_old_backups import (
    await_healthy,
    backup_disks,
    delete_and_reap,
    restore_disks,
)
from tests.scenarios.repair.test_restore_and_second_event import (
    KEYS,
    begin_join,
    make_cluster,
    reap_something,
    stored_keys,
)
from tests.support.simulated_disks import primary_records


def lose_all_replicas(cluster):
    """Back up the replicas of k0, reap a tombstone, and wipe them together. Return the backups."""
    images = backup_disks(cluster, *primary_records(cluster, "k0"))
    for key in KEYS[-3:]:  # The other nodes must learn the watermark.
        delete_and_reap(cluster, key)
    for name in images:
        cluster.kill(name)
        cluster.wipe(name)
    for name in images:
        cluster.start(name)
    await_healthy(cluster)
    assert not any(records_on_all_nodes(cluster, "k0"))
    return images


def restore_in_turn(cluster, images):
    for name, image in images.items():
        restore_disks(cluster, {name: image})
        await_healthy(cluster)


@pytest.mark.ci
@pytest.mark.sample("wipe")
@pytest.mark.parametrize("then", [None, restart, wipe])
def test_disks_that_are_restored_one_at_a_time_keep_their_keys(then):
    cluster = make_cluster(5, partitions=8)
    images = lose_all_replicas(cluster)
    for name in images if then else ():
        then(cluster, name)
        await_healthy(cluster)
    restore_in_turn(cluster, images)
    assert {*stored_keys(cluster)} >= {*KEYS[:-3]}
    assert events(cluster, "forgotten_copies_dropped"), "the other ranges are checked as usual"


def test_loss_moves_with_its_range():
    cluster = make_cluster(2, n=1, partitions=16)
    images, before = backup_disks(cluster, "n2"), {k: primary_records(cluster, k) for k in KEYS}
    cluster.put("n1", "gone", "v", w=1)
    delete_and_reap(cluster, "gone", *(f"gone{number}" for number in range(4)))
    wipe(cluster, "n2")
    await_healthy(cluster)
    begin_join(cluster, "n3")
    assert cluster.run_until(lambda: is_stable(cluster, after=2), 60)
    cluster.config = replace(cluster.config, quorum=cluster.node("n1").parts.quorum.config)
    assert any("n2" in before[key] and "n3" in primary_records(cluster, key) for key in KEYS)
    restore_disks(cluster, images)
    assert stored_keys(cluster) == KEYS


@pytest.mark.ci
def test_backup_from_after_a_loss_resurrects_no_key():
    cluster = make_cluster(5, partitions=8)
    images = lose_all_replicas(cluster)
    restore_in_turn(cluster, images)
    assert isinstance(cluster.put("n1", "k1", "new", w=3), PutDone)
    later = backup_disks(cluster, min(images))
    delete_and_reap(cluster, *KEYS)
    restore_disks(cluster, later)
    assert stored_keys(cluster) == []


def test_one_intact_replica_prevents_a_loss():
    cluster = make_cluster(3, partitions=1)
    images = backup_disks(cluster, "n3")
    delete_and_reap(cluster, *KEYS)
    wipe(cluster, "n1")
    wipe(cluster, "n2")
    await_healthy(cluster)
    restore_disks(cluster, images)
    assert stored_keys(cluster) == []


def test_write_that_only_the_restored_disk_had_is_in_lost_and_found():
    cluster = make_cluster(3, partitions=1)
    images, position = backup_disks(cluster, "n1"), (0, b"k0")
    record = cluster.hosts["n1"].storage.committed(*position)
    for name in ("n1", "n2", "n3"):  # as if W disks had been lost, and the third had missed k0
        cluster.node(name).parts.replica.drop(*position)
    reap_something(cluster)
    restore_disks(cluster, images)
    assert stored_keys(cluster) == KEYS[1:]
    [saved] = cluster.hosts["n1"].storage.lost_found
    assert saved.entry == (*position, record)
