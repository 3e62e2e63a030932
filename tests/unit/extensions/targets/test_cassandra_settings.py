"""Tests for the login, TLS settings and options with which the Cassandra driver is built."""

import os
import ssl
from unittest.mock import MagicMock, Mock

import psutil
import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra import OperationTimedOut, UnresolvableContactPoints
from cassandra.cluster import EXEC_PROFILE_DEFAULT
from cassandra.policies import HostDistance, RetryPolicy
from cassandra.query import tuple_factory

from kvctl.extensions.targets.cassandra import auth, connect_errors, connection
from kvctl.extensions.targets.cassandra.levels import named_level
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.store_url import parse_url
from kvctl_node.errors import IndeterminateError, InvalidRequestError, UnavailableError
from tests.support.cassandra_session import PERMISSIONS_UNCHECKED
from tests.unit.extensions.targets.handshake import shake_hands

URL = parse_url("cassandra://a:1,b:2")
TLS_ON = "[connection]\nssl = true\n"


@pytest.fixture(autouse=True)
def write(tmp_path, monkeypatch):
    """A function that writes a file in the `cqlsh` configuration directory."""

    def write_file(name, text, mode=0o600):
        path = tmp_path / ".cassandra" / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text, encoding="utf-8")
        path.chmod(mode)
        return path

    monkeypatch.setenv("HOME", str(tmp_path))
    return write_file


@pytest.fixture(autouse=True)
def driver(monkeypatch):
    """The class of the driver's cluster."""
    monkeypatch.setattr(connection, "DriverCluster", cluster := MagicMock())
    return cluster


@pytest.mark.parametrize(
    ("text", "password", "credentials", "cqlshrc", "expected"),
    [
        ("a", "", "password = p", "", None),
        ("a", "", "username = ann", "password = é", ("ann", "é")),
        ("a", "", "password = p", "username = bob", ("bob", "p")),
        ("a", "env", "username = ann\npassword = p", "", ("ann", "env")),
        ("bob@a", "", "username = ann\npassword = p", "username = bob\npassword = q", ("bob", "q")),
    ],
)
def test_the_user_and_the_password_each_come_from_the_first_source_that_has_one(
    write, text, password, credentials, cqlshrc, expected
):
    write("credentials", f"[plain_text_auth]\n{credentials}\n")
    write("cqlshrc", f"[auth_provider]\n{cqlshrc}\n")
    url = parse_url(f"cassandra://{text}")._replace(password=password)
    assert auth.load_credentials(url) == expected


def test_a_complete_login_needs_no_file(write):
    path = write("cqlshrc", "not a configuration file")
    assert auth.load_credentials(URL._replace(user="ann", password="p")) == ("ann", "p")
    with pytest.raises(InvalidRequestError, match=str(path)):
        auth.load_credentials(URL._replace(user="ann"))


@pytest.mark.parametrize("mode", [0o640, 0o604])
def test_a_credentials_file_that_others_can_read_is_named_with_its_fix(write, mode):
    path = write("credentials", "[plain_text_auth]\npassword = p\n", mode)
    with pytest.raises(InvalidRequestError, match=str(path)) as caught:
        auth.load_credentials(URL)
    assert f"`chmod 600 {path}`" in caught.value.hint


@pytest.mark.parametrize(
    ("servers", "is_own_user", "is_local"),
    [
        ("127.0.0.1:1,localhost:2", True, True),
        ("127.0.0.1:2", True, True),
        ("127.0.0.1:2", False, False),
        ("127.0.0.1:1", True, False),
        ("127.0.0.1:2,a:2", True, False),
        ("127.0.0.1:3", True, False),
    ],
)
def test_a_cluster_is_local_only_if_it_is_on_loopback_and_this_user_runs_it(
    monkeypatch, servers, is_own_user, is_local
):
    listeners = {
        2: Mock(uids=lambda: Mock(real=os.getuid() + (not is_own_user))),
        3: Mock(uids=Mock(side_effect=psutil.NoSuchProcess(3))),
    }
    monkeypatch.setattr(auth, "process_listening_at", lambda _, port: listeners.get(port))
    monkeypatch.setattr(auth, "process_arguments", {listeners[2]: ["-Dkvctl.directory=/c"]}.get)
    assert auth.is_local_cluster(parse_url(f"cassandra://{servers}")) is is_local


