"""Tests of transfers from a node whose disk is full, partly unreadable or has orphaned hints."""

from itertools import count

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.protocol.admin_messages import CHANGES
from kvctl_node.protocol.client_messages import PutDone
from kvctl_node.protocol.repair_messages import HandoffPut
from tests.scenarios.frames import KEYS
from tests.scenarios.membership.test_rebalance import is_stable
from tests.scenarios.repair.helpers import (
    MANUAL_REPAIR_ONLY,
    corrupt_keys,
    hint_count,
    position_of,
    records_on_all_nodes,
    repair,
    restart,
    store,
    version,
    watch,
    wipe,
)
from tests.scenarios.responses import values
from tests.support.simulated_disks import fail_reads, primary_records, recover_reads


def keys_of(cluster, primary, number):
    keys = (f"k{index}" for index in count())
    matching = (key for key in keys if next(iter(primary_records(cluster, key))) == primary)
    return [next(matching) for _ in range(number)]


@pytest.mark.parametrize("loss", ["wiped disk", "replaced record"])
def test_source_that_skipped_a_range_does_not_make_it_authoritative(loss):
    cluster = SimulatedCluster(3, repair=MANUAL_REPAIR_ONLY)
    partition = cluster.ring.partition_of(b"k")
    neighbor = next(key for key in map(str, count()) if position_of(cluster, key)[0] == partition)
    store(cluster, "n1", neighbor, version(b"unreadable"))
    cluster.run_for(1)
    fail_reads(cluster.hosts["n1"].storage)
    cluster.get("n1", neighbor)
    for name in ("n1", "n3"):
        store(cluster, name, "k", version(b"v"))
    cluster.run_for(2)
    if loss == "wiped disk":
        wipe(cluster, "n3")
    else:
        corrupt_keys(cluster, "n3", "k")
        store(cluster, "n3", "k", version(b"other", "n2#1"))
    cluster.run_for(8)
    authority = cluster.node("n3").parts.authority
    assert not authority.answers_for(*position_of(cluster, "k"))
    recover_reads(cluster.hosts["n1"].storage)
    assert cluster.run_until(lambda: authority.all_authoritative)
    cluster.kill("n1")
    assert "v" in values(cluster.get("n3", "k"))


def test_join_waits_for_an_unreadable_source_and_names_it():
    cluster = SimulatedCluster(2, n=1, r=1, w=1, repair=MANUAL_REPAIR_ONLY)
    keys = keys_of(cluster, "n1", 12)
    for key in keys:
        cluster.put("n1", key, "v")
    joiner = cluster.add_host("n3")
    cluster.run_for(2)
    fail_reads(cluster.hosts["n1"].storage)
    plan = cluster.change_members("n2", add=[joiner])
    cluster.run_for(8)
    changes = cluster.command("n1", CHANGES)
    assert changes.phase == "pending"
    assert any(blocker.node == "n1" and "corrupt" in blocker.reason for blocker in changes.blockers)
    recover_reads(cluster.hosts["n1"].storage)
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch))
    assert all(values(cluster.get("n2", key)) == ["v"] for key in keys)


def test_full_node_is_decommissioned_with_its_records_and_hints():
    cluster = SimulatedCluster(4, mode="sloppy", repair=MANUAL_REPAIR_ONLY)
    cluster.kill("n1")
    for key in KEYS:
        cluster.put("n4", key, "hinted", w=3)
    assert cluster.node("n4").parts.handoff.count
    only_here = keys_of(cluster, "n4", 9)[-1]
    store(cluster, "n4", only_here, version(b"x" * 5000))
    cluster.hosts["n4"].storage.full = True
    cluster.start("n1")
    cluster.run_for(1)
    for key in keys_of(cluster, "n2", 8):
        assert isinstance(cluster.put("n2", key, "missed by n4"), PutDone)
    plan = cluster.change_members("n1", remove=["n4"])
    assert cluster.run_until(lambda: is_stable(cluster, after=plan.epoch))
    cluster.kill("n4")
    assert values(cluster.get("n1", only_here, r=3)) == ["x" * 5000]
    assert all(primary_records(cluster, key)["n1"] for key in KEYS)


def test_change_that_waits_for_a_full_receiver_names_it():
    cluster = SimulatedCluster(4)
    for key in keys_of(cluster, "n4", 12):
        cluster.put("n1", key, "v", w=3)
    cluster.hosts["n2"].storage.full = True
    cluster.change_members("n1", remove=["n4"])
    cluster.run_for(3)
    waits = [
        blocker.reason
        for name in cluster.hosts
        for blocker in cluster.command(name, CHANGES).blockers
    ]
    assert [reason.split()[0] for reason in waits if "full" in reason] == ["n2"]


@pytest.mark.parametrize("full", ["n1", "n2"])
def test_repair_with_a_full_node_updates_its_peer_but_is_not_a_success(full):
    cluster = SimulatedCluster(2, repair=MANUAL_REPAIR_ONLY)
    for name in cluster.hosts:
        store(cluster, name, f"on {name}", version(b"v" * (5000 if full == "n2" else 1)))
    cluster.hosts[full].storage.full = True
    row = repair(cluster, "n1", "n2")
    assert (row["state"], row["keys_repaired"]) == ("interrupted", 1)
    assert row["reason"].startswith(full)
    assert all(primary_records(cluster, f"on {full}").values())


def cluster_with_hints(n):
    """Return a cluster and some keys, for which n1 holds hints because n2 is down."""
    cluster = SimulatedCluster(2, n=n, r=1, w=1, mode="sloppy", repair=MANUAL_REPAIR_ONLY)
    keys = keys_of(cluster, "n2", 4)
    cluster.kill("n2")
    for key in keys:
        assert isinstance(cluster.put("n1", key, "old"), PutDone)
    assert hint_count(cluster) == len(keys)
    return cluster, keys


def test_full_fallback_delivers_each_hint_once_without_rewriting_its_record():
    cluster, keys = cluster_with_hints(1)
    storage, sent = cluster.hosts["n1"].storage, watch(cluster, HandoffPut)
    storage.full, before = True, storage.image().records
    cluster.start("n2")
    cluster.run_for(5)
    assert all(primary_records(cluster, key)["n2"] for key in keys)
    assert (len(sent), storage.image().records) == (len(keys), before)
    storage.full = False
    assert cluster.run_until(lambda: not hint_count(cluster))


@pytest.mark.parametrize("n", [1, 2], ids=["on a fallback", "on a primary"])
@pytest.mark.parametrize(
    ("starts_full", "is_written_before_scan"), [(False, False), (True, False), (True, True)]
)
def test_hints_that_an_earlier_release_left_unqueued_are_delivered(
    n, starts_full, is_written_before_scan
):
    cluster, keys = cluster_with_hints(n)
    storage = cluster.hosts["n1"].storage
    storage.hints.committed.clear()
    storage.full = starts_full  # The scans at startup then cannot queue the hints.
    restart(cluster, "n1")
    cluster.run_for(1)
    storage.full = False
    for key in keys if is_written_before_scan else ():
        cluster.put("n1", key, "new")
    wait_s = 0 if is_written_before_scan else 5
    assert cluster.run_until(lambda: hint_count(cluster) == len(keys), wait_s)
    cluster.start("n2")
    cluster.run_for(3)
    for key in keys:
        records = [record for record in records_on_all_nodes(cluster, key) if record]
        assert [record.hints for record in records] == [()] * n
        assert values(cluster.get("n2", key)) == ["new" if is_written_before_scan else "old"]
