"""Tests for the Cassandra adapter's consistency levels, credentials and failures.

The tests need no server.
"""

import ssl
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

pytest.importorskip("cassandra", reason="the driver of Cassandra is not installed")

from cassandra import (
    ConsistencyLevel,
    InvalidRequest,
    OperationTimedOut,
    ReadFailure,
    Unauthorized,
    Unavailable,
    WriteTimeout,
)
from cassandra.cluster import NoHostAvailable
from cassandra.connection import ConnectionShutdown
from cassandra.policies import HostDistance
from cassandra.protocol import OverloadedErrorMessage

from kvctl.extensions.cassandra.connection import Connection
from kvctl.extensions.cassandra.local.processes import PROXY, python_command
from kvctl.extensions.check.guarantees import Guarantee
from kvctl.extensions.targets.cassandra import connection
from kvctl.extensions.targets.cassandra.auth import load_credentials, load_tls_context
from kvctl.extensions.targets.cassandra.failures import translate_error
from kvctl.extensions.targets.cassandra.replicas import UnknownTraceFormatError, replicas_differ
from kvctl.extensions.targets.cassandra.routing import routing_policy
from kvctl.extensions.targets.cassandra.target import (
    CassandraTarget,
    quorum_guarantees,
    resolve_levels,
)
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.store_url import parse_url
from kvctl_node.config import QuorumConfig
from kvctl_node.errors import IndeterminateError, InvalidRequestError, StoreError, UnavailableError
from tests.support.cassandra_session import DENIED, PERMISSIONS_UNCHECKED, RingSession


@pytest.mark.parametrize(
    ("asked", "copies", "levels"),
    [
        (RequestOptions(), 3, ("QUORUM", "QUORUM", 2, 2)),
        (RequestOptions(r=1, w=3), 3, ("ONE", "THREE", 1, 3)),
        (RequestOptions(r=2), 3, ("TWO", "QUORUM", 2, 2)),
        (RequestOptions(r=4, w=6), 6, ("QUORUM", "ALL", 4, 6)),
        (RequestOptions(level="local"), 6, ("LOCAL_QUORUM", "LOCAL_QUORUM", 4, 4)),
        (RequestOptions(level="each"), 6, ("EACH_QUORUM", "EACH_QUORUM", 4, 4)),
    ],
)
def test_r_w_and_level_become_consistency_levels(
    asked: RequestOptions, copies: int, levels: tuple[str, str, int, int]
) -> None:
    assert resolve_levels(asked, copies) == levels


@pytest.mark.parametrize(
    ("asked", "copies", "nearest"),
    [
        (RequestOptions(w=4), 3, "-w 3 for the nearest level, THREE"),
        (RequestOptions(r=2), 1, "-r 1 for the nearest level, ONE"),
        (RequestOptions(w=4), 9, "-w 5 for the nearest level, QUORUM"),
        (RequestOptions(w=6), 9, "-w 9 for the nearest level, ALL"),
    ],
)
def test_quorum_without_a_matching_level_suggests_the_nearest(
    asked: RequestOptions, copies: int, nearest: str
) -> None:
    with pytest.raises(InvalidRequestError) as caught:
        resolve_levels(asked, copies)
    assert nearest in caught.value.hint


@pytest.mark.parametrize(
    ("options", "level"),
    [
        (RequestOptions(), "LOCAL_QUORUM"),
        (RequestOptions(level="each"), "EACH_QUORUM"),
        (RequestOptions(w=1), "ONE"),
    ],
)
def test_options_override_the_level_in_the_url_of_a_target(
    monkeypatch: pytest.MonkeyPatch, options: RequestOptions, level: str
) -> None:
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.target.open_session", Mock(return_value=RingSession())
    )
    target = CassandraTarget(parse_url("cassandra://a?dc=east&level=local"), options)
    assert target._levels.write == level


def test_only_overlapping_quorums_guarantee_recency() -> None:
    assert Guarantee.RECENCY in quorum_guarantees(QuorumConfig(3, 2, 2, "strict"))
    assert Guarantee.RECENCY not in quorum_guarantees(QuorumConfig(3, 1, 2, "strict"))


