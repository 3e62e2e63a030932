"""Tests for the etcd driver's login, failover and requests, against servers in memory."""

import json
from contextlib import ExitStack, closing
from types import SimpleNamespace

import pytest

from kvctl.extensions.targets import etcd
from kvctl.extensions.targets.base import ChangedError, StoreRecord
from kvctl.extensions.targets.connect_errors import PERMISSION_HINT
from kvctl.text.store_url import LOGIN_HINT, parse_url
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError
from tests.unit.extensions.targets.fake_etcd import FakeEtcd, error

SERVERS = "a:1,b:2,c:3"
DENIED = error(7, "etcdserver: permission denied")
EXPIRED = error(16, "etcdserver: invalid auth token")
TIMED_OUT = error(14, "etcdserver: request timed out")


@pytest.fixture(autouse=True)
def cluster(monkeypatch):
    """The servers. The test fails if it leaves a connection to them open."""
    monkeypatch.setattr(etcd, "time", SimpleNamespace(time=lambda: 1000.0, monotonic=lambda: 50.0))
    yield (fake := FakeEtcd(monkeypatch))
    assert all(connection.is_closed for connection in fake.connections)


@pytest.fixture
def connect(cluster):
    """A function that returns a store for a login such as `ann:pw@`."""
    with ExitStack() as stack:
        yield lambda login="": stack.enter_context(
            closing(etcd.EtcdStore(parse_url(f"etcd://{login}{SERVERS}")))
        )


def servers_asked(cluster):
    return "".join(server[0] for server, _, _ in cluster.requests)


@pytest.mark.parametrize("scheme", ["etcd", "etcds"])
def test_a_connection_has_the_timeout_and_tls_settings_of_the_url(cluster, monkeypatch, scheme):
    url = parse_url(f"{scheme}://b:2")._replace(timeout_s=7.0)
    monkeypatch.setattr(etcd, "tls_context", {url: "context"}.get)
    etcd.request_server("b:2", "maintenance/status", {}, url)
    [connection] = cluster.connections
    assert (connection.is_secure, servers_asked(cluster)) == (url.uses_tls, "b")
    assert connection.options == {"timeout": 7.0} | ({"context": "context"} if url.uses_tls else {})


@pytest.mark.parametrize("password", ["s3cret", None], ids=["required", "disabled"])
def test_one_login_serves_many_requests(cluster, connect, password):
    cluster.password = password
    store = connect("ann:s3cret@")
    store.write("k", b"v")
    assert store.read("k").values == (b"v",)
    assert [path for _, path, _ in cluster.requests] == ["auth/authenticate", "kv/txn", "kv/range"]


def test_a_wrong_password_is_tried_once_and_not_printed(cluster, connect):
    cluster.password = "other"
    with pytest.raises(UnavailableError, match=r"a:1.*failed for \.\.\.$") as caught:
        connect("ann:s3cret@").write("k", b"v")
    assert (caught.value.hint, len(cluster.requests)) == (LOGIN_HINT, 1)


def test_a_token_that_the_server_repeats_is_not_printed(cluster, connect):
    cluster.password = "pw"
    cluster.scripted["kv/range"] = [(502, b"bad header token1")]
    with pytest.raises(UnavailableError, match=r"502: bad header \.\.\.$"):
        connect("ann:pw@").read("k")


def test_a_write_is_repeated_after_a_new_login_if_its_token_has_expired(cluster, connect):
    cluster.password = "pw"
    store = connect("ann:pw@")
    store.write("k", b"1")
    cluster.tokens.clear()
    store.write("k", b"2")
    assert (store.read("k"), set(servers_asked(cluster))) == (((b"2",), 2), {"a"})


@pytest.mark.parametrize(
    ("login", "step_s", "attempts"),
    [("", 0, 1), ("ann:pw@", 0, 5), ("ann:pw@", 5, 3), ("ann:pw@", 60, 2)],
)
def test_logins_are_limited_in_number_and_time_but_one_is_always_tried(
    cluster, connect, monkeypatch, login, step_s, attempts
):
    clock = iter(50 + step * step_s for step in range(20))
    monkeypatch.setattr(etcd, "time", SimpleNamespace(monotonic=clock.__next__))
    monkeypatch.setattr(etcd, "LOGINS_MAX", 4)
    cluster.scripted["kv/txn"] = [EXPIRED] * 10
    with pytest.raises(etcd.RefusedError):
        connect(login).write("k", b"v")
    assert len(cluster.scripted["kv/txn"]) == 10 - attempts


