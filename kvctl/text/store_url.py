"""Parsing and redaction of store URLs.

    redis://[[USER][:PASSWORD]@]HOST:PORT[,HOST:PORT...][/DATABASE]
    etcd://[USER:PASSWORD@]HOST:PORT[,HOST:PORT...]
    cassandra://[USER@]HOST[,HOST...][:PORT][/KEYSPACE][?dc=NAME&level=LEVEL]

`rediss://` and `etcds://` add TLS, whose settings are in the query (see
`kvctl.extensions.targets.tls`).

An IPv6 address is written in brackets: `cassandra://[::1]:9042`.

The password is removed before a URL is printed or saved. If the URL has no password, it is read
from the store's environment variable, such as `REDISCLI_AUTH`. In an invalid URL, a password could
be anywhere, so only the parts that are recognizable as a scheme and an address are printed.

The login ends at the last `@`, so a password needs no escaping, but an `@` in the query does.
Parsing and redaction share `_split`, so they cannot disagree about where the password is.
"""

import json
import os
import re
from ipaddress import IPv6Address
from typing import NamedTuple
from urllib.parse import unquote

from kvctl_node.config.data_centers import CONSISTENCY_LEVELS
from kvctl_node.config.parsing import is_integer
from kvctl_node.errors import InvalidRequestError

EXTERNAL_TIMEOUT_S = 10.0
"""The default timeout for an external store, which may be distant or busy."""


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
    parameters: tuple[str, ...] = ()
    """The names that the query may have. Their values are printed, so none may be a secret."""


_SCHEMES = {
    "redis": _Scheme("REDISCLI_AUTH", "[0-9]{1,6}"),
    "etcd": _Scheme("ETCDCTL_PASSWORD"),
    "cassandra": _Scheme(
        "CASSANDRA_PASSWORD",
        r"[A-Za-z]\w{0,47}",
        "9042",
        forbids_password=True,
        parameters=("dc", "level"),
    ),
}
_TLS_SCHEMES = {"rediss": "redis", "etcds": "etcd"}
_TLS_PARAMETERS = ("cacert", "cert", "key", "insecure")
_SCHEMES |= {
    secure: _SCHEMES[plain]._replace(parameters=_TLS_PARAMETERS)
    for secure, plain in _TLS_SCHEMES.items()
}
LOGIN_HINT = (
    "put USER:PASSWORD@ (or, for Redis, :PASSWORD@) before the host in the URL, or set "
    f"{_SCHEMES['redis'].password_variable} or {_SCHEMES['etcd'].password_variable}"
)
_FORMAT_HINT = (
    "use redis://HOST:PORT, etcd://HOST:PORT or cassandra://HOST, or rediss:// or etcds:// for "
    "TLS; separate multiple servers with commas, and put an IPv6 address in brackets"
)
_SERVER = r"([\w.-]+|\[[\w:.]*\])(:\d{1,5})?"
_PRINTABLE_ADDRESS = rf"({_SERVER}(, ?{_SERVER})*)?(/[\w-]*)?"


class StoreUrl(NamedTuple):
    """A parsed store URL."""

    scheme: str
    """The kind of store. For `rediss://`, this is "redis", and `uses_tls` is set."""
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
    parameters: tuple[tuple[str, str], ...] = ()
    """The names and values in the query."""
    uses_tls: bool = False
    timeout_s: float = EXTERNAL_TIMEOUT_S
    """The time to wait for a Redis or etcd server. It is not part of the URL's text."""
    seeds: tuple[str, ...] = ()
    """The servers in the URL's text, if `servers` lists the members of a Redis Cluster instead."""
    announced_names: tuple[tuple[str, str], ...] = ()
    """The HOST:PORT and the host name of each member of a Redis Cluster that announces a name."""

    def parameter(self, name: str) -> str | None:
        """Return the value of a query parameter, or None if the URL does not have it."""
        return dict(self.parameters).get(name)


class _Parts(NamedTuple):
    """The sections of a URL, as they were typed."""

    prefix: str
    """The scheme and `://`, or "" if there is no scheme."""
    login: str
    location: str
    """The servers, the database and the query."""

    @property
    def user(self) -> str:
        return self.login.partition(":")[0]

    @property
    def password(self) -> str:
        return self.login.partition(":")[2]


def _split(text: str) -> _Parts:
    """Split any text as a URL, without validating it."""
    prefix = match[0] if (match := re.match(r"[\w+]+://", text)) else ""
    login, _, location = text.removeprefix(prefix).rpartition("@")
    return _Parts(prefix, login, location)


def parse_url(text: str) -> StoreUrl:
    """Parse a store URL. Raise `InvalidRequestError` if it is invalid."""
    url = _parse(text)
    scheme = _SCHEMES[url.scheme]
    if url.password and scheme.forbids_password:
        raise InvalidRequestError(
            "the URL must not contain a password because other users can read the command line",
            hint=f"set {scheme.password_variable}, or use a credentials file "
            f"(see `kvctl help {url.scheme}-reference`)",
        )
    password = url.password or os.environ.get(scheme.password_variable, "")
    if url.scheme == "redis" and url.uses_tls and url.user and not password:
        # To redis-cli, such a login is a password, so do not send or save it as a user name.
        raise invalid_url(text, "the login has a user name but no password", LOGIN_HINT)
    return url._replace(password=password)


