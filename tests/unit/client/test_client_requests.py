"""Tests for single requests to scripted nodes: results, arguments, scans and admin commands."""

from collections.abc import Callable
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.client.client import Client
from kvctl_node.config import ClusterConfig, NodeSpec, QuorumConfig
from kvctl_node.errors import ConfigError, InvalidRequestError, TooLargeError, WrongContextError
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientSetQuorum,
    PutKind,
    RepairMode,
)
from tests.unit.client.scripted_node import CLUSTER_ID, ScriptedCluster


def test_options_are_sent_in_the_request(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    client.put("k", b"v", w=3, mode="strict", via="n2")
    client.get("k", r=1, mode="sloppy", repair="blocking", via="n2", explain=True)
    put, get = cluster.nodes["n2"].requests
    assert isinstance(put, ClientPut)
    assert (put.w, put.mode, put.kind, put.attempt) == (3, 1, PutKind.OVERWRITE, 0)
    assert 2000 < put.deadline_ms - put.started_ms < 5000
    assert isinstance(get, ClientGet)
    assert (get.r, get.mode, get.repair, get.explain) == (1, 2, RepairMode.BLOCKING, True)


@pytest.mark.parametrize(
    ("key", "error"),
    [
        ("", InvalidRequestError),
        (b"\xff", InvalidRequestError),
        ("x" * 1025, TooLargeError),
        ("\ud800", InvalidRequestError),
        (17, InvalidRequestError),
    ],
)
def test_invalid_key_is_rejected_before_sending(
    cluster: ScriptedCluster, key: str | bytes, error: type[InvalidRequestError]
) -> None:
    client = cluster.client()
    with pytest.raises(error):
        client.get(key)
    with pytest.raises(error):
        client.put(key, b"v")
    assert not any(node.requests for node in cluster.nodes.values())


def test_key_and_value_size_limits_are_inclusive(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client()
    client.put("k" * 1024, b"v" * 1024 * 1024)
    assert len(client.get("k" * 1024).value or b"") == 1024 * 1024
    with pytest.raises(TooLargeError, match="1048577 bytes"):
        client.put("k", b"v" * (1024 * 1024 + 1))


@pytest.mark.parametrize("bad", [0, 2.5, 4])
def test_r_or_w_outside_1_to_n_is_rejected(cluster: ScriptedCluster, bad: int) -> None:
    client = cluster.client()
    with pytest.raises(InvalidRequestError, match="between 1 and N=3"):
        client.get("k", r=bad)
    with pytest.raises(InvalidRequestError, match="between 1 and N=3"):
        client.put("k", b"v", w=bad)


def test_invalid_options_are_rejected(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    context = client.get("k").context
    with pytest.raises(InvalidRequestError, match="strict or sloppy"):
        client.get("k", mode="eventual")
    with pytest.raises(InvalidRequestError, match="async, blocking or none"):
        client.get("k", repair="never")
    with pytest.raises(InvalidRequestError, match="cannot take a causal context"):
        client.put("k", b"v", context=context, blind=True)
    with pytest.raises(InvalidRequestError, match="unknown node 'n9'"):
        client.get("k", via="n9")
    with pytest.raises(InvalidRequestError, match="timeout"):
        client.get("k", timeout_s=0)


@pytest.mark.parametrize(
    ("ask", "told"),
    [
        (
            lambda client: client.put("k", "v", context=b"AXLs"),
            "context must be a string, not bytes",
        ),
        (lambda client: client.delete("k", context=5), "context must be a string, not int"),
        (lambda client: client.get("k", timeout_s="5s"), "a number of seconds, not str"),
        (lambda client: client.get("k", via=["n1"]), "must be a node name, not list"),
        (lambda client: client.scan(limit=2.0), "`limit` must be an integer, not float"),
        (lambda client: client.batch("8"), "`in_flight` must be a number, not str"),
    ],
)
def test_type_error_names_the_option(
    cluster: ScriptedCluster, ask: Callable[[Client], object], told: str
) -> None:
    with pytest.raises(InvalidRequestError, match=told):
        ask(cluster.client())


def test_client_discovers_new_nodes_and_the_new_replication_factor(
    cluster: ScriptedCluster,
) -> None:
    config = cluster.config()
    earlier = replace(config, nodes=config.nodes[:2], quorum=QuorumConfig(2, 1, 1))
    with Client(earlier, cluster.keys_dir) as client:
        assert client.put("k", b"v", via="n3").coordinator == "n3"
    with Client(earlier, cluster.keys_dir) as client:
        assert client.get("k", r=3).value == b"v"


def test_context_that_is_corrupt_or_for_another_key_is_rejected(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    client.put("a", b"v")
    context = client.get("a").context
    with pytest.raises(WrongContextError):
        client.put("b", b"v", context=context)
    with pytest.raises(WrongContextError):
        client.put("a", b"v", context=context[:-4])
    with pytest.raises(WrongContextError):
        client.put("a", b"v", context="ü")
    assert client.get("b").found is False


def test_scan_pages_through_all_keys_with_the_prefix(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    with client.batch() as batch:
        for number in range(1200):
            batch.put(f"a{number}", str(number))
        batch.put("b", b"other")
    client.delete("a7")
    scanned = {entry.text: entry.value for entry in client.scan("a")}
    assert scanned == {f"a{n}": str(n).encode() for n in range(1200) if n != 7}
    assert len(list(client.scan("a", limit=10))) == 10
    assert len(list(client.scan("a", limit=10**30))) == len(scanned)
    assert list(client.scan("a", limit=0)) == []
    assert all(entry.found and not entry.siblings for entry in client.scan(keys_only=1))


def test_conflict_scan_yields_only_keys_with_siblings(
    cluster: ScriptedCluster,
) -> None:
    client = cluster.client()
    client.put("calm", b"1")
    client.put("torn", b"1")
    client.put("torn", b"2", blind=True)
    assert [entry.text for entry in client.scan(conflicts_only=True)] == ["torn"]


def test_set_quorum_updates_every_reachable_node(cluster: ScriptedCluster) -> None:
    cluster.nodes["n2"].stop()
    client = cluster.client(timeout_s=1.0)
    assert client.set_quorum(r=1, w=3, mode="strict") == ("n1", "n3")
    request = cluster.nodes["n1"].requests[0]
    assert isinstance(request, ClientSetQuorum)
    assert (request.r, request.w, request.mode) == (1, 3, "strict")
    with pytest.raises(InvalidRequestError):
        client.set_quorum(r=4, w=1, mode="strict")


def test_missing_key_files_fail_before_connecting(tmp_path: Path) -> None:
    config = ClusterConfig((NodeSpec("n1", client_port=1),), cluster_id=CLUSTER_ID)
    with pytest.raises(ConfigError, match="cannot read key file"):
        Client(config, tmp_path / "keys")


def test_close_fails_pending_requests_and_rejects_new_ones(cluster: ScriptedCluster) -> None:
    client = cluster.client()
    batch = client.batch()
    pending = batch.get("k")
    client.close()
    client.close()
    assert "closed before" in str(pending.error)
    with pytest.raises(InvalidRequestError, match="closed"):
        batch.wait()
    with pytest.raises(InvalidRequestError, match="closed"):
        client.get("k")
