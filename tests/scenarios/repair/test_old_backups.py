"""Tests that restoring a backup older than the tombstone grace period resurrects no keys."""

import dataclasses

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.memory_storage import DiskImage
from kvctl_node.causality.dvvset import decode_object, encode_object, put_version
from kvctl_node.config import LimitsConfig
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Position
from kvctl_node.protocol.client_messages import Failed, PutDone, PutKind
from kvctl_node.protocol.repair_messages import MerkleQuery, WitnessReply
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import (
    events,
    position_of,
    records_on_all_nodes,
    restart,
    restore_earlier_generation,
    store,
    watch,
    wipe,
)
from tests.scenarios.repair.test_tombstone_gc import GRACE_S, make_gc_cluster
from tests.scenarios.requests.test_clock_pruning import grow_and_prune
from tests.scenarios.responses import context_token, failure_kind, values
from tests.support.simulated_disks import primary_records


def backup_disks(cluster: SimulatedCluster, *names: str) -> dict[str, DiskImage]:
    return {name: cluster.hosts[name].storage.image() for name in names}


def delete_and_reap(cluster: SimulatedCluster, *keys: str) -> None:
    for key in keys:
        assert isinstance(cluster.put("n1", key, None, w=cluster.config.quorum.n), PutDone)
    assert cluster.run_until(
        lambda: not any(any(records_on_all_nodes(cluster, key)) for key in keys), 120
    )


def restore_disks(cluster: SimulatedCluster, images: dict[str, DiskImage]) -> None:
    for name in images:
        if cluster.hosts[name].node is not None:
            cluster.kill(name)
    for name, image in images.items():
        cluster.restore(name, image)
    for name in images:
        cluster.start(name)


def await_healthy(cluster: SimulatedCluster) -> None:
    """Wait until all nodes are connected and authoritative, then run for five more seconds."""

    def is_healthy(name: str) -> bool:
        parts = cluster.node(name).parts
        is_reached = len(parts.membership.liveness.reachable) == len(cluster.hosts) - 1
        return is_reached and not parts.authority.rebuilding

    assert cluster.run_until(lambda: all(map(is_healthy, cluster.hosts)), 60)
    cluster.run_for(5)


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    ("old_disks", "since", "expected"),
    [
        (["n2"], None, []),
        (["n1", "n2"], None, []),  # One up-to-date disk is enough to detect it.
        (["n2"], "new", ["new"]),
        (["n1", "n2", "n3"], None, ["old"]),
    ],
)
def test_value_reaped_since_backup_is_not_resurrected(
    old_disks: list[str], since: str | None, expected: list[str]
) -> None:
    """A reaped value reappears only if every disk is restored from the backup."""
    cluster = make_gc_cluster(3)
    cluster.put("n1", "gone", "v", w=3)
    delete_and_reap(cluster, "gone")
    cluster.put("n2", "k", "old", w=3)
    cluster.put("n1", "kept", "v", w=3)
    images = backup_disks(cluster, *old_disks)
    delete_and_reap(cluster, "k")
    if since is not None:
        cluster.put("n2", "k", since, w=3)
    restore_disks(cluster, images)
    await_healthy(cluster)
    for name in cluster.hosts:
        assert values(cluster.get(name, "k", r=3)) == expected
    assert values(cluster.get("n2", "kept", r=3)) == ["v"]


@pytest.mark.parametrize("second", [PutKind.OVERWRITE, PutKind.BLIND])
@pytest.mark.parametrize("kept", [0, 1])
def test_key_recreated_with_an_old_context_does_not_resurrect_reaped_values(second, kept):
    """The old context brings part of the reaped history back into the key's vector clock."""
    cluster = make_gc_cluster(3)
    puts = [cluster.put("n1", "k", "v0", w=3), cluster.put("n1", "k", "v1", kind=second, w=3)]
    images = backup_disks(cluster, "n3")
    delete_and_reap(cluster, "k")
    old_context = context_token(cluster, "k", puts[kept])
    cluster.put("n1", "k", "new", kind=PutKind.CONTEXT, context=old_context, w=3)
    restore_disks(cluster, images)
    await_healthy(cluster)
    for name in cluster.hosts:
        assert values(cluster.get(name, "k", r=3)) == ["new"]


def test_old_write_that_the_witness_missed_is_kept():
    cluster = make_gc_cluster(3)
    cluster.put("n1", "k", "v0", w=3)
    cluster.tap = lambda _, __, message: not isinstance(message, MerkleQuery)
    old = decode_object(primary_records(cluster, "k")["n3"])
    newer, _ = put_version(old, b"v1", actor="n3#1", seen=old.context, stamp_ms=cluster.wall_ms)
    store(cluster, "n3", "k", encode_object(newer))
    cluster.run_for(5)
    delete_and_reap(cluster, "other")
    restore_disks(cluster, backup_disks(cluster, "n3"))
    cluster.tap = lambda *_: True
    await_healthy(cluster)
    assert values(cluster.get("n1", "k", r=3)) == ["v1"]


