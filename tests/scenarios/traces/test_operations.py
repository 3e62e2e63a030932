"""Tests for the operations that a coordinator reports while a client is watching."""

import pytest

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.coordinator.recent_operations import BURST_MAX, ROWS_MAX
from kvctl_node.coordinator.tracer import LEASE_S
from kvctl_node.protocol.client_messages import ClientAdmin, Failed, GetDone, PutDone, PutKind
from tests.scenarios.repair.helpers import admin, restart


def ask(cluster, via, **arguments):
    return admin(cluster, via, "operations", **arguments)


def watch_all(cluster):
    for name in cluster.running():
        ask(cluster, name)


def told_of(cluster, *keys):
    """Return (node, row) by key for the operations that running nodes report on these keys."""
    rows = [(name, row) for name in cluster.running() for row in ask(cluster, name)["operations"]]
    return {row["key"]: (name, row) for name, row in rows if row["key"] in keys}


def test_the_node_that_coordinates_tells_who_was_asked_and_who_answered():
    cluster = SimulatedCluster(5, w=2)
    watch_all(cluster)
    for key in ("a", "b", "c", "d"):
        assert isinstance(cluster.put("n1", key, "v"), PutDone)
    reported = told_of(cluster, "a", "b", "c", "d")
    assert sorted(reported) == ["a", "b", "c", "d"]
    for key, (name, row) in reported.items():
        replicas = cluster.node(name).parts.ring.map.owners_of(row["partition"])
        assert name in replicas, "a node that only forwards reports nothing"
        assert sorted(row["asked"]) == sorted(replicas)
        assert row["answered"][0] == name and len(row["answered"]) == 2
        assert (row["op"], row["outcome"], row["hinted"]) == ("put", "ok", {}), key
        assert 0 < row["took_ms"] < 20


def test_every_outcome_has_a_word(cluster):
    watch_all(cluster)
    cluster.put("n1", "there", "v")
    cluster.get("n1", "there")
    cluster.get("n1", "never")
    cluster.put("n1", "there", None)
    cluster.get("n1", "there")
    for value in ("red", "blue"):
        cluster.put("n1", "color", value, kind=PutKind.BLIND)
    cluster.get("n1", "color")
    rows = ask(cluster, "n1")["operations"]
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


def test_a_get_of_a_listing_is_no_operation_and_tells_when_the_versions_were_written(cluster):
    written_ms = []
    for value in ("red", "blue"):
        written_ms.append(cluster.now.wall_ms)
        cluster.put("n1", "color", value, kind=PutKind.BLIND)
        cluster.run_for(60.0)
    watch_all(cluster)
    reply = cluster.get("n1", "color", lists=True)
    assert isinstance(reply, GetDone)
    assert [at_ms for _, _, at_ms in reply.explanation["written_ms"]] == written_ms
    result = ask(cluster, "n1")
    assert (result["operations"], result["answered"]) == ([], 0)


def test_a_stand_in_is_told_with_the_one_it_stands_for():
    cluster = SimulatedCluster(4, mode="sloppy")
    cluster.kill("n2")
    assert cluster.run_until(lambda: not cluster.can_reach("n1", "n2"))
    watch_all(cluster)
    keys = [f"k{number}" for number in range(20)]
    for key in keys:
        cluster.put("n1", key, "v")
    rows = [row for _, row in told_of(cluster, *keys).values()]
    hinted = [row for row in rows if row["hinted"]]
    assert hinted and all(list(row["hinted"].values()) == ["n2"] for row in hinted)
    for row in hinted:
        assert set(row["hinted"]) <= set(row["asked"]) and row["outcome"] == "degraded"


def test_a_failure_is_told_by_its_kind_and_with_the_owners_that_were_away():
    cluster = SimulatedCluster(3, w=3)
    cluster.kill("n2")
    assert cluster.run_until(lambda: not cluster.can_reach("n1", "n2"))
    ask(cluster, "n1")
    assert isinstance(cluster.put("n1", "a", "v"), Failed)
    (row,) = ask(cluster, "n1")["operations"]
    assert (row["op"], row["key"], row["outcome"]) == ("put", "a", "unavailable")
    assert (sorted(row["asked"]), row["missing"], row["answered"]) == (["n1", "n3"], ["n2"], [])


def test_nobody_watches_by_default_and_the_lease_runs_out_by_itself(cluster):
    node = cluster.node("n1")
    cluster.put("n1", "before", "v")
    assert not node.tracer.is_watched
    assert ask(cluster, "n1")["operations"] == [], "earlier operations were not recorded"
    for _ in range(5):
        cluster.run_for(LEASE_S / 2)
        ask(cluster, "n1")
        assert node.tracer.is_watched, "each poll renews the lease"
    cluster.put("n1", "watched", "v")
    assert cluster.run_until(lambda: not node.tracer.is_watched, LEASE_S + 2)
    cluster.put("n1", "after", "v")
    assert ask(cluster, "n1")["operations"] == []


def test_a_watcher_is_told_each_operation_once_over_leases_and_lives(cluster):
    ask(cluster, "n1")
    cluster.put("n1", "a", "v")
    first = ask(cluster, "n1")
    assert [row["key"] for row in first["operations"]] == ["a"]
    assert ask(cluster, "n1", after=first["last"])["operations"] == []
    cluster.run_for(2 * LEASE_S)
    ask(cluster, "n1", after=first["last"])
    cluster.put("n1", "b", "v")
    second = ask(cluster, "n1", after=first["last"])
    assert [row["key"] for row in second["operations"]] == ["b"]
    restart(cluster, "n1")
    assert cluster.run_until(lambda: cluster.can_reach("n1", "n2"))
    ask(cluster, "n1", after=second["last"])
    cluster.put("n1", "c", "v")
    third = ask(cluster, "n1", after=second["last"])
    assert [row["key"] for row in third["operations"]] == ["c"], "numbering restarts at 1"


def test_a_flood_is_sampled_and_what_went_wrong_is_not_crowded_out():
    cluster = SimulatedCluster(3, n=3, w=2)
    ask(cluster, "n1")
    requests = [cluster.put_request(f"k{number}", "v") for number in range(4 * ROWS_MAX)]
    for request in requests:
        cluster.send("n1", request)
    for request in requests:
        cluster.await_reply(request.id)
    cluster.put("n1", "refused", "v", kind=PutKind.CONTEXT, context=b"nonsense")
    result = ask(cluster, "n1")
    assert result["answered"] == len(requests) + 1
    assert BURST_MAX <= len(result["operations"]) <= BURST_MAX + 8
    outcomes = {row["key"]: row["outcome"] for row in result["operations"]}
    assert outcomes["refused"] == "wrong context"
    cluster.run_for(2.0)
    ask(cluster, "n1")
    cluster.run_for(2.5)
    cluster.put("n1", "later", "v")
    rows = ask(cluster, "n1", after=result["last"])["operations"]
    assert [row["key"] for row in rows] == ["later"], "the rate limit recovers over time"


def test_a_number_that_is_none_is_refused(cluster):
    cluster.send("n1", ClientAdmin(1, "operations", {"after": "x"}))
    reply = cluster.await_reply(1)
    assert isinstance(reply, Failed) and "after" in reply.message


@pytest.mark.parametrize("length", [1, 1024])
def test_a_long_key_is_told_by_its_beginning_with_its_own_partition(cluster, length):
    ask(cluster, "n1")
    cluster.put("n1", "x" * length, "v")
    (row,) = ask(cluster, "n1")["operations"]
    assert row["key"] == "x" * min(length, 128)
    assert row["partition"] == cluster.ring.partition_of(b"x" * length)