def _parse(text: str) -> StoreUrl:
    """Check the syntax of a URL, and return its parts."""
    parts = _split(text)
    name = parts.prefix.removesuffix("://")
    if name not in _SCHEMES:
        raise invalid_url(text, "unknown scheme")
    scheme = _SCHEMES[name]
    addresses, _, query = parts.location.partition("?")
    servers, database = _split_addresses(addresses, scheme.default_port)
    has_servers = bool(servers) and all(map(_is_valid_address, servers))
    if re.search(r"\?\w+=", parts.user if has_servers else parts.login):
        raise invalid_url(text, "the query contains '@'", "write it as %40")
    if not has_servers:
        raise invalid_url(text, "a host or port is missing or invalid")
    if database and not re.fullmatch(scheme.database, database, re.ASCII):
        raise invalid_url(text, "the path is not a valid database or keyspace")
    return StoreUrl(
        _TLS_SCHEMES.get(name, name),
        servers,
        unquote(parts.user),
        unquote(parts.password),
        database,
        parameters=_parse_query(text, query, scheme),
        uses_tls=name in _TLS_SCHEMES,
    )


def _split_addresses(addresses: str, default_port: str) -> tuple[tuple[str, ...], str]:
    """Split `SERVER[,SERVER...][/DATABASE]` into the servers and the database."""
    servers = [part.strip() for part in addresses.split(",") if part.strip("/ ")]
    if not servers:
        return (), ""
    servers[-1], _, database = servers[-1].partition("/")
    servers = [server.rstrip("/") for server in servers]
    if default_port:
        port = servers[-1].rpartition(":")[2] if _has_port(servers[-1]) else default_port
        servers = [server if _has_port(server) else f"{server}:{port}" for server in servers]
    return tuple(servers), database


def _parse_query(text: str, query: str, scheme: _Scheme) -> tuple[tuple[str, str], ...]:
    parameters: dict[str, str] = {}
    for pair in filter(None, query.split("&")):
        name, _, value = pair.partition("=")
        if name == "password":
            hint = f"set {scheme.password_variable} instead"
            raise invalid_url(text, "the query must not contain a password", hint)
        if name not in scheme.parameters:
            if name in _TLS_PARAMETERS:
                raise invalid_url(text, f"'{name}' requires rediss:// or etcds://")
            known = ", ".join(scheme.parameters)
            hint = f"use only these parameters: {known}" if known else "remove the query"
            raise invalid_url(text, "unknown query parameter", hint)
        if not value or name in parameters:
            raise invalid_url(text, f"'{name}' needs exactly one value", f"use {name}=VALUE once")
        parameters[name] = unquote(value)
    _check_level(text, parameters)
    return tuple(parameters.items())


def _check_level(text: str, parameters: dict[str, str]) -> None:
    level = parameters.get("level")
    if level not in (None, *CONSISTENCY_LEVELS):
        hint = f"use one of: {', '.join(CONSISTENCY_LEVELS)}"
        raise invalid_url(text, "unknown consistency level", hint)
    if level == "local" and "dc" not in parameters:
        # Clients that chose different data centers would miss each other's writes.
        hint = "add `&dc=NAME` to the URL, and quote it in a shell"
        raise invalid_url(text, "a local consistency level requires a data center", hint)


def invalid_url(text: str, reason: str, hint: str = _FORMAT_HINT) -> InvalidRequestError:
    """Return the error for a rejected URL, which quotes neither its login nor its query."""
    return InvalidRequestError(f"invalid store URL {_address_only(text)!r}: {reason}", hint)


def _address_only(text: str) -> str:
    """Return a possibly invalid URL with `...` for each part that could contain a password."""
    scheme, login, location = _split(text)
    address, _, query = location.partition("?")
    # After `?` or `=`, the `@` may be inside a password, whose end then looks like a host.
    if re.search("[?=]", login) or not re.fullmatch(_PRINTABLE_ADDRESS, address):
        return f"{scheme}..."
    return f"{scheme}{'...@' if login else ''}{address}{'?...' if query else ''}"


def without_password(text: str) -> str:
    """Return a valid URL without its password, in a form that still names the same store."""
    parts = _split(text)
    login = f"{parts.user}@" if parts.user else ""
    return f"{parts.prefix}{login}{parts.location}"


def without_secrets(message: str, *secrets: str) -> str:
    """Return a server's message with `...` wherever it repeats a password or a token.

    A match inside a longer word is a coincidence, which a replacement would only point out.
    """
    for secret in filter(None, secrets):
        escaped = (json.dumps(secret, ensure_ascii=False), json.dumps(secret), repr(secret))
        for spelling in (*(quoted[1:-1] for quoted in escaped), secret):
            message = re.sub(rf"(?<!\w){re.escape(spelling)}(?!\w)", "...", message)
    return message


def is_store_url(text: str) -> bool:
    """Return whether `text` has the scheme of a store, even if the rest of it is invalid."""
    name, separator, _ = text.partition("://")
    return bool(separator) and name.lower() in _SCHEMES


def printable_url(text: str) -> str:
    """Return a URL, which may be invalid, without anything that could be a password."""
    try:
        url = parse_url(text)
    except InvalidRequestError:
        return _address_only(text)
    if url.scheme == "redis" and url.user and not url.password:
        return _address_only(text)  # To redis-cli, a login without a colon is a password.
    return without_password(text)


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
    return bool(host) and "=" not in host and is_integer(port) and 0 < int(port) < 65536