def test_requests_rotate_over_all_replicas_to_expose_stale_ones() -> None:
    replicas = [Mock(name=name, datacenter="dc1") for name in ("a", "b", "c")]
    metadata = Mock(get_replicas=lambda keyspace, key: list(replicas))
    policy = routing_policy("dc1")
    policy.populate(Mock(metadata=metadata), replicas)
    request = SimpleNamespace(keyspace="kvctl", routing_key=b"k")
    coordinators = {next(policy.make_query_plan(query=request)) for _ in range(100)}
    assert coordinators == set(replicas)


def test_concurrent_query_plans_each_visit_every_replica_before_other_nodes() -> None:
    *replicas, other = hosts = [Mock(name=name, datacenter="dc1") for name in "abcd"]
    policy = routing_policy("dc1")
    policy.populate(Mock(metadata=Mock(get_replicas=lambda keyspace, key: replicas)), hosts)
    request = SimpleNamespace(keyspace="kvctl", routing_key=b"k")
    plans = [policy.make_query_plan(query=request) for _ in range(100)]
    first_hosts = [next(plan) for plan in plans]
    for first, (second, third, last) in zip(first_hosts, plans, strict=True):
        assert ({first, second, third}, last) == (set(replicas), other)


@pytest.mark.usefixtures("home")
def test_an_interrupted_connect_shuts_down_the_driver(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Mock(connect=Mock(side_effect=KeyboardInterrupt))
    monkeypatch.setattr(connection, "DriverCluster", Mock(return_value=cluster))
    with pytest.raises(KeyboardInterrupt):
        connection.open_session(URL, RequestOptions())
    cluster.shutdown.assert_called_once()


@pytest.mark.usefixtures("home")
def test_an_unknown_data_center_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Mock()
    cluster.metadata.all_hosts.return_value = [Mock(datacenter="a"), Mock(datacenter="b")]
    monkeypatch.setattr(connection, "DriverCluster", Mock(return_value=cluster))
    with pytest.raises(InvalidRequestError, match="unknown data center 'c'"):
        Connection(URL, lambda *_: None, dc="c").hosts()
    cluster.shutdown.assert_called_once()


@pytest.mark.usefixtures("home")
def test_a_target_connects_to_other_data_centers(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Mock(return_value=Mock(connect=Mock(side_effect=KeyboardInterrupt)))
    monkeypatch.setattr(connection, "DriverCluster", cluster)
    with pytest.raises(KeyboardInterrupt):
        CassandraTarget(URL, RequestOptions(dc="a"))
    [profile] = cluster.call_args.kwargs["execution_profiles"].values()
    assert profile.load_balancing_policy.distance(Mock(datacenter="b")) == HostDistance.REMOTE


@pytest.mark.usefixtures("home")
def test_a_closed_connection_does_not_reconnect(monkeypatch: pytest.MonkeyPatch) -> None:
    cluster = Mock()
    monkeypatch.setattr(connection, "DriverCluster", cluster)
    closed = Connection(URL, lambda *_: None)
    closed.close()
    with pytest.raises(InvalidRequestError, match="closed"):
        closed.hosts()
    cluster.assert_not_called()


def test_a_driver_without_an_event_loop_is_reported_with_a_remedy() -> None:
    program = (
        "import sys; sys.modules['asyncore'] = sys.modules['cassandra.io.libevwrapper'] = None\n"
        "from kvctl.extensions.targets.registry import open_target\n"
        "from kvctl_node.errors import InvalidRequestError\n"
        "try: open_target('cassandra://unused.invalid')\n"
        "except InvalidRequestError as error: print(error.hint)"
    )
    result = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, text=True, check=False
    )
    assert " pyasyncore`" in result.stdout, result.stderr


# ------------------------------------------------------------ replica comparison


def session_with_trace(*events: str) -> Mock:
    session = Mock()
    trace = session.execute_async.return_value.get_query_trace.return_value
    trace.events = [SimpleNamespace(description=event) for event in events]
    return session


@pytest.mark.parametrize(
    ("events", "differ"),
    [
        (["reading digest from /127.0.0.2:7000"], False),
        (["reading data from /127.0.0.2:7000"], False),
        (["reading digest from /127.0.0.2:7000", "Digest mismatch: Mismatch for key k"], True),
    ],
)
def test_replicas_are_compared_by_the_trace_of_a_read_at_all(
    events: list[str], *, differ: bool
) -> None:
    session = session_with_trace(*events)
    assert replicas_differ(session, "kvctl.records", b"k") is differ
    assert session.execute_async.call_args.args[0].consistency_level == ConsistencyLevel.ALL


def test_an_unfamiliar_trace_is_not_evidence_that_replicas_agree() -> None:
    with pytest.raises(UnknownTraceFormatError):
        replicas_differ(session_with_trace("Parsing a statement"), "kvctl.records", b"k")


# ------------------------------------------------------------ failures

A, B = "one server", "another"
LOST = ConnectionShutdown("closed")


@pytest.mark.parametrize(
    ("error", "sent_to", "family"),
    [
        (Unavailable("", 4, 2, 1), [A], UnavailableError),
        (Unavailable("", 4, 2, 1), [A, B], IndeterminateError),
        (WriteTimeout("", write_type=0), [A], IndeterminateError),
        (OperationTimedOut(), [A], IndeterminateError),
        (InvalidRequest("the key is too long"), [A], InvalidRequestError),
        (Unauthorized("no"), [A], UnavailableError),
        (Unauthorized("no"), [A, B], IndeterminateError),
        (NoHostAvailable("", {A: LOST}), [], UnavailableError),
        (NoHostAvailable("", {A: LOST, B: LOST}), [A], IndeterminateError),
        (NoHostAvailable("", {A: OverloadedErrorMessage(0, "", {})}), [A], UnavailableError),
    ],
)
def test_failed_write_is_classified_as_rejected_or_indeterminate(
    error: Exception, sent_to: Sequence[str], family: type[StoreError]
) -> None:
    future = SimpleNamespace(attempted_hosts=sent_to)
    assert type(translate_error(error, future, writes=True)) is family


@pytest.mark.parametrize(
    ("error", "told"),
    [
        (OverloadedErrorMessage(0, "Too many requests", {}), "Too many requests"),
        (OperationTimedOut(), "timed out waiting for a server to respond"),
        (Unavailable("", 4, 2, 1), "not enough replicas are up (2 required, 1 alive)"),
        (NoHostAvailable("", {}), "no server is reachable"),
        (NoHostAvailable("", {A: LOST}), "one server is unavailable: closed"),
        (
            NoHostAvailable(
                "", {A: LOST, B: WriteTimeout("", 0, required_responses=3, received_responses=2)}
            ),
            "timed out waiting for replicas (3 required, 2 responded)",
        ),
        (ReadFailure('code=1300 message="Failed" info={"failures": 1}'), "Failed"),
        (Unauthorized('code=2100 message="You may not"'), "You may not"),
    ],
)
def test_failed_read_is_unavailable_with_a_readable_message(error: Exception, told: str) -> None:
    failure = translate_error(error, SimpleNamespace(attempted_hosts=[A]), writes=False)
    assert (type(failure), failure.message) == (UnavailableError, told)


def test_a_guardrail_stops_a_load_before_its_first_write(monkeypatch: pytest.MonkeyPatch) -> None:
    session = RingSession()
    session.prepare = Mock(side_effect=InvalidRequest("Guardrail user_timestamps violated"))
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.target.open_session", Mock(return_value=session)
    )
    monkeypatch.setattr(
        "kvctl.extensions.targets.cassandra.schema.missing_definition", lambda *_: []
    )
    with pytest.raises(InvalidRequestError):
        CassandraTarget(URL, RequestOptions()).create_schema()


