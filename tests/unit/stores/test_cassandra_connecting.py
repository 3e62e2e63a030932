"""Tests for how the real driver connects and reconnects, with scripted failures for its sockets."""

from __future__ import annotations

import ssl
from collections.abc import Iterator
from itertools import pairwise
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import AuthenticationFailed
from cassandra.cluster import Cluster

from kvctl.stores.cassandra import connection, driver_cluster
from kvctl.stores.cassandra.connect_errors import LOGIN_HINT, TLS_HINT, connection_error
from kvctl.stores.cassandra.driver_cluster import DriverCluster
from kvctl.stores.cassandra.failures import AUTH_OUTAGE_HINT
from kvctl.stores.target import RequestOptions
from kvctl.stores.url import parse_url
from kvctl_node.errors import UnavailableError

PORTS = [5, 2, 6, 1, 4, 3]
URL = parse_url("cassandra://" + ",".join(f"127.0.0.1:{port}" for port in PORTS))._replace(
    is_managed=True
)
REFUSED = ConnectionRefusedError("Connection refused")
WRONG_CA = OSError("Last error: [SSL: CERTIFICATE_VERIFY_FAILED] certificate verify failed")
WRONG_PASSWORD = AuthenticationFailed(
    'code=0100 [Bad credentials] message="Provided username app and/or password are incorrect"'
)
UNCHECKED = AuthenticationFailed(
    'code=0100 [Bad credentials] message="Unable to perform authentication: Cannot achieve '
    'consistency level LOCAL_QUORUM"'
)
OVERLOADED = AuthenticationFailed('code=1001 [Coordinator node overloaded] message="Busy"')


@pytest.fixture(autouse=True)
def connect(monkeypatch: pytest.MonkeyPatch) -> Mock:
    """The function with which the driver opens a connection."""
    factory = Mock(side_effect=REFUSED)
    monkeypatch.setattr(Cluster.connection_class, "factory", factory)
    return factory


def test_contact_points_are_tried_in_the_order_of_the_url(connect: Mock) -> None:
    with pytest.raises(UnavailableError):
        connection.open_session(URL, RequestOptions())
    assert [call.args[0].port for call in connect.call_args_list] == PORTS


@pytest.mark.parametrize(("option", "expected"), [(None, "east"), ("west", "west")])
def test_an_option_overrides_the_data_center_in_the_url(
    monkeypatch: pytest.MonkeyPatch, option: str | None, expected: str
) -> None:
    monkeypatch.setattr(connection, "DriverCluster", cluster := Mock())
    connection.open_session(URL._replace(parameters=(("dc", "east"),)), RequestOptions(dc=option))
    [profile] = cluster.call_args.kwargs["execution_profiles"].values()
    assert profile.load_balancing_policy.local_dc == expected


@pytest.mark.parametrize(
    ("error", "hint"),
    [(WRONG_PASSWORD, LOGIN_HINT), (WRONG_CA, TLS_HINT), (UNCHECKED, AUTH_OUTAGE_HINT)],
    ids=["password", "CA", "outage"],
)
def test_dead_contact_points_do_not_hide_the_cause(
    connect: Mock, error: Exception, hint: str
) -> None:
    connect.side_effect = [error if port == 6 else REFUSED for port in PORTS]
    with pytest.raises(UnavailableError, match=r"127\.0\.0\.1:6") as raised:
        connection.open_session(URL, RequestOptions())
    assert raised.value.hint == hint


@pytest.mark.parametrize("error", [ssl.SSLEOFError(), BrokenPipeError()])
def test_a_tls_connection_that_closes_without_an_alert_gets_the_tls_hint(error: OSError) -> None:
    assert connection_error({"a": REFUSED, "b": error}, uses_tls=True).hint == TLS_HINT


@pytest.fixture
def cluster() -> Iterator[DriverCluster]:
    with connection._build_cluster(URL, RequestOptions(), True, 1.0) as cluster:
        yield cluster


@pytest.mark.parametrize(
    ("error", "pauses_s"),
    [(UNCHECKED, [1, 1, 2, 4, 4]), (OVERLOADED, [1, 1, 2, 4, 4]), (WRONG_PASSWORD, [])],
)
def test_reconnection_backs_off_and_stops_only_for_rejected_credentials(
    cluster: DriverCluster,
    connect: Mock,
    monkeypatch: pytest.MonkeyPatch,
    error: Exception,
    pauses_s: list[int],
) -> None:
    now_s, logins_s, scheduled = 0.0, [], []

    def log_in(*_: object, **__: object) -> Mock:
        logins_s.append(now_s)
        if len(logins_s) <= 5:
            raise error
        return Mock()

    connect.side_effect = log_in
    monkeypatch.setattr(driver_cluster, "time", Mock(monotonic=lambda: now_s))
    cluster.scheduler.schedule = lambda *task: scheduled.append(task)
    cluster.on_up = Mock()
    host, _ = cluster.add_host(cluster.endpoints_resolved[0], signal=False)
    cluster._start_reconnector(host, False)
    while scheduled:
        delay_s, reconnect = scheduled.pop()
        now_s += delay_s
        reconnect()
    assert [later - earlier for earlier, later in pairwise(logins_s)] == pauses_s
    assert cluster.on_up.called is bool(pauses_s)