@pytest.mark.slow
def test_corrupt_record_hides_no_other_record_from_disk_check():
    cluster = make_gc_cluster(3, partitions=4)
    keys = sorted(map("k{}".format, range(12)), key=lambda key: position_of(cluster, key))
    for key in keys:
        cluster.put("n1", key, "old", w=3)
    (image,) = backup_disks(cluster, "n2").values()
    delete_and_reap(cluster, *keys)
    corrupted = frozenset({Position(*position_of(cluster, keys[1]))})
    restore_disks(cluster, {"n2": dataclasses.replace(image, corrupt=corrupted)})
    await_healthy(cluster)
    dropped = [event["count"] for event in events(cluster, "forgotten_copies_dropped")]
    assert sum(dropped) == len(keys) - 1
    assert [key for key in keys if any(records_on_all_nodes(cluster, key))] == []


def test_deleted_value_is_not_resurrected_after_clock_pruning():
    """A deleted value must stay deleted after vector clock pruning.

    Only the key's vector clock covered the old value, and that entry has been pruned.
    """
    cluster = make_gc_cluster(3, limits=LimitsConfig(clock_entries=10))
    cluster.put("n1", "k", "old", w=3)
    cluster.put("n1", "kept", "v", w=3)
    images = backup_disks(cluster, "n2")
    grow_and_prune(cluster)
    assert events(cluster, "clock_truncated")
    cluster.put("n1", "k", None, w=3)
    restore_disks(cluster, images)
    await_healthy(cluster)
    for name in cluster.hosts:
        assert values(cluster.get(name, "k", r=3)) == []
    assert values(cluster.get("n2", "kept", r=3)) == ["v"]


def cluster_with_rolled_back_disk() -> SimulatedCluster:
    """Return a cluster in which n2 has just learned from its peers that its disk is stale.

    The entire file system was rolled back, including the commit marker, so n2 cannot detect this.
    """
    cluster = make_gc_cluster(3)
    cluster.put("n1", "k", "old", w=3)
    restore_earlier_generation(cluster, "n2")
    cluster.hosts["n2"].disk_was_restored = False
    cluster.start("n2")
    assert cluster.run_until(lambda: cluster.node("n2").parts.authority.needs_disk_check, 5)
    return cluster


def test_node_killed_during_stale_disk_check_still_rebuilds():
    """A node that is killed during the stale-disk check must still rebuild.

    Peers report the stale disk only once, because the node then has a new generation.
    """
    cluster = cluster_with_rolled_back_disk()
    restart(cluster, "n2")
    assert cluster.node("n2").parts.authority.rebuilding


@pytest.mark.parametrize("is_killed", [False, True])
def test_rolled_back_disk_votes_under_new_uuid(is_killed: bool) -> None:
    """A rolled-back disk needs a new UUID, because it has lost its Paxos promises."""
    cluster = cluster_with_rolled_back_disk()
    log = cluster.node("n1").parts.consensus.topology_log
    former = log.newest.by_name["n2"].uuid
    assert cluster.node("n2").parts.consensus.topology_log.may_be_stale
    if is_killed:
        restart(cluster, "n2")
    assert cluster.run_until(lambda: former in log.newest.removed, 60)
    await_healthy(cluster)
    assert cluster.node("n2").parts.consensus.is_member
    assert values(cluster.get("n2", "k", r=3)) == ["old"]


def test_backup_from_before_join_is_not_authoritative():
    """A node restored from a backup that predates a join must not be authoritative.

    No data is missing under the backup's own topology. Only the current topology reveals the loss.
    """
    cluster = make_gc_cluster(3)
    keys = [f"k{number}" for number in range(20)]
    for key in keys:
        cluster.put("n1", key, "v", w=3)
    joiner = cluster.add_host("n4")
    assert cluster.run_until(lambda: cluster.node("n4").knows_ring, 20)
    images = backup_disks(cluster, "n4")
    cluster.change_members("n1", add=[joiner])
    assert cluster.run_until(lambda: cluster.node("n4").ring_epoch == 4, 60)
    owned = [key for key in keys if "n4" in primary_records(cluster, key)]
    restore_disks(cluster, images)
    assert cluster.run_until(lambda: cluster.node("n4").ring_epoch == 4, 60)
    replica = cluster.node("n4").parts.replica
    assert owned
    assert not any(
        replica.read_for_quorum(*position_of(cluster, key)) == (None, True) for key in owned
    )
    await_healthy(cluster)
    assert all(primary_records(cluster, key)["n4"] for key in owned)


