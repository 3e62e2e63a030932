"""redis-py clients with the login, timeout and TLS settings of a store URL, and without retries."""

import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from functools import cache
from typing import Any

from redis import Connection, ConnectionPool, Redis, RedisCluster
from redis.backoff import NoBackoff
from redis.cluster import ClusterNode
from redis.exceptions import AuthenticationError, NoPermissionError
from redis.retry import Retry

from kvctl.extensions.targets.redis_errors import DRIVER_ERRORS, unavailable_error
from kvctl.extensions.targets.tls import tls_context
from kvctl.text.store_url import StoreUrl, split_server

NAME_MISMATCHES = (62, 64)
"""OpenSSL's codes for a certificate that does not list a host name or an IP address."""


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


@contextmanager
def connect(server: str, url: StoreUrl) -> Iterator[Redis]:
    """Yield a client for one server, and translate driver errors into `UnavailableError`."""
    try:
        with server_client(server, url) as client:
            yield client
    except AuthenticationError as error:
        raise unavailable_error(f"{server} rejected the login", error, url) from error
    except NoPermissionError as error:
        raise unavailable_error(f"{server} denied a command", error, url) from error
    except DRIVER_ERRORS as error:
        raise unavailable_error(f"{server} is unavailable", error, url) from error


def _options(url: StoreUrl) -> dict[str, Any]:
    return {
        "connection_class": _tls_connection(url, tls_context(url)) if url.uses_tls else Connection,
        "protocol": 2,  # For protocol 3, the login is part of HELLO, which Redis 5 lacks.
        "username": url.user or None,
        "password": url.password or None,
        "socket_timeout": url.timeout_s,
        "socket_connect_timeout": url.timeout_s,
        "retry": Retry(NoBackoff(), 0),
    }


def _certificate_names(host: str, port: int, url: StoreUrl) -> list[str]:
    """Return the names of which a server's certificate must list one.

    A cluster directs clients to IP addresses, which certificates rarely list. A member that the URL
    does not name may therefore also have the name that the cluster announces for it, or a host of
    the URL, as when all members share one certificate.
    """
    seeds = [split_server(seed) for seed in url.seeds]
    if (host, port) in seeds:
        return [host]
    announced = [name for at, name in url.announced_names if split_server(at) == (host, port)]
    return list(dict.fromkeys([*announced, host, *(seed_host for seed_host, _ in seeds)]))


@cache
def _tls_connection(url: StoreUrl, context: ssl.SSLContext) -> type[Connection]:
    """Return a connection class that uses `context`.

    redis-py's `SSLConnection` takes no context, and trusts the system's CAs beside a private one.
    """
    verified: dict[tuple[str, int], str] = {}

    class TlsConnection(Connection):
        def _connect(self) -> ssl.SSLSocket:
            """Try each acceptable name, because a handshake can verify only one."""
            open_socket: Any = super()._connect  # The library has no type for this.
            address = (self.host, self.port)
            names = _certificate_names(*address, url)
            mismatches = []
            for name in sorted(names, key=lambda name: name != verified.get(address)):
                try:
                    secured = context.wrap_socket(open_socket(), server_hostname=name)
                except ssl.SSLCertVerificationError as error:
                    if error.verify_code not in NAME_MISMATCHES:
                        raise
                    mismatches.append(error)
                else:
                    verified[address] = name
                    return secured
            raise mismatches[0]

    return TlsConnection
