"""Parsing and redaction of store URLs.

    redis://[[USER][:PASSWORD]@]HOST:PORT[,HOST:PORT...][/DATABASE]
    etcd://[USER:PASSWORD@]HOST:PORT[,HOST:PORT...]
    cassandra://[USER@]HOST[,HOST...][:PORT][/KEYSPACE]

An IPv6 address is written in brackets: `cassandra://[::1]:9042`.

The password is removed before a URL is printed or saved. If the URL has no password, it is read
from the store's environment variable, such as `REDISCLI_AUTH`.
"""

from __future__ import annotations

import os
import re
from ipaddress import IPv6Address
from typing import NamedTuple
from urllib.parse import unquote

from kvctl_node.config.parsing import is_integer
from kvctl_node.errors import InvalidRequestError


class _Scheme(NamedTuple):
    """The rules for the URLs of one kind of store."""

    password_variable: str
    """The environment variable that supplies the password if the URL has none."""
    database: str = ""
    """A regular expression for valid database names."""
    default_port: str = ""
    """The port for servers that omit it, or "" if a port is required."""
    forbids_password: bool = False
    """Whether to reject a password in the URL, because other users can read command lines."""


_SCHEMES = {
    "redis": _Scheme("REDISCLI_AUTH", "[0-9]{1,6}"),
    "etcd": _Scheme("ETCDCTL_PASSWORD"),
    "cassandra": _Scheme("CASSANDRA_PASSWORD", r"[A-Za-z]\w{0,47}", "9042", forbids_password=True),
}
LOGIN_HINT = (
    "use redis://:PASSWORD@HOST:PORT or etcd://USER:PASSWORD@HOST:PORT, or set "
    f"{_SCHEMES['redis'].password_variable} or {_SCHEMES['etcd'].password_variable}"
)


class StoreUrl(NamedTuple):
    """A parsed store URL."""

    scheme: str
    servers: tuple[str, ...]
    """The servers, each as HOST:PORT."""
    user: str = ""
    password: str = ""
    database: str = ""
    """The Redis database number or Cassandra keyspace. etcd has only one database."""
    is_managed: bool = False
    """Whether the servers are known to be nodes that kvctl runs."""
    direct_host: str = ""
    """If set, the address at which to reach local Cassandra nodes without their fault proxy."""


def parse_url(text: str) -> StoreUrl:
    """Parse a store URL. Raise `InvalidRequestError` if it is invalid."""
    name, _, rest = text.partition("://")
    login, _, addresses = rest.rpartition("@")
    user, _, password = login.partition(":")
    servers = [part.strip() for part in addresses.split(",") if part.strip("/ ")]
    database = ""
    if servers:
        servers[-1], _, database = servers[-1].partition("/")
    servers = [server.rstrip("/") for server in servers]
    scheme = _SCHEMES.get(name)
    if scheme is not None and scheme.default_port and servers:
        port = servers[-1].rpartition(":")[2] if _has_port(servers[-1]) else scheme.default_port
        servers = [server if _has_port(server) else f"{server}:{port}" for server in servers]
    if (
        scheme is None
        or not servers
        or (database and not re.fullmatch(scheme.database, database, re.ASCII))
        or not all(map(_is_valid_address, servers))
    ):
        raise InvalidRequestError(
            f"invalid store URL {without_password(text)!r}",
            hint="use redis://HOST:PORT, etcd://HOST:PORT or cassandra://HOST; separate multiple "
            "servers with commas, and put an IPv6 address in brackets",
        )
    if password and scheme.forbids_password:
        raise InvalidRequestError(
            "the URL must not contain a password because other users can read the command line",
            hint=f"set {scheme.password_variable}, or use a credentials file "
            f"(see `kvctl help {name}`)",
        )
    return StoreUrl(
        name,
        tuple(servers),
        unquote(user),
        unquote(password) or os.environ.get(scheme.password_variable, ""),
        database,
    )


def without_password(text: str) -> str:
    """Return the URL with any password removed. The URL does not have to be valid."""
    return re.sub(r"(//[^:/]*):.*@", r"\1@", text, flags=re.DOTALL).replace("//@", "//")


def split_server(server: str) -> tuple[str, int]:
    """Split HOST:PORT, removing the brackets around an IPv6 address."""
    host, _, port = server.rpartition(":")
    return _without_brackets(host), int(port)


def _without_brackets(host: str) -> str:
    return host[1:-1] if host.startswith("[") and host.endswith("]") else host


def _has_port(server: str) -> bool:
    return ":" in server.rpartition("]")[2]


def _is_valid_address(server: str) -> bool:
    host, _, port = server.rpartition(":")
    if re.search(r"[:\[\]]", host):
        try:
            IPv6Address(_without_brackets(host))
        except ValueError:
            return False
    return bool(host) and is_integer(port) and 0 < int(port) < 65536
