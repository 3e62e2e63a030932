"""Tests that results and commands show when another data center provided a local quorum."""

import json

import pytest
from msgspec.structs import replace

from kvctl.cli.app import main
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from tests.support.simulated_store import simulated_store


def cluster_with(*, level: str, linearizable=(), **options) -> SimulatedCluster:
    config = SimulatedCluster(**options).config
    return SimulatedCluster(config=replace(config, level=level, linearizable=linearizable))


@pytest.fixture
def store(tmp_path):
    """A cluster whose first data center, east, is reachable but has no quorum."""
    with simulated_store(tmp_path) as store:
        store.client.put("k", "v", level="each")
        store.stop("n2")
        yield store


@pytest.mark.parametrize("level", ["local", "each"])
def test_a_stale_read_at_the_default_level_names_the_other_data_center(level) -> None:
    cluster = cluster_with(dc="aaabb", replicas={"a": 3, "b": 2}, mode="strict", level=level)
    client = Driver(cluster, 0).client("client", dc="b")
    client.put("k", "100", level="each")
    cluster.isolate(["n4", "n5"])
    assert client.put("k", "50", level="local").failover_dc is None
    assert "failover_dc" not in client.get("k").to_json()
    cluster.kill("n4")
    cluster.run_for(8)
    result = client.get("k")
    assert (result.value, result.failover_dc, result.degraded) == (b"100", "a", False)


def test_a_client_that_is_still_connecting_does_not_fail_over() -> None:
    cluster = cluster_with(dc="aabbbb", replicas={"a": 2, "b": 2}, level="local")
    client = Driver(cluster, 0).client("client", dc="b")
    client.get("k", via="n1")
    with client.batch() as batch:
        writes = [batch.put(f"k{number}", "v") for number in range(20)]
    assert {write.result().failover_dc for write in writes} == {None}


def test_every_kind_of_result_shows_a_failover(store) -> None:
    client = store.connect(level="local")
    with client.batch() as batch:
        batched = batch.put("batched", "v")
    for result in (
        batched.result(),
        next(client.scan()),
        client.get("missing"),
        client.delete("k"),
        client.increment("counter"),
        client.set_add("set", "x"),
    ):
        assert result.failover_dc == result.to_json()["failover_dc"] == "west"


def test_a_remote_coordinator_is_no_failover_unless_it_replaces_a_local_quorum() -> None:
    cluster = cluster_with(
        dc="aab", replicas={"a": 2, "b": 1}, level="local", linearizable=("lock",)
    )
    client = Driver(cluster, 0).client("client", dc="b")
    cluster.kill("n3")
    cluster.run_for(8)
    assert client.put("k", "v").failover_dc == "a"
    for key, options in [("k", {"via": "n1"}), ("k", {"level": "quorum"}), ("lock", {})]:
        assert client.put(key, "v", **options).failover_dc is None
        assert client.get(key, **options).failover_dc is None


@pytest.mark.parametrize("line", ["get k k", "put k w", "incr c", "scan", "dump", "del --prefix k"])
def test_commands_note_a_failover_once(line, store, capfd) -> None:
    assert main([*line.split(), "--level", "local", "-c", "demo"], engine=store.engine) == 0
    assert capfd.readouterr().err.count("from data center east to west") == 1


def test_the_error_of_a_json_read_stays_valid_json(store, capfd) -> None:
    assert main(["get", "missing", "--level", "local", "-o", "json"], engine=store.engine) == 1
    printed = capfd.readouterr()
    assert json.loads(printed.out)["failover_dc"] == "west"
    assert "error" in json.loads(printed.err)
