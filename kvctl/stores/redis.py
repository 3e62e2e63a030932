"""A Redis or Valkey server or cluster as a target: `redis://HOST:PORT[,HOST:PORT...][/DATABASE]`.

The driver uses redis-py, from the `kvctl[targets]` extra, with retries disabled. A retried write
could arrive after another client's write, and the history would not show that it was applied twice.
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
"""The exceptions that redis-py raises. Its cluster client has a separate exception hierarchy."""
WRITE_IF_UNCHANGED = """
local there = redis.call('GET', KEYS[1])
if (there or '') ~= ARGV[1] then return 0 end
if ARGV[2] == '' then redis.call('DEL', KEYS[1]) else redis.call('SET', KEYS[1], ARGV[2]) end
return 1
"""
"""An atomic compare-and-set script. An empty string means no value; workloads never write one."""


class RedisServers(LocalServers):
    """A standalone Redis server, or all servers of a Redis cluster."""

    promised = IN_THE_END

    def __init__(self, url: StoreUrl) -> None:
        """Discover the servers. Raise `UnavailableError` if the first one does not respond."""
        first = url.servers[0]
        try:
            with client_of(first, url) as client:
                self._is_cluster = bool(client.info("cluster")["cluster_enabled"])
                members = client.cluster("NODES") if self._is_cluster else {}
        except FAILURES as error:
            raise unavailable(f"{first} is unavailable", error) from error
        self.nodes = tuple(sorted(_places(members, first))) or url.servers
        self._url = url._replace(servers=self.nodes)

    def open_store(self) -> Store:
        return RedisStore(self._url, is_cluster=self._is_cluster)

    def missing(self) -> str:
        """Check that every server responds and that each replica is connected to its master."""
        return next(filter(None, [self._missing_at(node) for node in self.nodes]), "")

    def _missing_at(self, server: str) -> str:
        """Return why `server` has not converged, or "" if it has. Raise `UnavailableError`."""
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
    """Return the HOST:PORT of each member in the `CLUSTER NODES` reply from `queried`.

    A server that has never met another does not know its own address, and a server that has left
    may still be listed without an address.
    """
    addresses = []
    for name, member in known.items():
        host, _, port = name.partition("@")[0].rpartition(":")
        if "noaddr" not in member["flags"]:
            addresses.append(f"{host or asked.rpartition(':')[0]}:{port}")
    return addresses


class NoValueError(StoreError):
    """The key holds a type other than a string, such as a list."""


class RedisStore(Store):
    """One client. Workloads write each value once, so a value serves as its own context."""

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
                # SCAN can return a key twice while the server rehashes.
                yield from dict.fromkeys(client.scan_iter(pattern, count=1000))
        except FAILURES as error:
            raise unavailable("cannot list keys", error) from error

    def close(self) -> None:
        if self._client is not None:
            self._client.close()
            self._client = None

    def _ask(self, *arguments: Any, writes: bool) -> Any:
        try:
            if self._client is None:
                self._client = connected(self._url, is_cluster=self._is_cluster)
        except FAILURES as error:
            raise unavailable("cannot connect to any server", error) from error
        try:
            return self._client.execute_command(*arguments)
        except FAILURES as error:
            if not isinstance(error, ResponseError):
                self.close()  # A new client fetches the slot map again.
            if str(error).startswith("WRONGTYPE"):
                raise NoValueError(f"key {arguments[1]} does not hold a string value") from error
            if writes and is_open(error):
                raise IndeterminateError(str(error)) from error
            raise unavailable("request failed", error) from error


def is_open(error: BaseException) -> bool:
    """Return whether a command that failed with `error` may have been applied.

    It was not applied if it was never sent in full or if the server rejected it. The cluster client
    tries other servers after a failure, and their errors mask the original, so the exception chain
    is searched.
    """
    if isinstance(error, RedisClusterException):
        cause = error.__cause__ or error.__context__
        while cause is not None and not is_open(cause):
            cause = cause.__cause__ or cause.__context__
        return cause is not None
    if not isinstance(error, ConnectionError | TimeoutError):
        return str(error).startswith("INDETERMINATE ")  # kvctl's Redis gateway uses this prefix.
    if isinstance(error, AuthenticationError | BusyLoadingError | MaxConnectionsError):
        return False
    return not _UNSENT.search(str(error))


_UNSENT = re.compile(r"connecting to|writing to socket|max number of clients reached")
"""Matches the messages of failures that occur before a command has been sent in full."""


def unavailable(what: str, error: BaseException) -> UnavailableError:
    """Return the error for a request that was definitely not applied."""
    needs_login = isinstance(error, AuthenticationError) or "Authentication required" in str(error)
    return UnavailableError(f"{what}: {error}", hint=LOGIN_HINT if needs_login else "")


def connected(url: StoreUrl, *, is_cluster: bool) -> Redis | RedisCluster:
    """Return a standalone or cluster client without retries. Raise one of `DRIVER_ERRORS`."""
    if not is_cluster:
        return client_of(url.servers[0], url)
    node: Any = ClusterNode  # The library has no type for this.
    return RedisCluster(
        startup_nodes=[node(*split_server(server)) for server in url.servers], **_options(url)
    )


def client_of(server: str, url: StoreUrl) -> Redis:
    """Return a client for one server. It connects on its first command."""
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
