"""Tests for finding out what is behind a Redis address, with scripted servers."""

import ssl
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest
from redis import exceptions as failures

from kvctl.extensions.targets import redis_clients, redis_discovery
from kvctl.extensions.targets.connect_errors import PERMISSION_HINT
from kvctl.extensions.targets.redis_discovery import discover
from kvctl.text.store_url import LOGIN_HINT, parse_url
from kvctl_node.errors import UnavailableError


@dataclass
class Server(AbstractContextManager):
    """A server, and also the client that is connected to it."""

    mode: str = "standalone"
    allows_info: bool = True
    password: str = ""
    members: dict = field(default_factory=dict)
    routed: tuple[str, ...] = ()
    """The addresses in the slot map."""
    failure: Exception | None = None
    routing_failure: Exception | None = None
    replication: dict = field(default_factory=lambda: {"connected_slaves": 2})

    def __exit__(self, *exception):
        pass

    def connect(self, url):
        if self.failure:
            raise self.failure
        if url.password != self.password or (url.user and not self.password):
            raise failures.AuthenticationError("wrong password")
        if url.database and self.mode == "sentinel":
            raise failures.ResponseError("unknown command 'SELECT'")
        return self

    def info(self, section):
        if not self.allows_info:
            raise failures.NoPermissionError("no permission to run the 'INFO' command")
        return {
            "cluster": {"cluster_enabled": self.mode == "cluster"} if self.has_clustering else {},
            "sentinel": {"sentinel_masters": 1} if self.mode == "sentinel" else {},
            "replication": self.replication,
        }[section]

    @property
    def has_clustering(self):
        return self.mode in ("standalone", "cluster")

    def execute_command(self, *words):
        assert words == ("HELLO", 2)
        return [b"server", b"redis", b"proto", 2, b"mode", self.mode.encode()]

    def cluster(self, command):
        assert self.mode == "cluster"
        return {"NODES": self.members, "SLOTS": []}[command]

    def get_nodes(self):
        if self.routing_failure:
            raise self.routing_failure
        return [SimpleNamespace(name=name) for name in self.routed]


@pytest.fixture(autouse=True)
def servers(monkeypatch):
    """The servers by address."""

    def open_client(url, *, is_cluster):
        assert is_cluster
        [address] = url.servers
        return by_address[address].connect(url)

    by_address = {}
    monkeypatch.setattr(redis_clients, "server_client", lambda at, url: by_address[at].connect(url))
    monkeypatch.setattr(redis_discovery, "open_client", open_client)
    return by_address


def member(flags="master", slots=(["0", "1"],), **fields):
    return {"flags": flags, "slots": slots, **fields}


@pytest.mark.parametrize(
    ("server", "replicas"),
    [
        (Server(), 2),
        (Server(allows_info=False), 0),
        (Server("gateway", replication={"role": "master"}), 0),
    ],
)
def test_a_standalone_server_keeps_the_nodes_of_the_url(servers, server, replicas):
    servers["b:2"], url = server, parse_url("redis://a:1,b:2/1")
    expected = url._replace(servers=("b:2", "a:1")), ("a:1", "b:2"), False, replicas
    assert discover("b:2", url) == expected


def test_the_failure_of_another_command_is_not_mistaken_for_a_denial_of_info():
    def info(section):
        raise failures.ResponseError("DB index is out of range, says the information")

    with pytest.raises(failures.ResponseError):
        redis_discovery.optional_info(SimpleNamespace(info=info), "cluster")


@pytest.mark.parametrize("allows_info", [True, False])
@pytest.mark.parametrize(
    "text", ["redis://a:1", "redis://a:1/1", "redis://:pw@a:1", "rediss://ann:pw@a:1/1"]
)
def test_a_sentinel_is_named_even_if_it_refuses_the_login_or_database(servers, text, allows_info):
    servers["a:1"] = Server("sentinel", allows_info)
    with pytest.raises(UnavailableError, match="a:1 is a Redis Sentinel") as caught:
        discover("a:1", parse_url(text))
    tls = "--tls " if text.startswith("rediss") else ""
    assert f"`redis-cli {tls}-h a -p 1 SENTINEL MASTERS`" in caught.value.hint


