"""redis-py clients with the login, timeout and TLS settings of a store URL, and without retries."""

from __future__ import annotations

import ssl
from functools import cache
from typing import Any

from redis import Connection, ConnectionPool, Redis, RedisCluster
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.retry import Retry

from kvctl.stores.tls import tls_context
from kvctl.stores.url import StoreUrl, split_server


def open_client(url: StoreUrl, *, is_cluster: bool) -> Redis | RedisCluster:
    """Return a standalone or cluster client. Errors from redis-py propagate."""
    if not is_cluster:
        return server_client(url.servers[0], url)
    node: Any = ClusterNode  # The library has no type for this.
    nodes = [node(*split_server(server)) for server in url.servers]
    host, port = split_server(url.servers[0])
    # Older versions of redis-py accept a connection class only together with a URL.
    address = f"redis://[{host}]:{port}" if ":" in host else f"redis://{host}:{port}"
    return RedisCluster(url=address, startup_nodes=nodes, **_options(url))


def server_client(server: str, url: StoreUrl) -> Redis:
    """Return a client for one server. It connects on its first command."""
    host, port = split_server(server)
    pool = ConnectionPool(host=host, port=port, db=int(url.database or 0), **_options(url))
    return Redis.from_pool(pool)


def _options(url: StoreUrl) -> dict[str, Any]:
    return {
        "connection_class": _tls_connection(tls_context(url)) if url.uses_tls else Connection,
        "username": url.user or None,
        "password": url.password or None,
        "socket_timeout": url.timeout_s,
        "socket_connect_timeout": url.timeout_s,
        "retry": Retry(NoBackoff(), 0),
    }


@cache
def _tls_connection(context: ssl.SSLContext) -> type[Connection]:
    """Return a connection class that uses `context`.

    redis-py's `SSLConnection` takes no context, and trusts the system's CAs beside a private one.
    """

    class TlsConnection(Connection):
        def _connect(self) -> ssl.SSLSocket:
            connect: Any = super()._connect  # The library has no type for this.
            return context.wrap_socket(connect(), server_hostname=self.host)

    return TlsConnection
