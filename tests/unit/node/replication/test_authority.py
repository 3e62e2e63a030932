"""Tests for the conditions that make a replica non-authoritative.

The tests cover what each condition applies to, when it ends, and whether it survives a restart.
"""

import pytest

from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.replication.replica.authority import (
    DataLoss,
    MemberStatus,
    Refusal,
    ReplicaAuthority,
)
from kvctl_node.replication.replica.unverified_keys import UNVERIFIED_KEYS_MAX
from kvctl_node.topology.active_ring import ActiveRing
from tests.unit.node.topology.cluster_maps import founding_map

RING = ActiveRing("n1", founding_map(4, partitions=8).ring)


def start(
    storage: MemoryStorageEngine | None = None, *, knows_ring: bool = True
) -> ReplicaAuthority:
    return ReplicaAuthority(RING, storage or MemoryStorageEngine(), knows_ring=knows_ring)


def test_a_healthy_replica_answers_for_everything() -> None:
    authority = start()
    assert authority.refusal is None
    assert authority.answers_for_all and authority.answers_for(0, b"k")
    assert authority.may_reap(b"k")


def test_node_wide_reasons_apply_in_order_of_precedence() -> None:
    authority = start(knows_ring=False)
    authority.begin_disk_check()
    refusals = [authority.refusal]
    for membership in (MemberStatus.NOT_JOINED, MemberStatus.REMOVED, MemberStatus.MEMBER):
        authority.on_topology(membership)
        refusals.append(authority.refusal)
    assert refusals == [
        Refusal.UNKNOWN_RING,
        Refusal.NOT_JOINED,
        Refusal.REMOVED,
        Refusal.STALE_DISK,
    ]
    authority.finish_disk_check()
    assert authority.refusal is None


def test_a_rebuild_affects_reads_of_its_partitions_and_all_tombstone_gc() -> None:
    authority = start()
    authority.begin_rebuild(RebuildReason.TABLE_DISCARDED, [1])
    authority.update_rebuilding([1])
    assert not authority.answers_for(1, b"k") and authority.answers_for(2, b"k")
    assert not (authority.all_authoritative or authority.answers_for_all)
    assert not authority.may_reap(b"k")
    authority.update_rebuilding([])
    assert authority.answers_for_all


def test_a_second_loss_adds_to_the_unfinished_rebuild() -> None:
    authority = start()
    authority.begin_rebuild(RebuildReason.TABLE_DISCARDED, [1, 2])
    authority.update_rebuilding([2])
    authority.begin_rebuild(RebuildReason.WIPED, [3])
    assert authority.data_loss == DataLoss(RebuildReason.WIPED, frozenset({2, 3}))
    authority.begin_rebuild(RebuildReason.TABLE_DISCARDED, None)
    authority.begin_rebuild(RebuildReason.WIPED, [4])
    assert authority.data_loss == DataLoss(RebuildReason.WIPED, None)


@pytest.mark.parametrize(
    ("reason", "is_complete", "is_current"),
    [
        (RebuildReason.LOST_COMMITS, True, True),
        (RebuildReason.OLD_COPY, True, False),
        (RebuildReason.TABLE_DISCARDED, False, False),
    ],
)
def test_only_a_real_loss_makes_a_partition_incomplete(reason, is_complete, is_current) -> None:
    storage, (lost, *others) = MemoryStorageEngine(), RING.map.partitions_of("n1")
    authority = start(storage)
    authority.update_complete()
    authority.begin_rebuild(reason, [lost])
    authority.update_rebuilding([lost])
    authority.update_complete()
    assert start(storage).complete == {*others, *[lost] * is_complete}
    assert authority.current_partitions() == {*others, *[lost] * is_current}
    authority.update_rebuilding([])
    authority.update_complete()
    assert authority.current_partitions() == {lost, *others}


def test_a_full_rebuild_does_not_vouch_for_the_unverified_keys_that_it_covers() -> None:
    authority, key = (
        start(),
        next(k for k in (b"a", b"b", b"c") if RING.owns(RING.map.partition_of(k))),
    )
    authority.update_complete()
    authority.mark_unverified(key)
    assert authority.complete - authority.current_partitions() == {RING.map.partition_of(key)}
    authority.begin_rebuild(RebuildReason.DECLARED_LOST, None)
    assert {*RING.map.partitions_of("n1")} - authority.complete == {RING.map.partition_of(key)}


def test_no_partition_is_current_until_the_ring_is_known() -> None:
    storage = MemoryStorageEngine()
    start(storage).update_complete()
    authority = start(storage, knows_ring=False)
    assert authority.complete and not authority.current_partitions()


def test_bootstrapping_affects_only_the_pending_partitions() -> None:
    authority = start()
    authority.begin_bootstrap([1, 2])
    authority.finish_bootstrap({2})
    assert not authority.answers_for(1, b"k") and authority.answers_for(2, b"k")
    assert authority.all_authoritative and not authority.answers_for_all
    authority.finish_bootstrap({1})
    assert authority.answers_for_all


def test_an_unverified_key_does_not_affect_other_keys() -> None:
    authority, partition = start(), RING.map.partition_of(b"k")
    authority.mark_unverified(b"k")
    assert authority.has_new_corruption
    authority.acknowledge_corruption()
    assert not (authority.has_new_corruption or authority.answers_for_all)
    assert not authority.answers_for(partition, b"k") and authority.answers_for(partition, b"other")
    assert not authority.may_reap(b"k") and authority.may_reap(b"other")
    assert authority.unverified_partitions() == {partition}
    authority.clear_unverified([b"k"])
    assert authority.answers_for_all


def test_too_many_unverified_keys_suspend_all_owned_partitions() -> None:
    authority = start()
    for number in range(UNVERIFIED_KEYS_MAX):
        authority.mark_unverified(b"%d" % number)
    assert not authority.rebuilding
    authority.mark_unverified(b"one more")
    assert authority.has_too_many_unverified
    assert authority.rebuilding == set(RING.map.partitions_of("n1"))
    authority.begin_rebuild(RebuildReason.TOO_MANY_CORRUPT, None)
    assert not (authority.has_too_many_unverified or authority.unverified_keys)


def test_durable_reasons_survive_a_restart_until_they_end() -> None:
    storage = MemoryStorageEngine()
    first = start(storage)
    first.begin_disk_check()
    first.begin_rebuild(RebuildReason.TABLE_DISCARDED, [1])
    first.mark_unverified(b"k")

    second = start(storage)
    assert second.refusal is Refusal.STALE_DISK
    assert second.data_loss == DataLoss(RebuildReason.TABLE_DISCARDED, frozenset({1}))
    assert second.unverified_keys == {b"k"} and second.has_new_corruption
    second.finish_disk_check()
    second.finish_rebuild()
    second.clear_unverified([b"k"])

    third = start(storage)
    assert (third.refusal, third.data_loss, third.answers_for_all) == (None, None, True)