@pytest.mark.parametrize(
    ("response", "is_rejected", "reason", "remedy"),
    [
        (DENIED, True, "permission denied", PERMISSION_HINT),
        (error(3, "etcdserver: user name is empty"), True, "user name", LOGIN_HINT),
        (error(8, "database space exceeded"), True, "400: database space", ""),
        ((503, b'{"error": "etcdserver: no leader", "message": "x"}'), True, "no leader", ""),
        ((400, b"CommonName of client is ignored\n"), False, "ignored", "without a CN"),
        (TIMED_OUT, False, "timed out", ""),
        ((500, b"{}"), False, "500: {}", ""),
        ((502, b"Bad \xff Gateway"), False, "Gateway", ""),
        ((502, b'{"message": "Passerelle erron\xe9e"}'), False, "Passerelle", ""),
        ((200, b"[]"), False, "etcd response", "2379"),
        (TimeoutError("timed out"), False, "timed out", ""),
    ],
)
def test_a_failed_write_is_sent_once_and_is_indeterminate_unless_it_was_rejected(
    cluster, connect, response, is_rejected, reason, remedy
):
    store = connect()
    cluster.scripted["kv/txn"] = [response]
    with pytest.raises(StoreError, match=f"a:1.*{reason}") as caught:
        store.write("k", b"v")
    assert isinstance(caught.value, UnavailableError if is_rejected else IndeterminateError)
    assert remedy in caught.value.hint
    assert bool(caught.value.hint) == bool(remedy)
    assert store.read("k") == ((), 0)
    assert servers_asked(cluster) == ("aa" if is_rejected else "ab")


def test_a_read_that_times_out_is_unavailable_but_an_expiring_write_is_indeterminate(
    cluster, connect
):
    cluster.scripted.update({"kv/range": [TIMED_OUT], "kv/put": [TIMED_OUT]})
    with pytest.raises(UnavailableError):
        connect().read("k")
    with pytest.raises(IndeterminateError):
        connect().write_expiring("k", b"v", 2_000_000)


def test_a_login_without_a_token_is_not_from_etcd(cluster, connect):
    cluster.scripted["auth/authenticate"] = [(200, b"{}")]
    with pytest.raises(UnavailableError, match="a:1 did not return an etcd response"):
        connect("ann:pw@").read("k")


def test_a_write_skips_the_servers_that_refuse_connections(cluster, connect):
    cluster.down = {"a:1"}
    connect().write("k", b"v")
    cluster.down = {"a:1", "b:2"}
    connect().write("k", b"v")
    cluster.down = set(SERVERS.split(","))
    with pytest.raises(UnavailableError, match=r"c:3.*refused"):
        connect().write("k", b"v")
    assert servers_asked(cluster) == "bc"


def test_a_connection_that_the_server_has_closed_is_replaced_before_a_write(cluster, connect):
    store = connect()
    store.read("k")
    cluster.connections[0].peer.close()
    store.write("k", b"v")
    assert (len(cluster.connections), servers_asked(cluster)) == (2, "aa")


def test_a_conditional_write_applies_only_over_the_revision_that_was_read(connect):
    store = connect()
    absent = store.read("k")
    store.write("k", b"", over=absent)
    with pytest.raises(ChangedError, match="key k"):
        store.write("k", b"lost", over=absent)
    present = store.read("k")
    assert present == ((b"",), 1)
    store.write("k", None, over=present)
    assert store.read("k") == absent


def test_a_read_on_one_server_asks_for_its_local_data(cluster, connect):
    connect().write("k", b"v")
    assert connect().read("k", node="c:3").values == (b"v",)
    assert cluster.requests[-1] == ("c:3", "kv/range", {"key": "aw==", "serializable": True})


