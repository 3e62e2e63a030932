"""Tests for `kvctl.Cluster`: fault context managers, link options, `where` and argument checks."""

import asyncio
import copy
import inspect
from pathlib import Path

import pytest

import kvctl
from kvctl import Cluster, FaultOptions, InvalidRequestError
from kvctl.cluster.faults.link_options import parse_link_options


def test_a_network_fault_block_heals_only_its_own_fault(three_nodes: Cluster) -> None:
    with three_nodes.link("n1>n2", delay="200ms", loss="10%") as slow:
        with pytest.raises(ZeroDivisionError), three_nodes.partition("n1", "n2,n3") as split:
            assert [fault.id for fault in three_nodes.faults()] == [slow, split]
            raise ZeroDivisionError
        [fault] = three_nodes.faults()
        assert (fault.id, fault.delay_ms, fault.loss) == (slow, 200, 0.1)
        three_nodes.heal()  # The exit must tolerate this.
    assert not three_nodes.faults()


@pytest.mark.ci
def test_a_node_fault_block_restores_only_its_own_nodes(three_nodes: Cluster) -> None:
    with three_nodes.kill("n1") as killed:
        assert killed == copy.deepcopy(killed) == ("n1",)
        with three_nodes.stop("n1") as stopped, three_nodes.pause("n2"):
            assert stopped == ()
            assert three_nodes.status(timeout_s=0.05).nodes[1].state == "paused"
        assert "n1" not in three_nodes.running_pids()
    assert three_nodes.status(timeout_s=30).healthy


def test_repair_runs_between_a_node_and_each_of_its_peers(three_nodes: Cluster) -> None:
    three_nodes.wait("converged")
    rows = three_nodes.repair("n1", timeout_s=60)
    assert sorted(sorted((row.a, row.b)) for row in rows) == [["n1", "n2"], ["n1", "n3"]]
    assert all(row.finished and row.state != "interrupted" for row in rows)


def test_where_names_the_replicas_that_store_a_key(three_nodes: Cluster) -> None:
    client = three_nodes.async_client()
    place = three_nodes.where("cart:17", without="n2")
    assert tuple(place.primaries) == asyncio.run(client.describe()).owners_of(b"cart:17")
    assert place.without == ["n2"]
    assert client in three_nodes.clients
    client.close()
    with pytest.raises(InvalidRequestError, match="empty"):
        three_nodes.where("")


def test_the_first_call_of_an_async_client_can_set_an_expiry(three_nodes: Cluster) -> None:
    async def scenario() -> kvctl.GetResult:
        async with kvctl.connect_async(three_nodes.name, home=three_nodes.home) as client:
            await client.put("session", "v", expires_ms=4_000_000_000_000)
            return await client.get("session")

    assert asyncio.run(scenario()).siblings[0].expires_ms == 4_000_000_000_000


def test_change_settings_rejects_unknown_and_fixed_settings(three_nodes: Cluster) -> None:
    before = three_nodes.config
    for name in ("nonsense", "repair.nonsense", "nonsense.r", "r", "quorum"):
        with pytest.raises(InvalidRequestError, match="unknown setting"):
            three_nodes.change_settings({"repair.keys_per_s": 7, name: 1})
    for name in ("partitions", "limits.key_bytes_max", "quorum.n"):
        with pytest.raises(kvctl.ContradictionError):
            three_nodes.change_settings({"repair.keys_per_s": 7, name: 2})
    three_nodes.change_settings({"partitions": before.partitions})
    assert three_nodes.config == before


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"delay": "1s", "jitter": "50ms"}, FaultOptions(delay_ms=1000, jitter_ms=50)),
        ({"dup": "5%", "for_": "1m"}, FaultOptions(duplicate=0.05, for_s=60)),
        ({"kind": "hint", "first": 3}, FaultOptions(loss=1.0, messages="hint", first=3)),
        ({"loss": 0.1, "delay_ms": 5, "for_s": None}, FaultOptions(loss=0.1, delay_ms=5)),
    ],
)
def test_link_options_have_two_forms(options: dict[str, object], expected: FaultOptions) -> None:
    assert parse_link_options(options) == expected


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"delay": 200}, "missing a unit"),
        ({"delay_ms": "200ms"}, "must be an integer"),
        ({"loss": "10"}, "must be a percentage"),
        ({"loss": []}, "must be a number"),
        ({"dealy": "1s"}, "unknown link option 'dealy'"),
        ({"delay": "1s", "delay_ms": 5}, "cannot be used together"),
    ],
)
def test_invalid_link_options_are_reported(options: dict[str, object], message: str) -> None:
    with pytest.raises(InvalidRequestError, match=message):
        parse_link_options(options)


@pytest.mark.ci
def test_a_wrong_type_is_rejected_before_it_has_any_effect(tmp_path: Path) -> None:
    cluster = Cluster(name="absent", home=str(tmp_path))  # Any effect would raise another error.
    assert cluster.home == tmp_path
    calls = {
        "`for_s` must be a number, not '10s'": lambda: cluster.kill("n1", for_s="10s"),
        "each of `nodes` must be a string": lambda: cluster.pause(["n1"]),
        "each of `groups` must be": lambda: cluster.partition("n1", [2]),
        "`nodes` must be an integer": lambda: Cluster(nodes="3"),
        "`dc` must be a dict": lambda: Cluster(dc={"a": "3"}),
        "`options` must be an instance of UpOptions": lambda: cluster.up({}),
        "`time` must be a string": lambda: cluster.check(time=10),
        "`path` must be a path": lambda: kvctl.Home(5),
    }
    for message, call in calls.items():
        with pytest.raises(InvalidRequestError, match=message):
            call()
    assert list(inspect.signature(cluster.kill).parameters) == ["nodes", "for_s"]


@pytest.mark.ci
def test_repair_of_a_data_center_uses_one_remote_pair_and_every_local_pair() -> None:
    with Cluster(dc={"a": 2, "b": 1}) as cluster:
        cluster.wait("converged")
        rows = cluster.repair(dc="a", timeout_s=60)
        assert sorted(row.b for row in rows) == ["n2", "n3"]
        assert all(row.finished and row.state != "interrupted" for row in rows)
        with pytest.raises(InvalidRequestError, match="'c'"):
            cluster.repair(dc="c")
        with pytest.raises(InvalidRequestError, match="--dc"):
            cluster.repair("n1", dc="a")
