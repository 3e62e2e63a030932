"""Tests for the settings that redis-py gets from a URL, and for the meaning of its errors."""

import ssl
from unittest.mock import MagicMock, Mock

import pytest
from redis import Connection
from redis import exceptions as failures

from kvctl.extensions.targets import redis_clients
from kvctl.extensions.targets.connect_errors import LOGIN_REJECTED, PERMISSION_HINT
from kvctl.extensions.targets.redis_errors import find_cause, unavailable_error
from kvctl.text.store_url import LOGIN_HINT, parse_url
from kvctl_node.errors import UnavailableError
from tests.unit.extensions.targets.test_rejections import cluster_error

URL = parse_url("redis://ann:s3cret@a:1,b:2/3")._replace(timeout_s=7.0)


@pytest.fixture(autouse=True)
def open_socket(monkeypatch):
    """The function with which redis-py opens a TCP connection."""
    monkeypatch.setattr(Connection, "_connect", function := Mock())
    return function


def connection_of(client):
    return client.connection_pool.make_connection()


def test_a_standalone_client_has_the_first_server_and_the_settings_of_the_url():
    made = connection_of(redis_clients.open_client(URL, is_cluster=False))
    assert (type(made), made.host, made.port, made.db) == (Connection, "a", 1, 3)
    assert (made.username, made.password, made.protocol) == ("ann", "s3cret", 2)
    assert (made.socket_timeout, made.socket_connect_timeout) == (7.0, 7.0)


def test_a_bare_url_selects_the_first_database_without_a_login():
    made = connection_of(redis_clients.server_client("b:2", parse_url("redis://a:1")))
    assert (made.host, made.db, made.username, made.password) == ("b", 0, None, None)


def test_a_failed_command_is_never_sent_again():
    retry = redis_clients.server_client("a:1", URL).connection_pool.connection_kwargs["retry"]
    send = Mock(side_effect=failures.ConnectionError())
    with pytest.raises(failures.ConnectionError):
        retry.call_with_retry(send, Mock())
    assert send.call_count == 1


@pytest.mark.parametrize(("first", "host"), [("a:1", "a"), ("[::1]:1", "::1")])
def test_a_cluster_client_starts_from_every_server(monkeypatch, first, host):
    monkeypatch.setattr(redis_clients, "RedisCluster", dict)
    given = redis_clients.open_client(URL._replace(servers=(first, "b:2")), is_cluster=True)
    assert [(node.host, node.port) for node in given["startup_nodes"]] == [(host, 1), ("b", 2)]
    assert (given["url"], given["password"]) == (f"redis://{first}", "s3cret")


@pytest.mark.parametrize(
    ("error", "summary", "hint"),
    [
        (failures.AuthenticationError("not s3cret"), "login", LOGIN_HINT),
        (failures.NoPermissionError("not s3cret"), "denied", PERMISSION_HINT),
        (failures.ResponseError("Authentication required, not s3cret"), "unavailable", LOGIN_HINT),
        (failures.ResponseError("not s3cret, with args beginning with: s3\nc"), "unavailable", ""),
        (cluster_error(failures.NoPermissionError("not s3cret")), "unavailable", PERMISSION_HINT),
    ],
)
def test_an_error_names_the_server_and_a_remedy_but_not_the_password(
    monkeypatch, error, summary, hint
):
    client = MagicMock(**{"__exit__.return_value": False})
    monkeypatch.setattr(redis_clients, "server_client", opened := Mock(return_value=client))
    with pytest.raises(UnavailableError) as caught, redis_clients.connect("b:2", URL):
        raise error
    opened.assert_called_once_with("b:2", URL)
    assert caught.value.message.startswith("b:2 ")
    assert summary in caught.value.message
    assert caught.value.message.endswith("not ...")
    assert (caught.value.hint, caught.value.cause == LOGIN_REJECTED) == (hint, hint == LOGIN_HINT)
    assert "s3" not in f"{error} {error.__cause__}"


def test_an_error_of_the_operating_system_keeps_its_code():
    error = OSError(111, "refused")
    assert "refused" in unavailable_error("failed", error, URL).message
    assert error.args == (111, "refused")


def verification_error(code):
    error = ssl.SSLCertVerificationError()
    error.verify_code = code
    return error


def test_a_bad_certificate_is_found_anywhere_among_the_causes():
    bad, kind = verification_error(20), ssl.SSLCertVerificationError
    assert find_cause(cluster_error(failures.ConnectionError(), bad), kind) is bad
    assert find_cause(cluster_error(failures.ConnectionError(), ssl.SSLError()), kind) is None


class Member:
    """A member of a Redis Cluster whose certificate has one name."""

    def __init__(self, monkeypatch, address, listed, code=62):
        self.tried, self._listed, self._code = [], listed, code
        url = parse_url("rediss://seed:1")._replace(
            seeds=("seed:1", "other:2"), announced_names=(("ip:3", "third"), ("ip:4", "fourth"))
        )
        monkeypatch.setattr(redis_clients, "tls_context", {url: self}.get)
        self.connect = connection_of(redis_clients.server_client(address, url))._connect

    def wrap_socket(self, opened, *, server_hostname):
        self.tried.append(server_hostname)
        if server_hostname != self._listed:
            error = verification_error(self._code)
            error.name = server_hostname
            raise error
        return opened


@pytest.mark.parametrize(
    ("address", "names"),
    [
        ("seed:1", ["seed"]),
        ("ip:3", ["third", "ip", "seed", "other"]),
        ("seed:5", ["seed", "other"]),
    ],
)
def test_a_member_must_have_its_own_name_or_one_from_the_url(monkeypatch, address, names):
    member = Member(monkeypatch, address, listed="fourth")
    with pytest.raises(ssl.SSLCertVerificationError) as caught:
        member.connect()
    assert (member.tried, caught.value.name) == (names, names[0])


def test_the_name_that_a_member_had_is_tried_first_the_next_time(monkeypatch, open_socket):
    member = Member(monkeypatch, "ip:3", listed="seed")
    assert member.connect() is member.connect() is open_socket.return_value
    assert member.tried == ["third", "ip", "seed", "seed"]


def test_no_other_name_is_tried_if_the_issuer_is_unknown(monkeypatch):
    member = Member(monkeypatch, "ip:3", listed="seed", code=20)
    with pytest.raises(ssl.SSLCertVerificationError):
        member.connect()
    assert member.tried == ["third"]
