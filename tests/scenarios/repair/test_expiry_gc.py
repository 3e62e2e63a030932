"""Tests that tombstone GC reaps expired keys, but never early and never with a resurrection."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import RepairConfig, TimingConfig
from kvctl_node.protocol.client_messages import PutKind
from kvctl_node.protocol.repair_messages import ReapQuestion
from kvctl_node.replication import tombstone_gc
from tests.scenarios.repair.helpers import events, records_on_all_nodes
from tests.scenarios.responses import values

GRACE_S = 12
DAY_MS = 86_400_000


def make_cluster(reap_interval_ms=1_000, **options):
    return SimulatedCluster(
        3,
        timing=TimingConfig(hint_ttl_ms=2_000, retry_window_ms=5_000),
        repair=RepairConfig(reap_grace_ms=GRACE_S * 1000, reap_interval_ms=reap_interval_ms),
        **options,
    )


@pytest.fixture
def cluster():
    return make_cluster()


def is_reaped(cluster, key="k"):
    return not any(records_on_all_nodes(cluster, key))


@pytest.mark.parametrize("ttl_s", [15, -3600])
def test_the_grace_period_runs_from_the_later_of_the_write_and_the_expiry(cluster, ttl_s):
    cluster.put("n1", "k", "v", expires_ms=cluster.wall_ms + ttl_s * 1000, w=3)
    cluster.put("n2", "k", None, kind=PutKind.BLIND, w=3)
    cluster.put("n1", "kept", "v", expires_ms=1, w=3)
    cluster.put("n2", "kept", "permanent", kind=PutKind.BLIND, w=3)
    cluster.run_for(max(0, ttl_s) + GRACE_S - 0.5)
    assert all(records_on_all_nodes(cluster, "k"))
    assert cluster.run_until(lambda: is_reaped(cluster), 30)
    assert values(cluster.get("n3", "kept")) == ["permanent"]


@pytest.mark.parametrize("ttl_ms", [2_000, -DAY_MS])
def test_a_stale_disk_does_not_resurrect_what_an_expired_value_replaced(cluster, ttl_ms):
    """A stale disk must not resurrect a value that an expired value replaced.

    The old value's own expiry is far in the future, so the staleness check must use its write time.
    """
    cluster.put("n1", "k", "old", expires_ms=cluster.wall_ms + DAY_MS, w=3)
    backup = cluster.snapshot_disk("n3")
    cluster.put("n1", "k", "brief", expires_ms=cluster.wall_ms + ttl_ms, w=3)
    assert cluster.run_until(lambda: is_reaped(cluster), 60)
    cluster.kill("n3")
    cluster.restore("n3", backup)
    cluster.start("n3")
    assert cluster.run_until(lambda: events(cluster, "screening_finished"))
    assert is_reaped(cluster)


@pytest.mark.parametrize("position", [0, 2], ids=["initiator", "other primary"])
def test_one_primary_whose_own_clock_disagrees_prevents_the_reap(cluster, position):
    cluster.put("n1", "k", "v", expires_ms=cluster.wall_ms + 60_000, w=3)
    correct = cluster.ring.owners_of(cluster.ring.partition_of(b"k"))[position]
    for name in cluster.hosts.keys() - {correct}:
        cluster.hosts[name].wall_ahead_ms = DAY_MS
    cluster.run_for(25)
    clock = cluster.node(correct).parts.membership.clock
    assert clock.correction_ms > DAY_MS / 2, "the cluster clock follows the majority"
    assert not events(cluster, "tombstone_reaped")
    for host in cluster.hosts.values():
        host.wall_ahead_ms = 0
    cluster.run_for(15)
    assert values(cluster.get(correct, "k")) == ["v"]


def test_one_clock_that_is_ahead_neither_hides_nor_reaps_a_value(cluster):
    cluster.put("n1", "k", "v", expires_ms=cluster.wall_ms + 60_000, w=3)
    initiator = cluster.ring.owners_of(cluster.ring.partition_of(b"k"))[0]
    cluster.hosts[initiator].wall_ahead_ms = DAY_MS
    cluster.run_for(20)
    assert values(cluster.get(initiator, "k", r=3)) == ["v"]


def put_expired(cluster, count):
    puts = [cluster.put_request(f"k{number}", "v", expires_ms=1, w=3) for number in range(count)]
    for start in range(0, count, 1000):
        cluster.send("n1", *puts[start : start + 1000])
        cluster.run_for(0.01)


def reaped_count(cluster):
    """Return the number of records that were reaped, counting each replica."""
    return sum(event["count"] for event in events(cluster, "tombstone_reaped"))


@pytest.mark.ci
@pytest.mark.slow
def test_a_backlog_is_reaped_in_one_pause_instead_of_one_per_batch(monkeypatch):
    monkeypatch.setattr(tombstone_gc, "SLICE_KEYS", 32)  # Most slices are within one range.
    cluster = make_cluster(partitions=16)
    put_expired(cluster, 3000)
    cluster.run_for(GRACE_S + 9)
    assert reaped_count(cluster) == 3 * 3000


def test_a_grace_period_shorter_than_the_interval_sets_the_pace():
    cluster = make_cluster(reap_interval_ms=DAY_MS)
    put_expired(cluster, 1)
    assert cluster.run_until(lambda: is_reaped(cluster, "k0"), 3 * GRACE_S)


@pytest.mark.slow
@pytest.mark.parametrize("waiting_max", [2, 128])
def test_overlapping_batches_each_wait_for_messages_in_flight(cluster, monkeypatch, waiting_max):
    monkeypatch.setattr(tombstone_gc, "SLICE_KEYS", 8)
    monkeypatch.setattr(tombstone_gc, "BATCH_KEYS", 4)
    monkeypatch.setattr(tombstone_gc, "WAITING_BATCHES_MAX", waiting_max)
    first_query_s, pauses_s, waiting = {}, [], [0]

    def time_queries(sender, receiver, message):
        if isinstance(message, ReapQuestion) and (sender, receiver) == ("n1", "n2"):
            if message.keys in first_query_s:
                pauses_s.append(cluster.time_s - first_query_s.pop(message.keys))
            else:
                first_query_s[message.keys] = cluster.time_s
            waiting.append(len(first_query_s))
        return True

    cluster.tap = time_queries
    put_expired(cluster, 90)
    assert cluster.run_until(lambda: reaped_count(cluster) == 3 * 90, 120)
    timing = cluster.config.timing
    assert min(pauses_s) >= 2 * (timing.replica_timeout_ms + timing.clock_skew_ms) / 1000
    assert 1 < max(waiting) <= waiting_max
