"""Tests for recovering from corruption when no other replica has the data."""

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.errors import CORRUPTION_HINT, UnavailableError
from kvctl_node.protocol.admin_messages import SALVAGE
from tests.scenarios.repair.helpers import corrupt_keys, position_of
from tests.scenarios.responses import values
from tests.support.simulated_disks import primary_records

KEYS = [f"k{number}" for number in range(40)]


@pytest.fixture
def single():
    """Two nodes with N=1, and the keys of n2, of which the first is corrupt."""
    cluster = SimulatedCluster(2, n=1, r=1, w=1)
    for key in KEYS:
        cluster.put("n1", key, "v")
    own = [key for key in KEYS if list(primary_records(cluster, key)) == ["n2"]]
    corrupt_keys(cluster, "n2", own[0])
    cluster.run_for(2)
    return cluster, own


def listed(page):
    return {key.decode() for key, _ in page.entries}


def salvage(cluster, name):
    assert cluster.run_until(lambda: cluster.command(name, SALVAGE).done, 5)


@pytest.mark.parametrize("via", ["n1", "n2"])
def test_only_a_partial_scan_skips_the_corrupt_record(single, via):
    cluster, [lost, *_] = single
    for options in ({}, {"complete": True}, {"complete": True, "partial": True}):
        assert cluster.scan(via, **options).hint == CORRUPTION_HINT
    page = cluster.scan(via, partial=True)
    assert listed(page) == set(KEYS) - {lost}
    assert page.without_quorum == (position_of(cluster, lost)[0],)


def test_salvage_loses_only_the_corrupt_record_and_reuses_no_dot(single):
    cluster, [lost, *_] = single
    epoch = cluster.node("n2").parts.replica.identity.actor_epoch
    salvage(cluster, "n2")
    assert cluster.node("n2").parts.replica.identity.actor_epoch > epoch
    assert listed(cluster.scan("n1", complete=True)) == set(KEYS) - {lost}
    assert values(cluster.get("n1", lost)) == []


def test_consent_does_not_cover_later_corruption(single):
    cluster, own = single
    salvage(cluster, "n2")
    corrupt_keys(cluster, "n2", own[1])
    cluster.run_for(5)
    assert cluster.hosts["n2"].storage.stats().corrupt_sstables


def test_salvage_is_rejected_while_another_replica_may_have_the_record():
    cluster = SimulatedCluster(2, n=2, r=1, w=1)
    cluster.put("n1", "k", "v", w=2)
    cluster.kill("n1")
    cluster.run_for(6)
    corrupt_keys(cluster, "n2", "k")
    with pytest.raises(UnavailableError, match="n1"):
        cluster.command("n2", SALVAGE)
    cluster.run_for(1)
    assert cluster.hosts["n2"].storage.stats().corrupt_sstables


def test_revisions_keep_growing_after_a_salvage():
    config = SimulatedCluster(1, n=1, r=1, w=1).config
    cluster = SimulatedCluster(config=replace(config, linearizable=("lock",)))
    last = max(cluster.put("n1", "lock", "owner").revision for _ in range(5))
    corrupt_keys(cluster, "n1", "lock")
    salvage(cluster, "n1")
    cluster.run_for(1)
    assert cluster.put("n1", "lock", "next").revision > last


@pytest.mark.parametrize(
    ("w", "corrupt", "is_recovered"),
    [(2, ["n1"], True), (1, ["n1"], False), (2, ["n1", "n2", "n3"], False)],
)
def test_a_loss_is_recovered_only_if_intact_replicas_had_every_write(w, corrupt, is_recovered):
    cluster = SimulatedCluster(3, n=3, r=2, w=w)
    cluster.put("n1", "k", "v", w=3)
    verdicts = []
    for name in corrupt:
        corrupt_keys(cluster, name, "k")
        cluster.hosts[name].storage.settle_loss = lambda **verdict: verdicts.append(verdict)
    assert cluster.run_until(lambda: bool(verdicts), 30)
    assert verdicts[0]["is_recovered"] is is_recovered


@pytest.mark.parametrize(
    ("dc", "level", "lost", "is_recovered"),
    [
        ("aaabbb", "local", "n1 n2", False),
        ("aaabbb", "local", "n1 n4", True),
        ("aaabbb", "each", "n1 n2", True),
        ("aaab", "local", "n4", False),
        ("aaab", "local", "n1", True),  # The rebuild may end before it has consulted everyone.
        ("aaabbbccc", "local", "n1", True),
    ],
)
def test_a_loss_is_not_recovered_if_it_took_a_local_write_quorum(dc, level, lost, is_recovered):
    config = SimulatedCluster(dc=dc, partitions=16).config
    cluster = SimulatedCluster(config=replace(config, level=level))
    cluster.put("n1", "k", "v", w=len(dc))
    verdicts = []
    for name in lost.split():
        corrupt_keys(cluster, name, "k")
        cluster.hosts[name].storage.settle_loss = lambda **verdict: verdicts.append(verdict)
    assert cluster.run_until(lambda: bool(verdicts), 30)
    assert verdicts[0]["is_recovered"] is is_recovered
