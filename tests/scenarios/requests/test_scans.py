"""Tests that scans in a simulated cluster never silently omit a key."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster, expect_reply
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl.extensions.simulated_cluster.memory_storage import MemoryStorageEngine
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientScan, Failed, PutKind, ScanDone
from kvctl_node.protocol.peer_messages import ReplicaScanReply
from tests.scenarios.membership.rebalance_schedules import KEY, RangeMove
from tests.scenarios.repair.helpers import store, version
from tests.scenarios.responses import failure_kind

LIVE = [b"a", b"b", b"c"]


def scan_all(cluster, via, **options):
    found, position = {}, (0, b"")
    while position[0] >= 0:
        page = expect_reply(cluster.scan(via, position, **options), ScanDone)
        for name, content in page.entries:
            assert name not in found
            found[name] = [s.value for s in decode_object(content).siblings]
        assert (page.next_partition, page.next_key) > position or page.next_partition == -1
        position = page.next_partition, page.next_key
    return found


@pytest.mark.slow
@pytest.mark.parametrize("limit", [1, 7, 512])
def test_scan_returns_every_key_once_even_with_node_down(limit):
    cluster = SimulatedCluster(5)
    for number in range(60):
        cluster.put("n1", f"k{number}", f"v{number}")
    cluster.put("n1", "k7", None)
    expected = {b"k%d" % n: [b"v%d" % n] for n in range(60) if n != 7}
    assert scan_all(cluster, "n2", limit=limit) == expected
    cluster.kill("n4")
    cluster.run_for(0.1)
    assert scan_all(cluster, "n3", limit=limit) == expected


@pytest.mark.parametrize("take_away", [SimulatedCluster.kill, SimulatedCluster.pause])
def test_scan_without_r_replicas_of_a_range_is_unavailable(take_away):
    cluster = SimulatedCluster(5)
    take_away(cluster, "n4")
    take_away(cluster, "n5")
    cluster.run_for(0.1)
    reply = cluster.scan("n1")
    assert cluster.time_s < 0.3 + cluster.config.timing.replica_timeout_ms / 1000
    assert failure_kind(reply) == FailureKind.UNAVAILABLE
    assert isinstance(cluster.scan("n1", r=1), ScanDone)


def test_conflict_scan_reads_only_conflicted_keys(cluster, monkeypatch: pytest.MonkeyPatch):
    for number in range(50):
        cluster.put("n1", f"calm{number}", "v", w=3)
    for key in ("torn", "rent", "settled"):
        cluster.put("n1", key, "one", kind=PutKind.BLIND, w=3)
        cluster.put("n1", key, "two", kind=PutKind.BLIND, w=3)
    cluster.put("n1", "settled", "three", w=3)
    cluster.run_for(2)  # Wait for the Merkle trees to be built.

    def fail_scan(*_: object, **__: object) -> None:
        raise AssertionError("a scan for conflicts reads every record")

    monkeypatch.setattr(MemoryStorageEngine, "scan", fail_scan)
    page = cluster.scan("n2", conflicts_only=True)
    assert isinstance(page, ScanDone)
    assert {key for key, _ in page.entries} == {b"torn", b"rent"}
    assert page.next_partition == -1
    first = cluster.scan("n2", conflicts_only=True, limit=1)
    assert isinstance(first, ScanDone)
    assert len(first.entries) == 1 and first.next_partition >= 0
    assert cluster.scan("n2", conflicts_only=True, prefix="re").entries[0][0] == b"rent"


@pytest.mark.parametrize("page_keys", [1, 2, 5])
def test_conflict_scan_omits_no_key_at_a_page_boundary(page_keys, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr("kvctl.client.scans.SCAN_PAGE_KEYS", page_keys)
    cluster = SimulatedCluster(3)
    keys = [f"torn{number:02}" for number in range(12)]
    for key in keys:
        cluster.put("n1", key, "one", kind=PutKind.BLIND, w=3)
        cluster.put("n1", key, "two", kind=PutKind.BLIND, w=3)
    cluster.run_for(2)  # Wait for the Merkle trees to be built.
    client = Driver(cluster, 0).client("reader")
    assert sorted(result.text for result in client.scan(conflicts_only=True)) == keys


def test_local_scan_needs_only_majority_of_local_dc():
    cluster = SimulatedCluster(dc="aaabbb")
    cluster.put("n1", "k", "v")
    for name in ("n3", "n4", "n5", "n6"):
        cluster.kill(name)
    assert scan_all(cluster, "n1", r=ConsistencyLevel.LOCAL) == {b"k": [b"v"]}
    cluster.kill("n2")
    assert isinstance(cluster.scan("n1", r=ConsistencyLevel.LOCAL), Failed)


def test_in_flight_page_is_reread_after_topology_change():
    move = RangeMove()
    cluster = move.cluster
    cluster.put(move.c, KEY, "v")
    move.drop_messages(ReplicaScanReply, to=[move.c])
    cluster.send(move.c, ClientScan(9000, 0, b"", b"", 64, cluster.now.wall_ms + 5000))
    cluster.run_for(0.01)
    move.drop_messages((), to=[])
    move.activate(move.pending)
    assert KEY.encode() in dict(expect_reply(cluster.await_reply(9000), ScanDone).entries)


def cluster_with_dead_keys(count, *, expired):
    """Return a cluster with `count` deleted or expired keys, and three live ones."""
    cluster = SimulatedCluster(3)
    for number in range(count):
        if expired:
            cluster.put("n1", f"dead{number}", "v", expires_ms=cluster.now.wall_ms + 1)
        else:
            cluster.put("n1", f"dead{number}", None)
    for key in LIVE:
        cluster.put("n1", key.decode(), "v", w=3)
    cluster.run_for(0.01)
    return cluster


@pytest.mark.slow
@pytest.mark.parametrize("expired", [False, True])
def test_small_pages_skip_deleted_and_expired_keys(expired):
    cluster = cluster_with_dead_keys(200, expired=expired)
    pages, position = [], (0, b"")
    while position[0] >= 0:
        page = expect_reply(cluster.scan("n2", position, limit=1), ScanDone)
        pages.append([key for key, _ in page.entries])
        position = page.next_partition, page.next_key
    assert sorted(filter(None, pages)) == [[key] for key in LIVE]
    assert len(pages) <= len(LIVE) + 1


@pytest.mark.slow
def test_small_pages_list_every_key_while_a_replica_is_paused():
    cluster = cluster_with_dead_keys(20, expired=False)
    cluster.pause("n3")
    assert sorted(scan_all(cluster, "n2", limit=1)) == LIVE


def test_keys_only_page_keeps_the_expiry(cluster):
    expires_ms = cluster.now.wall_ms + 60_000
    cluster.put("n1", "k", "v", expires_ms=expires_ms)
    page = cluster.scan("n2", keys_only=True)
    [version] = decode_object(page.entries[0][1]).siblings
    assert (version.value, version.expires_ms) == (b"", expires_ms)


def test_keys_only_scan_merges_the_replicas_without_moving_values(cluster):
    large = "x" * 2000
    for key in ("live", "deleted", "conflict"):
        cluster.put("n1", key, large, w=3)
    store(cluster, "n3", "conflict", version(large.encode(), actor="n3#1"))
    store(cluster, "n3", "rare", version(large.encode(), actor="n3#1"))
    cluster.tap = lambda _, receiver, __: receiver != "n2"
    cluster.put("n1", "deleted", None)
    cluster.put("n1", "conflict", None, kind=PutKind.BLIND)
    messages = []
    cluster.tap = lambda _, __, message: messages.append(message) or True
    found = scan_all(cluster, "n2", keys_only=True)
    assert found == {b"live": [b""], b"rare": [b""], b"conflict": [b"", None, b""]}
    pages = [message for message in messages if isinstance(message, ReplicaScanReply)]
    assert pages and large not in repr(pages)


@pytest.mark.parametrize(
    "limit", ["replication.replica.range_scan.PAGE_BYTES_MAX", "coordinator.scan.MERGED_BYTES_MAX"]
)
def test_scan_continues_after_a_page_that_reached_a_size_limit(cluster, monkeypatch, limit):
    monkeypatch.setattr(f"kvctl_node.{limit}", 50)
    keys = [f"k{number}" for number in range(10)]
    for key in keys:
        cluster.put("n1", key, "v", w=3)
    assert len(cluster.scan("n1", keys_only=True).entries) <= 2
    assert sorted(scan_all(cluster, "n1", keys_only=True)) == [key.encode() for key in keys]
