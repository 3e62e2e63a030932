"""Tests for how the real driver connects and reconnects, with scripted failures for its sockets."""

import ssl
import sys
from collections.abc import Iterator
from itertools import pairwise
from types import SimpleNamespace
from unittest.mock import MagicMock, Mock

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import AuthenticationFailed, OperationTimedOut
from cassandra.cluster import Cluster

from kvctl.extensions.targets.cassandra import connection, driver_cluster
from kvctl.extensions.targets.cassandra.connect_errors import (
    ENABLE_TLS_HINT,
    LOGIN_HINT,
    TLS_HINT,
    LoginUncheckedError,
    connection_error,
    rejects_credentials,
)
from kvctl.extensions.targets.cassandra.driver_cluster import DriverCluster
from kvctl.extensions.targets.cassandra.failures import AUTH_OUTAGE_HINT
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.store_url import parse_url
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


def test_a_login_is_not_repeated_during_its_pause_and_a_success_clears_the_error(
    cluster: DriverCluster, connect: Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = 100.0
    monkeypatch.setattr(driver_cluster, "time", Mock(monotonic=lambda: now_s))
    [endpoint, *_] = cluster.endpoints_resolved
    connect.side_effect = [OVERLOADED, "first", "second"]
    for _ in range(2):
        with pytest.raises(LoginUncheckedError, match=r"^Busy$"):
            cluster.connection_factory(endpoint)
    assert list(cluster.connect_errors) == [endpoint]
    now_s += driver_cluster.LOGIN_BACKOFF_S
    assert cluster.connection_factory(endpoint, is_control_connection=True) == "first"
    assert (connect.call_args.kwargs["is_control_connection"], cluster.connect_errors) == (True, {})
    assert cluster._make_connection_factory(Mock(endpoint=endpoint), marker=1)() == "second"
    assert (connect.call_args.args[0], connect.call_args.kwargs["marker"]) == (endpoint, 1)


def test_a_forked_child_abandons_the_sessions_and_the_event_loop_of_its_parent(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    loop, session = Mock(), Mock(_lock=None)
    inherited = Mock(_lock=None, sessions=[session], connection_class=Mock(__module__="reactor"))
    monkeypatch.setitem(sys.modules, "reactor", SimpleNamespace(_global_loop=loop))
    idle = Mock(sessions=[], connection_class=object)
    monkeypatch.setattr(driver_cluster, "_clusters", [inherited, idle])
    driver_cluster._abandon_after_fork()
    for each in (inherited, session):
        assert (each.is_shutdown, each._lock.acquire(blocking=False)) == (True, True)
    assert loop._thread is None


def test_a_cluster_is_known_to_the_fork_handler_and_reads_its_nodes_port(
    cluster: DriverCluster,
) -> None:
    assert cluster in driver_cluster._clusters
    assert cluster.control_connection._SELECT_LOCAL.startswith("SELECT * FROM system.local")


@pytest.mark.parametrize(
    ("error", "reason", "hint"),
    [
        (AuthenticationFailed("Remote end requires authentication"), "authentication", LOGIN_HINT),
        (WRONG_PASSWORD, "are incorrect", LOGIN_HINT),
        (OSError("[SSL: WRONG_VERSION] wrong version (_ssl.c:1)"), ": wrong version", TLS_HINT),
        (LoginUncheckedError("Busy"), ": Busy", ""),
        (OSError("Tried. Last error: first. Last error: refused"), "unavailable: refused", ""),
    ],
)
def test_a_connection_error_has_the_node_the_reason_and_a_hint(
    error: Exception, reason: str, hint: str
) -> None:
    failure = connection_error({"a:1": error}, uses_tls=False)
    assert ("a:1" in failure.message, failure.message.endswith(reason)) == (True, True)
    assert failure.hint == hint


def test_a_missing_login_counts_as_rejected_credentials() -> None:
    assert rejects_credentials(AuthenticationFailed("Remote end requires authentication"))


@pytest.mark.parametrize(
    ("handshake", "speaks_tls"),
    [(None, True), (ssl.SSLCertVerificationError(), True), (ssl.SSLError(), False)],
)
def test_a_node_that_never_replied_is_probed_for_tls(
    monkeypatch: pytest.MonkeyPatch, handshake: Exception | None, speaks_tls: bool
) -> None:
    monkeypatch.setattr("socket.create_connection", dial := MagicMock())
    monkeypatch.setattr(ssl.SSLContext, "wrap_socket", wrap := Mock(side_effect=handshake))
    errors = {"dead": REFUSED, Mock(resolve=lambda: ("a", 1)): OperationTimedOut()}
    assert connection_error(errors, uses_tls=True).hint == ""
    assert connection_error(errors, uses_tls=False).hint == (ENABLE_TLS_HINT if speaks_tls else "")
    dial.assert_called_once_with(("a", 1), 2.0)
    wrap.assert_called_once_with(dial.return_value.__enter__.return_value, server_hostname="a")
