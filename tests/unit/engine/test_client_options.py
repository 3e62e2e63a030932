"""Tests that each way to connect passes all options to the client's constructor."""

from pathlib import Path
from unittest.mock import Mock

import pytest

import kvctl
from kvctl.client.async_client import simulated_connect_async
from kvctl.client.client import set_allow_stale, simulated_connect
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.base import EngineOptions
from kvctl.extensions.gateways.redis import server
from kvctl.gateway.settings import GatewaySettings
from tests.cli.stopped_cluster import make_cluster

OPTIONS = {"timeout_s": 7, "dc": "b", "level": "each", "allow_stale": True}
CASSANDRA = "cassandra://db.invalid/shop"


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A home with the clusters `shop` and `other`, which is not the default home."""
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path))
    make_cluster("shop")
    make_cluster("other")
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "default"))
    return tmp_path


@pytest.mark.parametrize("options", [OPTIONS, {}], ids=["given", "default"])
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("through_cluster", [False, True])
def test_the_options_reach_the_client_of_the_chosen_cluster(
    home: Path, monkeypatch: pytest.MonkeyPatch, options, is_async: bool, through_cluster: bool
) -> None:
    constructor = Mock()
    name = "async_client.AsyncClient" if is_async else "client.Client"
    monkeypatch.setattr(f"kvctl.client.{name}", constructor)
    if through_cluster:
        cluster = kvctl.Cluster(name="shop", home=home)
        client = (cluster.async_client if is_async else cluster.client)(remember=3, **options)
    else:
        connect = kvctl.connect_async if is_async else kvctl.connect
        client = connect("shop", home=home, remember=3, **options)
    defaults = {"timeout_s": 5, "dc": None, "level": None, "allow_stale": None}
    assert constructor.call_args.args[0].name == "shop"
    assert constructor.call_args.kwargs == (options or defaults)
    client.remember.assert_called_once_with(3)


@pytest.mark.parametrize("is_async", [False, True])
def test_the_options_reach_a_simulated_client(is_async: bool) -> None:
    constructor = Mock()
    with simulated_connect.holding(constructor), simulated_connect_async.holding(constructor):
        client = (kvctl.connect_async if is_async else kvctl.connect)(remember=3, **OPTIONS)
    constructor.assert_called_once_with(**OPTIONS)
    client.remember.assert_called_once_with(3)


def test_kvctls_own_clients_never_read_stale_values(home: Path) -> None:
    engine = BuiltinEngine(EngineOptions("shop", home=home))
    constructor = Mock()
    with simulated_connect.holding(constructor), simulated_connect_async.holding(constructor):
        engine.connect(timeout_s=1)
        engine.connect_async(timeout_s=1)
    assert [call.kwargs["allow_stale"] for call in constructor.call_args_list] == [False, False]


@pytest.mark.parametrize(("setting", "option"), [(True, True), (False, None)])
def test_the_redis_gateway_follows_the_cluster_unless_it_allows_stale_reads(
    monkeypatch: pytest.MonkeyPatch, setting: bool, option: bool | None
) -> None:
    directory, config = Mock(), Mock()
    monkeypatch.setattr(server, "ExemptClient", constructor := Mock())
    server._new_client(directory, config, GatewaySettings(allow_stale=setting))
    constructor.assert_called_once_with(
        config, directory.keys, timeout_s=server.OPERATION_TIMEOUT_S, allow_stale=option
    )


@pytest.mark.parametrize("allow_stale", [True, "false"])
def test_cassandra_rejects_stale_reads_before_it_connects(
    monkeypatch: pytest.MonkeyPatch, allow_stale
) -> None:
    connection = Mock(side_effect=AssertionError)
    monkeypatch.setattr(
        "kvctl.extensions.cassandra.engine.CassandraEngine._new_connection", connection
    )
    with pytest.raises(kvctl.InvalidRequestError, match="allow_stale"):
        kvctl.connect(CASSANDRA, allow_stale=allow_stale)
    with pytest.raises(kvctl.InvalidRequestError, match="allow_stale"):
        set_allow_stale(kvctl.connect_async(CASSANDRA), allow_stale)