def test_a_schema_change_skips_a_node_that_cannot_check_permissions() -> None:
    session = Mock(get_pool_state=lambda: dict.fromkeys("abc"))
    results = Mock(side_effect=[PERMISSIONS_UNCHECKED, None, DENIED])
    session.execute_async.return_value = Mock(attempted_hosts=[A], result=results)
    with pytest.raises(UnavailableError):
        connection.apply_schema(session, ["allowed", "denied"])
    sent = [call.args[0] for call in session.execute_async.call_args_list]
    assert sent == ["allowed", "allowed", "denied"]


# ------------------------------------------------------------ login


URL = parse_url("cassandra://a")


@pytest.fixture
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The `cqlsh` configuration directory."""
    monkeypatch.setenv("HOME", str(tmp_path))
    for name in ("CASSANDRA_USERNAME", "CASSANDRA_PASSWORD", "SSL_CERTFILE", "SSL_VALIDATE"):
        monkeypatch.delenv(name, raising=False)
    (tmp_path / ".cassandra").mkdir()
    return tmp_path / ".cassandra"


def write_file(path: Path, text: str, mode: int = 0o600) -> None:
    path.write_text(text)
    path.chmod(mode)


def test_credentials_come_from_the_environment_or_the_cqlsh_file(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    url = "cassandra://a"
    assert load_credentials(parse_url(url)) is None
    write_file(home / "credentials", "[PlainTextAuthProvider]\nusername = fred\npassword = 50%x\n")
    assert load_credentials(parse_url(url)) == ("fred", "50%x")
    assert load_credentials(parse_url("cassandra://fred@a")) == ("fred", "50%x")
    assert load_credentials(parse_url("cassandra://eve@a")) == ("eve", "")
    monkeypatch.setenv("CASSANDRA_USERNAME", "ann")
    monkeypatch.setenv("CASSANDRA_PASSWORD", "pw")
    assert load_credentials(parse_url(url)) == ("ann", "pw")


@pytest.mark.parametrize(
    ("text", "mode"), [("[plain_text_auth]\npassword = s3cret\n", 0o644), ("s3cret\n", 0o600)]
)
def test_insecure_or_malformed_credentials_file_is_rejected_without_leaking(
    text: str, mode: int, home: Path
) -> None:
    write_file(home / "credentials", text, mode)
    with pytest.raises(InvalidRequestError) as caught:
        load_credentials(parse_url("cassandra://a"))
    assert "s3cret" not in f"{caught.value.message} {caught.value.hint}"
    assert caught.value.__cause__ is None


def test_tls_is_configured_from_cqlshrc(home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    assert load_tls_context(URL) is None
    write_file(home / "cqlshrc", "[connection]\nssl = true\n")
    with pytest.raises(InvalidRequestError, match="requires a CA certificate"):
        load_tls_context(URL)
    write_file(home / "cqlshrc", "[connection]\nssl = true\n[ssl]\nvalidate = false\n")
    context = load_tls_context(URL)
    assert context is not None
    assert context.verify_mode is ssl.CERT_NONE
    monkeypatch.setenv("SSL_CERTFILE", str(home / "missing.pem"))
    with pytest.raises(InvalidRequestError, match="cannot load a TLS certificate"):
        load_tls_context(URL)


def test_cqlshrc_supplies_the_login_unless_a_credentials_file_does(home: Path) -> None:
    write_file(home / "cqlshrc", "[authentication]\nusername = fred\npassword = 50%x\n")
    assert load_credentials(URL) == ("fred", "50%x")
    assert load_credentials(parse_url("cassandra://eve@a")) == ("eve", "")
    write_file(
        home / "cqlshrc", "[authentication]\nusername = fred\ncredentials = ~/.cassandra/other\n"
    )
    write_file(home / "other", "[PlainTextAuthProvider]\nusername = ann\npassword = pw\n")
    assert load_credentials(URL) == ("ann", "pw")


PROXY_TAG = python_command(Mock(path=Path("/c")), PROXY, "proxy")[1]
LISTENER = """
import socket, sys
server = socket.create_server(("127.0.0.1", 0))
print(server.getsockname()[1], flush=True)
sys.stdin.read()
"""


@pytest.mark.parametrize(
    ("tag", "uses_cqlshrc"), [("-Dkvctl.directory=/c", False), (PROXY_TAG, False), ("", True)]
)
def test_cqlshrc_applies_to_any_loopback_server_but_a_local_node(
    home: Path, monkeypatch: pytest.MonkeyPatch, tag: str, uses_cqlshrc: bool
) -> None:
    settings = "[connection]\nssl = true\n[ssl]\nvalidate = false\n[authentication]\nusername = a\n"
    write_file(home / "cqlshrc", settings)
    monkeypatch.setattr(connection, "DriverCluster", cluster := Mock())
    command = [sys.executable, "-c", LISTENER, tag]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as server:
        url = parse_url(f"cassandra://127.0.0.1:{int(server.stdout.readline())}")
        connection.open_session(url, RequestOptions())
    for option in ("ssl_context", "auth_provider"):
        assert (cluster.call_args.kwargs[option] is not None) is uses_cqlshrc


def test_a_malformed_cqlshrc_does_not_affect_a_local_cluster(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    write_file(home / "cqlshrc", "not a configuration file")
    monkeypatch.setenv("SSL_CERTFILE", str(home / "missing.pem"))
    monkeypatch.setattr(connection, "DriverCluster", cluster := Mock())
    connection.open_session(URL._replace(is_managed=True), RequestOptions())
    assert cluster.call_args.kwargs["ssl_context"] is None