@pytest.mark.parametrize(
    ("cqlshrc", "variables", "is_accepted"),
    [
        (TLS_ON + "[ssl]\ncertfile = {0}/ca.pem", {}, True),
        (TLS_ON + "[ssl]\ncertfile = {0}/other-ca.pem", {}, False),
        (TLS_ON + "[certfiles]\nb = {0}/ca.pem", {}, True),
        (TLS_ON + "[certfiles]\na = {0}/other-ca.pem\nc = {0}/ca.pem", {}, False),
        ("", {"SSL_CERTFILE": "{0}/ca.pem"}, True),
        ("[ssl]\ncertfile = {0}/ca.pem", {"SSL_CERTFILE": "{0}/other-ca.pem"}, False),
        (TLS_ON, {"SSL_VALIDATE": "False"}, True),
        (
            TLS_ON + "[ssl]\nvalidate = false\ncertfile = {0}/other-ca.pem",
            {"SSL_VALIDATE": "true"},
            False,
        ),
    ],
)
def test_a_server_is_verified_against_the_configured_cas_but_not_by_name(
    write, certificates, monkeypatch, cqlshrc, variables, is_accepted
):
    write("cqlshrc", cqlshrc.format(certificates))
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(certificates))
    context = auth.load_tls_context(URL)
    if is_accepted:
        assert not shake_hands(context, certificates, "another.invalid")
    else:
        with pytest.raises(ssl.SSLCertVerificationError):
            shake_hands(context, certificates)


@pytest.mark.parametrize("files", ["pem\nuserkey = ~/.cassandra/key", "both"])
def test_the_client_certificate_is_presented(write, certificates, files):
    pem, key = ((certificates / f"client.{end}").read_text() for end in ("pem", "key"))
    for name, text in {"pem": pem, "key": key, "both": pem + key}.items():
        write(name, text)
    write("cqlshrc", f"{TLS_ON}[ssl]\nvalidate = false\nusercert = ~/.cassandra/{files}\n")
    assert shake_hands(auth.load_tls_context(URL), certificates)


@pytest.mark.parametrize("cqlshrc", ["[connection]\nssl = maybe", TLS_ON])
def test_unusable_tls_settings_name_their_file(write, cqlshrc):
    path = write("cqlshrc", cqlshrc)
    with pytest.raises(InvalidRequestError) as caught:
        auth.load_tls_context(URL)
    assert str(path) in caught.value.message + caught.value.hint


def test_the_driver_gets_the_login_the_timeouts_and_the_policies(driver, write):
    write("cqlshrc", f"{TLS_ON}[ssl]\nvalidate = false\n[authentication]\nusername = ann\n")
    url, options = URL._replace(password="p"), RequestOptions(timeout_s=3.0)
    session = connection.open_session(url, options, connect_timeout_s=7.0)
    assert session is driver.return_value.connect.return_value
    assert driver.call_args.args == ([("a", 1), ("b", 2)],)
    given = driver.call_args.kwargs
    assert (given["port"], given["endpoint_factory"]) == (1, None)
    assert (given["auth_provider"].username, given["auth_provider"].password) == ("ann", "p")
    assert (given["connect_timeout"], given["control_connection_timeout"]) == (7.0, 7.0)
    delays_s = given["reconnection_policy"].new_schedule()
    assert [next(delays_s) for _ in range(100)] == [connection.RECONNECT_S] * 100
    profile = given["execution_profiles"][EXEC_PROFILE_DEFAULT]
    assert (profile.request_timeout, profile.row_factory) == (3.0, tuple_factory)
    assert isinstance(profile.retry_policy, connection.NextHostRetryPolicy)
    assert profile.load_balancing_policy.local_dc == ""


def test_a_local_cluster_is_reached_directly_and_with_the_login_of_the_url(driver):
    url = URL._replace(is_managed=True, direct_host="direct", user="ann", password="p")
    connection.open_session(url, RequestOptions(dc="east"))
    given = driver.call_args.kwargs
    endpoints = [(end.address, end.port, end._direct_host) for end in driver.call_args.args[0]]
    assert endpoints == [("a", 1, "direct"), ("b", 2, "direct")]
    assert (given["endpoint_factory"]._direct_host, given["endpoint_factory"].port) == ("direct", 1)
    assert given["auth_provider"].username == "ann"
    profile = given["execution_profiles"][EXEC_PROFILE_DEFAULT]
    assert profile.request_timeout == connection.REQUEST_TIMEOUT_S
    assert profile.load_balancing_policy.distance(Mock(datacenter="west")) == HostDistance.IGNORED


def test_hosts_that_cannot_be_resolved_are_named(driver):
    driver.side_effect = UnresolvableContactPoints()
    with pytest.raises(UnavailableError, match="a, b"):
        connection.open_session(URL, RequestOptions())