@pytest.mark.parametrize("prefix", ["", "a", "a\udcff", "aX", "\udcff"])
def test_keys_and_records_are_listed_in_pages(cluster, connect, monkeypatch, prefix):
    monkeypatch.setattr(etcd, "KEYS_PER_PAGE", 2)
    monkeypatch.setattr(etcd, "RECORDS_PER_PAGE", 3)
    keys = [b"0", b"a", b"a\0", b"a1", b"aX", b"aY", b"a\xff", b"a\xff1", b"b", b"\xff\xff"]
    cluster.entries = {key: {} for key in keys}
    expected = [key for key in keys if key.startswith(prefix.encode(errors="surrogateescape"))]
    assert list(connect().keys(prefix)) == expected
    assert [body["keys_only"] for *_, body in cluster.requests] == [True] * -(-len(expected) // 2)
    cluster.requests.clear()
    assert list(connect().records(prefix)) == [StoreRecord(key, (b"",)) for key in expected]
    assert sum("limit" not in body for *_, body in cluster.requests) == -(-len(expected) // 3)


def test_a_lease_never_ends_before_the_expiry_time(cluster, connect):
    store = connect()
    for key, expires_ms in {"a": 1_004_200, "b": 999_000, "c": 1_009_000, "d": 1_009_000}.items():
        store.write_expiring(key, key.encode(), expires_ms)
    assert list(cluster.leases.values()) == [5, 1, 9, 9]
    cluster.leases.update({"3": 0, "4": -1})
    assert list(store.records("")) == [
        StoreRecord(b"a", (b"a",), 1_006_000),
        StoreRecord(b"b", (b"b",), 1_002_000),
        StoreRecord(b"c", (b"c",), 1_001_000),
    ]


def open_target():
    return etcd.EtcdTarget(parse_url(f"etcd://{SERVERS}"))


def test_a_target_spreads_its_clients_over_the_servers_that_responded(cluster):
    cluster.down = {"b:2"}
    target = open_target()
    assert target.nodes == target.readers == ("a:1", "b:2", "c:3")
    assert ["b:2" in failure.message for failure in target.connect_errors] == [True]
    cluster.down = set()
    cluster.requests.clear()
    for _ in range(3):
        with closing(target.open_store()) as store:
            store.read("k")
    assert servers_asked(cluster) == "cac"


@pytest.mark.parametrize(
    ("response", "remedy"),
    [((200, b"{}"), "2379"), (EXPIRED, LOGIN_HINT), (OSError("EOF"), "etcds")],
)
def test_a_target_without_a_usable_server_reports_all_of_them(cluster, response, remedy):
    cluster.scripted["maintenance/status"] = [response] * 3
    with pytest.raises(UnavailableError, match=r"a:1.*b:2.*c:3") as caught:
        open_target()
    assert remedy in caught.value.hint


def test_a_proxy_that_rejects_the_login_does_not_ask_for_the_given_password(cluster):
    cluster.scripted["maintenance/status"] = [(401, b"authorization required")] * 3
    with pytest.raises(UnavailableError) as caught:
        etcd.EtcdTarget(parse_url(f"etcd://ann:s3cret@{SERVERS}"))
    assert caught.value.hint == "check the user name and password"


def test_an_ordinary_user_can_connect_but_not_monitor(cluster):
    cluster.scripted["maintenance/status"] = [DENIED] * 4 + [TIMED_OUT]
    target = open_target()
    assert target.connect_errors == ()
    for needs_root in (True, False):
        with pytest.raises(UnavailableError, match="a:1") as caught:
            target.require_monitoring()
        assert ("root" in caught.value.hint) == needs_root
    target.require_monitoring()


@pytest.mark.parametrize(("later", "is_blocked"), [((9, 9, 10), False), ((9, 8, 10), True)])
def test_servers_have_converged_once_all_have_reached_the_highest_index(cluster, later, is_blocked):
    target = open_target()
    cluster.scripted["maintenance/status"] = [
        (200, json.dumps({"raftAppliedIndex": str(index)}).encode()) for index in (7, 9, 8, *later)
    ]
    assert bool(target.convergence_blocker()) == is_blocked
