"""Tests for a Cassandra client whose session misbehaves while it is set up or closed."""

from itertools import cycle
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import InvalidRequest, OperationTimedOut

from kvctl.client.operations import PUT
from kvctl.extensions.cassandra.client import CassandraClient
from kvctl.extensions.cassandra.connection import Connection
from kvctl.extensions.cassandra.engine import CassandraEngine
from kvctl.extensions.cassandra.local import requirements
from kvctl.extensions.cassandra.local.engine import LocalCassandraEngine
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.install_hints import extra_hint
from kvctl.text.store_url import parse_url
from kvctl_node.errors import InvalidRequestError, UnavailableError
from tests.support.cassandra_session import PERMISSIONS_UNCHECKED

HOSTS = [Mock(endpoint=Mock(address=f"127.0.0.{number}", port=9042)) for number in (1, 2, 3)]


@pytest.fixture
def session(monkeypatch: pytest.MonkeyPatch) -> Mock:
    session = Mock()
    session.cluster.metadata = Mock(keyspaces={}, all_hosts=lambda: HOSTS)
    monkeypatch.setattr(
        "kvctl.extensions.cassandra.connection.open_session", Mock(return_value=session)
    )
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.schema.missing_definition", lambda *_: []
    )
    return session


@pytest.fixture
def client(session: Mock) -> CassandraClient:
    connection = Connection(parse_url("cassandra://127.0.0.1"), lambda *_: None)
    return CassandraClient(connection, "shop", timeout_s=1.0, level=None, note=print)


def test_statements_are_prepared_although_only_one_node_can_do_so(
    session: Mock, client: CassandraClient
) -> None:
    session.prepare.side_effect = cycle([OperationTimedOut(), PERMISSIONS_UNCHECKED, Mock()])
    client.new_request(PUT, "key", "value", {})
    assert client.is_ready


def test_a_table_that_is_still_being_created_is_unavailable(
    session: Mock, client: CassandraClient
) -> None:
    session.prepare.side_effect = InvalidRequest("table records does not exist")
    with pytest.raises(UnavailableError):
        client.get("key")


def test_a_write_that_is_acknowledged_while_the_client_closes_succeeds(
    client: CassandraClient,
) -> None:
    request = client.new_request(PUT, "key", "value", {})
    client.close()
    rows = Mock(response_future=Mock(coordinator_host=HOSTS[1]))
    assert request.result(rows).coordinator == "127.0.0.2"


def test_an_unknown_node_is_reported_with_the_known_ones(session: Mock) -> None:
    connection = Connection(parse_url("cassandra://127.0.0.1"), lambda *_: None)
    with pytest.raises(InvalidRequestError, match="'n9'") as raised:
        connection.host("n9")
    assert raised.value.rejected == "n9" and "127.0.0.3" in raised.value.hint


@pytest.mark.parametrize("connect", [CassandraEngine.connect, CassandraEngine.connect_async])
def test_stale_reads_are_off_by_default_and_cannot_be_enabled(
    monkeypatch: pytest.MonkeyPatch, connect
) -> None:
    client = Mock()
    for name in ("client.CassandraClient", "async_client.AsyncCassandraClient"):
        monkeypatch.setattr(f"kvctl.extensions.cassandra.{name}", Mock(return_value=client))
    assert connect(Mock(), timeout_s=1) is client
    with pytest.raises(InvalidRequestError, match="allow_stale"):
        connect(Mock(), timeout_s=1, allow_stale=True)


@pytest.mark.parametrize("options", [{}, {"allow_stale": True}])
def test_a_local_cluster_adds_its_defaults_to_the_options_of_a_client(
    monkeypatch: pytest.MonkeyPatch, options: dict[str, bool]
) -> None:
    monkeypatch.setattr(CassandraEngine, "connect", connect := Mock())
    engine = Mock(spec=LocalCassandraEngine)
    engine._with_defaults.return_value = RequestOptions(dc="a", level="local")
    LocalCassandraEngine.connect(engine, timeout_s=2, **options)
    connect.assert_called_once_with(timeout_s=2, dc="a", level="local", allow_stale=bool(options))


def test_a_missing_driver_is_reported_with_its_extra(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(requirements, "find_spec", lambda _: None)
    with pytest.raises(InvalidRequestError) as raised:
        requirements.check_driver()
    assert raised.value.hint == extra_hint("targets")
