"""A Redis or Valkey server or cluster as a target: `redis://HOST:PORT[,HOST:PORT...][/DATABASE]`.

It uses redis-py (the extra `kvctl[targets]`) without retries: a repeated write may arrive after
another client's write, and nothing would show that it was applied twice.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Any

from redis import Redis, RedisCluster
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.exceptions import (
    AuthenticationError,
    BusyLoadingError,
    ConnectionError,
    MaxConnectionsError,
    RedisClusterException,
    RedisError,
    ResponseError,
    TimeoutError,
)
from redis.retry import Retry

from kvctl.stores.base import ChangedError, Reading, Record, Store, bytes_of, name_of
from kvctl.stores.process_faults import LocalServers
from kvctl.stores.target import IN_THE_END
from kvctl.stores.url import LOGIN_HINT, StoreUrl, split_server
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError

REQUEST_TIMEOUT_S = 1.0
FAILURES = (RedisError, RedisClusterException, OSError)
"""What the library raises. The errors of its client for clusters have a family of their own."""
WRITE_IF_UNCHANGED = """
local there = redis.call('GET', KEYS[1])
if (there or '') ~= ARGV[1] then return 0 end
if ARGV[2] == '' then redis.call('DEL', KEYS[1]) else redis.call('SET', KEYS[1], ARGV[2]) end
return 1
"""
"""A script that runs atomically. An empty text means no value; workloads never write one."""


class RedisServers(LocalServers):
    """One server, or all servers of a cluster."""

    promised = IN_THE_END

    def __init__(self, url: StoreUrl) -> None:
        """Raises `UnavailableError`."""
        first = url.servers[0]
        try:
            with client_of(first, url) as client:
                self._is_cluster = bool(client.info("cluster")["cluster_enabled"])
                known = client.cluster("NODES") if self._is_cluster else {}
        except FAILURES as error:
            raise unavailable(f"{first} is unavailable", error) from error
        self.nodes = tuple(sorted(_places(known, first))) or url.servers
        self._url = url._replace(servers=self.nodes)

    def open_store(self) -> Store:
        return RedisStore(self._url, is_cluster=self._is_cluster)

    def missing(self) -> str:
        """Settled: every server answers, and each replica follows its master."""
        return next(filter(None, [self._missing_at(node) for node in self.nodes]), "")

    def _missing_at(self, server: str) -> str:
        """Why one server is not settled; "" if it is. Raises `UnavailableError`."""
        try:
            with client_of(server, self._url) as client:
                role = client.info("replication")
                state = client.info("cluster")["cluster_enabled"] and client.cluster("INFO")
        except FAILURES as error:
            raise unavailable(f"{server} is unavailable", error) from error
        if state and state["cluster_state"] != "ok":
            return f"{server} reports that the cluster is down"
        if role["role"] == "slave" and role["master_link_status"] != "up":
            return f"{server} is not connected to its master"
        return ""


def _places(known: dict[str, dict[str, str]], asked: str) -> list[str]:
    """HOST:PORT of each member, as `CLUSTER NODES` of the server that was asked has them.

    A server that never met another one does not know its own address, and one that has left may
    still be listed without one.
    """
    places = []
    for name, member in known.items():
        host, _, port = name.partition("@")[0].rpartition(":")
        if "noaddr" not in member["flags"]:
            places.append(f"{host or asked.rpartition(':')[0]}:{port}")
    return places


class NoValueError(StoreError):
    """The key has something else than a value, such as a list."""


class RedisStore(Store):
    """One client. A value identifies what was read, because each value is written once."""

    def __init__(self, url: StoreUrl, *, is_cluster: bool) -> None:
        self._url = url
        self._is_cluster = is_cluster
        self._client: Any = None

    def read(self, key: str, *, node: str | None = None) -> Reading:
        value = self._ask("GET", bytes_of(key), writes=False)
        return Reading(() if value is None else (value,), value or b"")

    def write(self, key: str, value: bytes | None, *, over: Reading | None = None) -> None:
        name = bytes_of(key)
        if over is not None:
            arguments = ("EVAL", WRITE_IF_UNCHANGED, 1, name, over.context, value or b"")
            if not self._ask(*arguments, writes=True):
                raise ChangedError(f"key {key} has changed since it was read")
        elif value is None:
            self._ask("DEL", name, writes=True)
        else:
            self._ask("SET", name, value, writes=True)

    def records(self, prefix: str) -> Iterator[Record]:
        for key in self.keys(prefix):
            try:
                values = self.read(name_of(key)).values
            except NoValueError:
                yield Record(key, None)
            else:
                yield Record(key, values, int(self._ask("PTTL", key, writes=False)) >= 0)

    def keys(self, prefix: str) -> Iterator[bytes]:
        pattern = bytes_of(re.sub(r"([\\*?\[\]])", r"\\\1", prefix)) + b"*"
        try:
            client = connected(self._url, is_cluster=self._is_cluster)
            with client:
                # A key may come twice while the server grows.
                yield from dict.fromkeys(client.scan_iter(pattern, count=1000))
        except FAILURES as error:
            raise unavailable("cannot list keys", error) from error

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _ask(self, *words: Any, writes: bool) -> Any:
        try:
            if self._client is None:
                self._client = connected(self._url, is_cluster=self._is_cluster)
        except FAILURES as error:
            raise unavailable("cannot connect to any server", error) from error
        try:
            return self._client.execute_command(*words)
        except FAILURES as error:
            if not isinstance(error, ResponseError):
                self.close()  # a new client asks again which server has which keys
            if str(error).startswith("WRONGTYPE"):
                raise NoValueError(f"key {words[1]} does not hold a string value") from error
            if writes and is_open(error):
                raise IndeterminateError(str(error)) from error
            raise unavailable("request failed", error) from error


def is_open(error: BaseException) -> bool:
    """Whether a command that failed so may have been carried out.

    It was not if it was never sent to its end, or if the server said why it refuses it. The client
    for clusters looks for other servers after a failure, and what it meets there hides the first.
    """
    if isinstance(error, RedisClusterException):
        hidden = error.__cause__ or error.__context__
        while hidden is not None and not is_open(hidden):
            hidden = hidden.__cause__ or hidden.__context__
        return hidden is not None
    if not isinstance(error, ConnectionError | TimeoutError):
        return str(error).startswith("INDETERMINATE ")  # so says the gateway of a cluster of kvctl
    if isinstance(error, AuthenticationError | BusyLoadingError | MaxConnectionsError):
        return False
    return not _UNSENT.search(str(error))


_UNSENT = re.compile(r"connecting to|writing to socket|max number of clients reached")
"""In the messages of failures before the end of a command was sent."""


def unavailable(what: str, error: BaseException) -> UnavailableError:
    """The error for something that was definitely not done."""
    needs_login = isinstance(error, AuthenticationError) or "Authentication required" in str(error)
    return UnavailableError(f"{what}: {error}", hint=LOGIN_HINT if needs_login else "")


def connected(url: StoreUrl, *, is_cluster: bool) -> Redis | RedisCluster:
    """A client without retries. Raises one of `FAILURES`."""
    if not is_cluster:
        return client_of(url.servers[0], url)
    node: Any = ClusterNode  # untyped in the library
    return RedisCluster(
        startup_nodes=[node(*split_server(server)) for server in url.servers], **_options(url)
    )


def client_of(server: str, url: StoreUrl) -> Redis:
    """A client of one server, which it connects to with its first command."""
    host, port = split_server(server)
    return Redis(host, port, db=int(url.database or 0), **_options(url))


def _options(url: StoreUrl) -> dict[str, Any]:
    return {
        "username": url.user or None,
        "password": url.password or None,
        "socket_timeout": REQUEST_TIMEOUT_S,
        "socket_connect_timeout": REQUEST_TIMEOUT_S,
        "retry": Retry(NoBackoff(), 0),
    }