def test_only_copy_of_write_survives_outage_longer_than_grace_period():
    cluster = make_gc_cluster(3)
    cluster.put("n1", "gone", "v", w=3)
    delete_and_reap(cluster, "gone")
    cluster.isolate({"n2"})
    assert isinstance(cluster.put("n2", "k", "only here", w=1, kind=PutKind.BLIND), PutDone)
    images = backup_disks(cluster, "n2")
    cluster.kill("n2")
    cluster.heal()
    cluster.run_for(3 * GRACE_S)
    restore_disks(cluster, images)  # As if the directory had been copied to another disk.
    await_healthy(cluster)
    assert values(cluster.get("n1", "k", r=3)) == ["only here"]


@pytest.mark.slow
def test_hint_in_backup_does_not_resurrect_reaped_value():
    cluster = make_gc_cluster(5, mode="sloppy")
    coordinator, _, down = primary_records(cluster, "k")
    cluster.kill(down)
    cluster.run_for(6)
    cluster.put(coordinator, "k", "old")
    holder = next(
        name for name, host in cluster.hosts.items() if b"k" in host.storage.hints.by_key()
    )
    images, hints = backup_disks(cluster, holder), cluster.hosts[holder].storage.hints
    cluster.start(down)
    assert cluster.run_until(lambda: b"k" not in hints.by_key(), 60)
    delete_and_reap(cluster, "k")
    restore_disks(cluster, images)
    await_healthy(cluster)
    assert records_on_all_nodes(cluster, "k") == [None] * 5
    assert b"k" not in hints.by_key()


def test_rebuilt_disk_can_report_keys_reaped_by_its_predecessor():
    cluster = make_gc_cluster(3)
    cluster.put("n1", "k", "old", w=3)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    wipe(cluster, "n3")
    await_healthy(cluster)
    cluster.kill("n1")
    restore_disks(cluster, images)
    assert cluster.run_until(lambda: records_on_all_nodes(cluster, "k") == [None] * 3, 60)


def test_stale_disk_serves_nothing_until_checked():
    cluster = make_gc_cluster(3)
    cluster.put("n1", "k", "old", w=3)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    cluster.isolate({"n2"})
    restore_disks(cluster, images)
    cluster.run_for(10)
    for reply in (cluster.get("n2", "k", r=1), cluster.put("n2", "k", "new", w=1)):
        assert failure_kind(reply) == FailureKind.UNAVAILABLE
        assert "stale disk" in reply.message
    cluster.heal()
    await_healthy(cluster)
    assert records_on_all_nodes(cluster, "k") == [None] * 3
    assert [event["count"] for event in events(cluster, "forgotten_copies_dropped")] == [1]


def test_lost_disk_check_response_is_requested_again():
    cluster = make_gc_cluster(3)
    keys = [f"k{number}" for number in range(20)]
    for key in keys:
        cluster.put("n1", key, "old", w=3)
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, *keys)
    lost = []

    def drop_first_of_each_kind(sender: str, receiver: str, message: object) -> bool:
        if isinstance(message, WitnessReply):
            kind = bool(message.obsolete)
            lost.append(kind)
            return lost.count(kind) > 1
        return True

    cluster.tap = drop_first_of_each_kind
    restore_disks(cluster, images)
    await_healthy(cluster)
    assert {*lost} == {False, True}, "responses both with and without reaped keys were dropped"
    assert not any(any(records_on_all_nodes(cluster, key)) for key in keys)


@pytest.mark.ci
@pytest.mark.slow
@pytest.mark.parametrize("founders", [1, 2])
def test_stale_disks_of_all_founders_do_not_form_separate_cluster(founders: int) -> None:
    """Founding nodes with stale disks must not form a separate cluster.

    If they consulted only each other, they would find no later topology and would ignore all other
    nodes.
    """
    cluster = make_gc_cluster(founders, r=founders, w=founders)
    cluster.put("n1", "k", "old")
    images = backup_disks(cluster, *cluster.hosts)
    joiners = [cluster.add_host(name) for name in ("n3", "n4", "n5")]
    cluster.run_for(3)
    plan = cluster.change_members("n1", add=joiners)
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)
    cluster.put("n1", "k", "new", w=3)
    cluster.isolate(images)
    restore_disks(cluster, images)
    cluster.run_for(5)
    assert isinstance(cluster.get("n1", "k"), Failed)
    cluster.heal()
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch), 60)
    await_healthy(cluster)
    assert values(cluster.get("n1", "k")) == ["new"]


def test_disk_check_keeps_a_record_that_is_overwritten_while_its_witness_responds():
    cluster = make_gc_cluster(2)
    cluster.put("n1", "k", "old")
    old = decode_object(primary_records(cluster, "k")["n2"])
    images = backup_disks(cluster, "n2")
    delete_and_reap(cluster, "k")
    answers = watch(cluster, WitnessReply)
    restore_disks(cluster, images)
    assert cluster.run_until(lambda: any(answer.obsolete == (True,) for *_, answer in answers))
    new, _ = put_version(old, b"new", actor="n9#1", seen=old.context, stamp_ms=cluster.wall_ms)
    store(cluster, "n2", "k", encode_object(new))
    await_healthy(cluster)
    assert values(cluster.get("n1", "k")) == ["new"]
