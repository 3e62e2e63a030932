"""Tests for the operations that a coordinator reports while a client is watching."""

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.coordinator.recent_operations import BURST_MAX, ROWS_MAX
from kvctl_node.coordinator.tracer import LEASE_S
from kvctl_node.protocol.client_messages import ClientAdmin, Failed, GetDone, PutDone, PutKind
from tests.scenarios.repair.helpers import admin, restart


def poll_operations(cluster, via, **arguments):
    return admin(cluster, via, "operations", **arguments)


def watch_all(cluster):
    for name in cluster.running():
        poll_operations(cluster, name)


def operations_by_key(cluster, *keys):
    """Return (node, row) by key for the operations that running nodes report on these keys."""
    rows = [
        (name, row)
        for name in cluster.running()
        for row in poll_operations(cluster, name)["operations"]
    ]
    return {row["key"]: (name, row) for name, row in rows if row["key"] in keys}


def test_coordinator_reports_queried_and_responding_replicas():
    cluster = SimulatedCluster(5, w=2)
    watch_all(cluster)
    for key in ("a", "b", "c", "d"):
        assert isinstance(cluster.put("n1", key, "v"), PutDone)
    reported = operations_by_key(cluster, "a", "b", "c", "d")
    assert sorted(reported) == ["a", "b", "c", "d"]
    for key, (name, row) in reported.items():
        replicas = cluster.node(name).parts.ring.map.owners_of(row["partition"])
        assert name in replicas, "a node that only forwards reports nothing"
        assert sorted(row["asked"]) == sorted(replicas)
        assert row["answered"][0] == name and len(row["answered"]) == 2
        assert (row["op"], row["outcome"], row["hinted"]) == ("put", "ok", {}), key
        assert 0 < row["took_ms"] < 20


def test_each_outcome_is_labeled(cluster):
    watch_all(cluster)
    cluster.put("n1", "there", "v")
    cluster.get("n1", "there")
    cluster.get("n1", "never")
    cluster.put("n1", "there", None)
    cluster.get("n1", "there")
    for value in ("red", "blue"):
        cluster.put("n1", "color", value, kind=PutKind.BLIND)
    cluster.get("n1", "color")
    rows = poll_operations(cluster, "n1")["operations"]
    assert [(row["op"], row["key"], row["outcome"]) for row in rows] == [
        ("put", "there", "ok"),
        ("get", "there", "ok"),
        ("get", "never", "not found"),
        ("del", "there", "ok"),
        ("get", "there", "not found"),
        ("put", "color", "ok"),
        ("put", "color", "ok"),
        ("get", "color", "conflict"),
    ]


def test_listing_get_is_not_reported_and_returns_write_times(cluster):
    written_ms = []
    for value in ("red", "blue"):
        written_ms.append(cluster.now.wall_ms)
        cluster.put("n1", "color", value, kind=PutKind.BLIND)
        cluster.run_for(60.0)
    watch_all(cluster)
    reply = cluster.get("n1", "color", lists=True)
    assert isinstance(reply, GetDone)
    assert [at_ms for _, _, at_ms in reply.explanation["written_ms"]] == written_ms
    result = poll_operations(cluster, "n1")
    assert (result["operations"], result["answered"]) == ([], 0)


def test_fallback_is_reported_with_its_primary():
    cluster = SimulatedCluster(4, mode="sloppy")
    cluster.kill("n2")
    assert cluster.run_until(lambda: not cluster.can_reach("n1", "n2"))
    watch_all(cluster)
    keys = [f"k{number}" for number in range(20)]
    for key in keys:
        cluster.put("n1", key, "v")
    rows = [row for _, row in operations_by_key(cluster, *keys).values()]
    hinted = [row for row in rows if row["hinted"]]
    assert hinted and all(list(row["hinted"].values()) == ["n2"] for row in hinted)
    for row in hinted:
        assert set(row["hinted"]) <= set(row["asked"]) and row["outcome"] == "degraded"