@pytest.mark.parametrize(
    ("context", "is_managed", "hint"),
    [
        (Mock(), False, connect_errors.TLS_HINT),
        (None, False, connect_errors.ENABLE_TLS_HINT),
        (None, True, ""),
    ],
)
def test_a_closed_connection_suggests_tls_unless_the_cluster_is_local(
    driver, monkeypatch, context, is_managed, hint
):
    endpoint = Mock(resolve=lambda: ("a", 1))
    monkeypatch.setattr(connect_errors, "_speaks_tls", {("a", 1): True}.get)
    cluster = driver.return_value
    cluster.connect.side_effect = OSError()
    cluster.ssl_context, cluster.connect_errors = context, {endpoint: ConnectionResetError()}
    with pytest.raises(UnavailableError) as caught:
        connection.open_session(URL._replace(is_managed=is_managed), RequestOptions())
    assert (caught.value.hint, str(endpoint) in caught.value.message) == (hint, True)
    cluster.shutdown.assert_called_once()


@pytest.mark.parametrize(
    ("dc", "known", "family", "text"),
    [
        ("c", ["b", None, "a"], InvalidRequestError, ": a, b"),
        ("c", [None], UnavailableError, "timed out"),
        ("a", ["a"], UnavailableError, "timed out"),
        (None, ["a"], UnavailableError, "timed out"),
    ],
)
def test_a_failure_is_blamed_on_the_data_center_only_if_others_were_found(
    driver, dc, known, family, text
):
    cluster = driver.return_value
    cluster.connect.side_effect, cluster.connect_errors = OperationTimedOut(), {}
    cluster.metadata.all_hosts.return_value = [Mock(datacenter=name) for name in known]
    with pytest.raises(family) as caught:
        connection.open_session(URL, RequestOptions(dc=dc))
    assert text in caught.value.message + caught.value.hint


@pytest.mark.parametrize(
    ("is_up", "connects_after", "polls"), [(None, 2, 2), (True, 0, 0), (False, 9, 0), (True, 9, 5)]
)
def test_a_session_for_all_data_centers_waits_for_a_local_node(
    driver, monkeypatch, is_up, connects_after, polls
):
    sleeps, local = [], Mock(is_up=is_up)
    clock = Mock(monotonic=lambda: 100 + len(sleeps), sleep=lambda pause_s: sleeps.append(+pause_s))
    monkeypatch.setattr(connection, "time", clock)
    session = driver.return_value.connect.return_value
    session.cluster.profile_manager.default.load_balancing_policy.make_query_plan = lambda: [local]
    session.get_pool_state = lambda: [local if len(sleeps) >= connects_after else "remote"]
    connection.open_session(URL, RequestOptions(), all_dcs=True, connect_timeout_s=5)
    assert len(sleeps) == polls


def test_a_statement_that_timed_out_is_retried_once_on_another_node():
    policy = connection.NextHostRetryPolicy()
    retry, give_up = (RetryPolicy.RETRY_NEXT_HOST, None), (RetryPolicy.RETHROW, None)
    for on_timeout in (policy.on_read_timeout, policy.on_write_timeout):
        assert [on_timeout(retry_num=number) for number in range(2)] == [retry, give_up]
    assert (policy.on_request_error(), policy.on_unavailable()) == (retry, give_up)


def test_a_schema_change_tries_each_node_once():
    session = Mock(get_pool_state=lambda: dict.fromkeys("abc"))
    result = Mock(side_effect=PERMISSIONS_UNCHECKED)
    session.execute_async.return_value = Mock(attempted_hosts=["a"], result=result)
    with pytest.raises(UnavailableError):
        connection.apply_schema(session, ["CREATE"])
    assert result.call_count == 3
    session.execute_async.assert_called_with("CREATE", timeout=connection.SCHEMA_TIMEOUT_S)


@pytest.mark.parametrize("failure", [None, OperationTimedOut()])
def test_a_schema_change_is_indeterminate_until_all_nodes_have_it(failure):
    future = Mock(attempted_hosts=["a"], is_schema_agreed=False, result=Mock(side_effect=failure))
    with pytest.raises(IndeterminateError, match="timed out" if failure else "CREATE") as caught:
        connection.apply_schema(Mock(execute_async=Mock(return_value=future)), ["CREATE"])
    assert failure or "try again" in caught.value.hint


def test_an_unknown_level_is_rejected_with_the_known_ones():
    assert named_level("each") == "EACH_QUORUM"
    with pytest.raises(InvalidRequestError, match="'most'") as caught:
        named_level("most")
    assert "local, quorum, each" in caught.value.hint
