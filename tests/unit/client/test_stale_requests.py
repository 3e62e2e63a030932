"""Tests for the requests that a stale read sends, and for what it makes of the responses.

`tests/scenarios/requests/test_stale_reads.py` covers the rules against real nodes.
"""

import asyncio
from pathlib import Path

import pytest
from msgspec.structs import replace

from kvctl.client.async_client import AsyncClient
from kvctl.client.client import Client, name_stale_option, set_allow_stale, stale_reads_default
from kvctl.client.operations import GET, Support, reject_allow_stale
from kvctl.client.results import GetResult
from kvctl.client.stale_reads import describe_staleness
from kvctl.client.zmq_transport import system_environment
from kvctl_node.config import QuorumMode
from kvctl_node.errors import FailureKind, InvalidRequestError, OverloadedError, UnavailableError
from kvctl_node.protocol.client_messages import ClientGet, ClientReply, Failed, RepairMode
from kvctl_node.runtime.curve_keys import create_keys
from tests.cli.stopped_cluster import make_cluster
from tests.unit.client.scripted_node import NAMES, ScriptedCluster, ScriptedNode, Silence


def lose_quorum(cluster: ScriptedCluster, *, silent: tuple[str, ...] = (), hint: str = "") -> None:
    """Store the key `k`, and then let the nodes answer only the gets of their own record."""
    cluster.client().put("k", "v")

    def respond(node: ScriptedNode, get: ClientGet) -> ClientReply:
        if get.r != 1:
            return Failed(get.id, FailureKind.UNAVAILABLE, "no quorum", hint, has_value=True)
        if node.name in silent:
            raise Silence
        return node.respond(get)

    cluster.script(respond)


def test_each_primary_is_asked_once_for_its_own_record(cluster: ScriptedCluster) -> None:
    lose_quorum(cluster)
    with cluster.client().batch() as batch:
        read = batch.get("k", allow_stale=True)
    result = read.result()
    assert (result.value, result.possibly_stale, result.degraded) == (b"v", True, True)
    assert "not to each other" in describe_staleness(result)
    own_reads = [
        (get.key, get.mode, get.repair, get.bytes_max, get.may_redirect)
        for get in cluster.received(ClientGet)
        if get.r == 1
    ]
    assert own_reads == [(b"k", QuorumMode.STRICT, RepairMode.NONE, 0, False)] * len(NAMES)


def test_the_callback_has_run_when_the_wait_for_a_stale_read_ends(cluster: ScriptedCluster) -> None:
    lose_quorum(cluster)
    done = []
    with cluster.client().batch(on_done=done.append) as batch:
        read = batch.get("k", allow_stale=True)
        read.wait()
        assert done == [read]


@pytest.mark.slow
def test_a_silent_primary_does_not_hold_the_get_until_its_deadline(
    cluster: ScriptedCluster,
) -> None:
    lose_quorum(cluster, silent=("n2",))
    with cluster.client(timeout_s=20).batch() as batch:
        read = batch.get("k", allow_stale=True)
    assert read.finished_at < read.deadline
    assert describe_staleness(read.result()) == "primary replica n2 did not respond"


def test_a_get_without_a_stale_value_keeps_its_error(cluster: ScriptedCluster) -> None:
    lose_quorum(cluster)
    with pytest.raises(UnavailableError) as caught:
        cluster.client().get("absent", allow_stale=True)
    assert caught.value.message.startswith("no quorum; a stale read found no value")


def test_an_overloaded_cluster_gets_no_stale_read(cluster: ScriptedCluster) -> None:
    cluster.reject(FailureKind.OVERLOADED)
    with pytest.raises(OverloadedError):
        cluster.client().get("k", allow_stale=True)
    assert not any(get.r == 1 for get in cluster.received(ClientGet))