def test_failure_is_reported_with_kind_and_missing_replicas():
    cluster = SimulatedCluster(3, w=3)
    cluster.kill("n2")
    assert cluster.run_until(lambda: not cluster.can_reach("n1", "n2"))
    poll_operations(cluster, "n1")
    assert isinstance(cluster.put("n1", "a", "v"), Failed)
    (row,) = poll_operations(cluster, "n1")["operations"]
    assert (row["op"], row["key"], row["outcome"]) == ("put", "a", "unavailable")
    assert (sorted(row["asked"]), row["missing"], row["answered"]) == (["n1", "n3"], ["n2"], [])


def test_watching_is_off_by_default_and_lease_expires(cluster):
    node = cluster.node("n1")
    cluster.put("n1", "before", "v")
    assert not node.tracer.is_watched
    assert poll_operations(cluster, "n1")["operations"] == [], (
        "earlier operations were not recorded"
    )
    for _ in range(5):
        cluster.run_for(LEASE_S / 2)
        poll_operations(cluster, "n1")
        assert node.tracer.is_watched, "each poll renews the lease"
    cluster.put("n1", "watched", "v")
    assert cluster.run_until(lambda: not node.tracer.is_watched, LEASE_S + 2)
    cluster.put("n1", "after", "v")
    assert poll_operations(cluster, "n1")["operations"] == []


def test_each_operation_is_reported_once_across_leases_and_restarts(cluster):
    poll_operations(cluster, "n1")
    cluster.put("n1", "a", "v")
    first = poll_operations(cluster, "n1")
    assert [row["key"] for row in first["operations"]] == ["a"]
    assert poll_operations(cluster, "n1", after=first["last"])["operations"] == []
    cluster.run_for(2 * LEASE_S)
    poll_operations(cluster, "n1", after=first["last"])
    cluster.put("n1", "b", "v")
    second = poll_operations(cluster, "n1", after=first["last"])
    assert [row["key"] for row in second["operations"]] == ["b"]
    restart(cluster, "n1")
    assert cluster.run_until(lambda: cluster.can_reach("n1", "n2"))
    poll_operations(cluster, "n1", after=second["last"])
    cluster.put("n1", "c", "v")
    third = poll_operations(cluster, "n1", after=second["last"])
    assert [row["key"] for row in third["operations"]] == ["c"], "numbering restarts at 1"


def test_burst_is_sampled_but_failures_are_kept():
    cluster = SimulatedCluster(3, n=3, w=2)
    poll_operations(cluster, "n1")
    requests = [cluster.put_request(f"k{number}", "v") for number in range(4 * ROWS_MAX)]
    for request in requests:
        cluster.send("n1", request)
    for request in requests:
        cluster.await_reply(request.id)
    cluster.put("n1", "refused", "v", kind=PutKind.CONTEXT, context=b"nonsense")
    result = poll_operations(cluster, "n1")
    assert result["answered"] == len(requests) + 1
    assert BURST_MAX <= len(result["operations"]) <= BURST_MAX + 8
    outcomes = {row["key"]: row["outcome"] for row in result["operations"]}
    assert outcomes["refused"] == "wrong context"
    cluster.run_for(2.0)
    poll_operations(cluster, "n1")
    cluster.run_for(2.5)
    cluster.put("n1", "later", "v")
    rows = poll_operations(cluster, "n1", after=result["last"])["operations"]
    assert [row["key"] for row in rows] == ["later"], "the rate limit recovers over time"


def test_non_integer_cursor_is_rejected(cluster):
    cluster.send("n1", ClientAdmin(1, "operations", {"after": "x"}))
    reply = cluster.await_reply(1)
    assert isinstance(reply, Failed) and "after" in reply.message


@pytest.mark.parametrize("length", [1, 1024])
def test_long_key_is_truncated_but_keeps_its_token_range(cluster, length):
    poll_operations(cluster, "n1")
    cluster.put("n1", "x" * length, "v")
    (row,) = poll_operations(cluster, "n1")["operations"]
    assert row["key"] == "x" * min(length, 128)
    assert row["partition"] == cluster.ring.partition_of(b"x" * length)