@pytest.mark.parametrize("password", ["", "other"])
def test_a_refused_login_is_reported_if_the_server_is_no_sentinel(servers, password):
    servers["a:1"] = Server(password=password)
    with pytest.raises(UnavailableError) as caught:
        discover("a:1", parse_url("redis://:pw@a:1"))
    assert caught.value.hint == LOGIN_HINT


@pytest.mark.parametrize(
    ("failure", "text"),
    [
        (failures.TimeoutError("slow"), "redis://:pw@a:1/1"),
        (failures.AuthenticationError("who"), "redis://a:1"),
        (failures.ResponseError("busy"), "redis://:pw@a:1"),
    ],
)
def test_no_second_connection_is_tried_if_it_could_not_fare_better(monkeypatch, failure, text):
    attempts = []

    def connect(*arguments):
        attempts.append(arguments)
        raise failure

    monkeypatch.setattr(redis_clients, "server_client", connect)
    with pytest.raises(UnavailableError):
        discover("a:1", parse_url(text))
    assert len(attempts) == 1


@pytest.mark.parametrize("allows_info", [True, False])
def test_a_cluster_lists_its_members_that_have_an_address(servers, allows_info):
    members = {
        "ip:3@13": member(hostname="third"),
        ":2@12": member(),
        "::1:4": member(hostname=""),
        ":0@0": member("master,noaddr"),
    }
    servers["[::2]:2"] = Server("cluster", allows_info, members=members, routed=("third:3",))
    found = discover("[::2]:2", parse_url("redis://a:1,[::2]:2"))
    assert (found.nodes, found.is_cluster) == (("::1:4", "[::2]:2", "ip:3"), True)
    assert found.url.servers == ("[::2]:2", "::1:4", "ip:3")
    assert found.url.seeds == ("a:1", "[::2]:2")
    assert found.url.announced_names == (("ip:3", "third"),)


def test_with_tls_a_member_is_reached_by_its_name_only_if_the_slot_map_has_it(servers):
    members = {"ip:2": member(hostname="second"), "ip:3": member(hostname="third")}
    cluster = Server("cluster", members=members, routed=("second:2", "ip:3"))
    servers.update(dict.fromkeys(["a:1", "second:2", "ip:3"], cluster))
    assert discover("a:1", parse_url("rediss://a:1")).nodes == ("ip:3", "second:2")


def test_a_denied_slot_map_is_reported_but_an_outage_is_left_to_the_requests(servers):
    servers["a:1"] = server = Server("cluster", members={"a:1": member()})
    server.routing_failure = failures.ClusterDownError("down")
    assert discover("a:1", parse_url("redis://a:1")).nodes == ("a:1",)
    server.routing_failure = failures.NoPermissionError("cluster|slots")
    with pytest.raises(UnavailableError, match=r"a:1.*cluster\|slots") as caught:
        discover("a:1", parse_url("redis://a:1"))
    assert caught.value.hint == PERMISSION_HINT


def untrusted(reason, code=62):
    failure = failures.ConnectionError(reason)
    failure.__cause__ = ssl.SSLCertVerificationError()
    failure.__cause__.verify_code = code
    return Server(failure=failure)


@pytest.mark.parametrize(("reason", "code"), [("IP address mismatch", 64), ("unknown issuer", 20)])
def test_a_master_with_a_bad_certificate_stops_the_discovery(servers, reason, code):
    servers["a:1"] = Server("cluster", members={"a:1": member(), "c:3": member(), "b:2": member()})
    servers["c:3"], servers["b:2"] = servers["a:1"], untrusted(reason, code)
    with pytest.raises(UnavailableError, match=f"b:2.*{reason}") as caught:
        discover("a:1", parse_url("rediss://a:1"))
    assert ("cluster-announce-hostname" in caught.value.hint) == ("mismatch" in reason)


def test_a_replica_or_a_master_that_is_down_does_not_stop_the_discovery(servers):
    members = {"b:2": member("slave", ()), "c:3": member("master,fail"), "d:4": member()}
    servers["a:1"] = Server("cluster", members=members)
    servers["b:2"] = servers["c:3"] = untrusted("mismatch")
    servers["d:4"] = Server(failure=failures.ConnectionError("refused"))
    assert discover("a:1", parse_url("rediss://a:1")).nodes == tuple(members)