def test_a_get_whose_primaries_are_unknown_keeps_its_error(cluster: ScriptedCluster) -> None:
    for node in cluster.nodes.values():
        node.on_request = lambda request: Failed(request.id, FailureKind.UNAVAILABLE, "starting")
    client = cluster.client(timeout_s=20)
    client.remember(5)
    with pytest.raises(UnavailableError) as caught:
        client.get("k", allow_stale=True)
    assert caught.value.message == "starting"
    [get] = [pending for pending in client.remembered if pending.key]
    assert get.finished_at < get.deadline


@pytest.mark.parametrize(("of_node", "start"), [("", "use"), ("wait", "wait, or use")])
def test_the_option_is_suggested_after_the_nodes_own_hint(
    cluster: ScriptedCluster, of_node: str, start: str
) -> None:
    lose_quorum(cluster, hint=of_node)
    with pytest.raises(UnavailableError) as caught:
        cluster.client().get("k")
    assert caught.value.hint.startswith(f"{start} `allow_stale=True` to accept")


def test_the_hint_names_the_option_as_its_user_would_pass_it(cluster: ScriptedCluster) -> None:
    lose_quorum(cluster)
    client = cluster.client()
    name_stale_option(client, "--allow-stale")
    with pytest.raises(UnavailableError) as caught:
        client.get("k")
    assert "--allow-stale" in caught.value.hint


def test_the_option_is_not_suggested_if_no_replica_has_a_value(cluster: ScriptedCluster) -> None:
    cluster.reject(FailureKind.UNAVAILABLE, hint="wait")
    with pytest.raises(UnavailableError) as caught:
        cluster.client().get("k")
    assert caught.value.hint == "wait"


def test_the_constructor_of_either_client_takes_the_option(cluster: ScriptedCluster) -> None:
    async def read() -> GetResult:
        async with AsyncClient(cluster.config(), cluster.keys_dir, allow_stale=True) as client:
            return await client.get("k")

    lose_quorum(cluster)
    assert asyncio.run(read()).possibly_stale
    with pytest.raises(InvalidRequestError, match="allow_stale"):
        Client(cluster.config(), cluster.keys_dir, allow_stale="false")
    with pytest.raises(InvalidRequestError, match="allow_stale"):
        cluster.client().get("k", allow_stale="false")
    with pytest.raises(InvalidRequestError, match="allow_stale"):
        reject_allow_stale(0)


@pytest.mark.slow
def test_a_finished_stale_read_leaves_nothing_in_flight(cluster: ScriptedCluster) -> None:
    lose_quorum(cluster, silent=("n2",))
    client = cluster.client(timeout_s=20)
    with client.batch(raise_errors=False) as batch:
        read = batch.get("absent", allow_stale=True)
    assert read.started_at < read.finished_at < read.deadline
    assert not client._loop.stale_reader.active
    assert not any(pending.key == b"absent" for pending in client._loop._in_flight.values())


def test_a_temporary_default_is_validated_and_restored(cluster: ScriptedCluster) -> None:
    lose_quorum(cluster)
    client = cluster.client()
    with stale_reads_default(client, True):
        assert client.get("k").possibly_stale
    set_allow_stale(client, True)
    with stale_reads_default(client, False), pytest.raises(UnavailableError):
        client.get("k")
    with pytest.raises(InvalidRequestError):
        set_allow_stale(client, "false")
    assert client.get("k").possibly_stale


def test_another_store_accepts_the_option_only_if_it_is_off() -> None:
    support = Support("etcd", {GET: ""})
    support.validate(GET, {"allow_stale": False})
    with pytest.raises(InvalidRequestError, match="does not support `allow_stale`"):
        support.validate(GET, {"allow_stale": True})


def test_the_transport_follows_the_configuration_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    directory = make_cluster()
    config = directory.load()
    create_keys(directory.keys, config.names)
    transport = system_environment(config, directory.keys).transport
    try:
        directory.save(replace(config, allow_stale=True))
        assert transport.current_config().allow_stale
        assert (transport.seed_nodes(), transport.is_cluster_recreated()) == (config.nodes, False)
        directory.save(replace(config, cluster_id="f" * 32))
        assert (transport.seed_nodes(), transport.is_cluster_recreated()) == ((), True)
    finally:
        transport.close()
