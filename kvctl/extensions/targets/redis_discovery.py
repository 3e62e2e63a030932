"""Discovery of what is behind a Redis address: a standalone server, a cluster or a Sentinel.

Redis recommends denying applications the `@dangerous` commands, which include `INFO`. Discovery
therefore works without it.
"""

import re
import ssl
from typing import Any, NamedTuple

from redis import Redis
from redis.exceptions import AuthenticationError, NoPermissionError, ResponseError

from kvctl.extensions.targets.redis_clients import NAME_MISMATCHES, connect, open_client
from kvctl.extensions.targets.redis_errors import DRIVER_ERRORS, find_cause, unavailable_error
from kvctl.text.store_url import StoreUrl, split_server
from kvctl_node.errors import UnavailableError
from kvctl_node.shell_quoting import shell_join

Members = dict[str, dict[str, Any]]
"""The reply to `CLUSTER NODES`, by the IP:PORT of each member."""


class Deployment(NamedTuple):
    """The servers behind a URL."""

    url: StoreUrl
    """The URL to connect with. Its first server is the one that responded."""
    nodes: tuple[str, ...]
    is_cluster: bool
    replicas: int
    """The number of replicas that are connected to the first server, if it reports them."""


def discover(first: str, url: StoreUrl) -> Deployment:
    """Ask the server `first` about its deployment. Raise `UnavailableError` if it is unusable."""
    try:
        with connect(first, url) as client:
            mode = _server_mode(client)
            members: Any = client.cluster("NODES") if mode == "cluster" else {}
            replicas = (optional_info(client, "replication") or {}).get("connected_slaves", 0)
    except UnavailableError as error:
        if _is_refusing_sentinel(first, url, error.__cause__):
            raise _sentinel_error(first, url) from error
        raise
    if mode == "sentinel":
        raise _sentinel_error(first, url)
    nodes = url.servers
    if mode == "cluster":
        url, nodes = _discover_cluster(first, url, members)
    url = url._replace(servers=tuple(dict.fromkeys([first, *nodes])))
    return Deployment(url, nodes, mode == "cluster", replicas)


def optional_info(client: Redis, section: str) -> dict[str, Any] | None:
    """Return a section of the reply to `INFO`, or None if that command is denied or disabled."""
    try:
        return dict(client.info(section))
    except ResponseError as error:
        if not re.search(r"\binfo\b", str(error), re.IGNORECASE):
            raise  # Another command failed while the client was connecting.
        return None


def _server_mode(client: Redis) -> str:
    """Return "standalone", "cluster" or "sentinel". Errors from redis-py propagate."""
    cluster = optional_info(client, "cluster")
    if cluster is None:
        hello: Any = client.execute_command  # The library has no type for this.
        fields = hello("HELLO", 2)  # Every user may run it, but Redis 5 lacks it.
        return str(dict(zip(fields[::2], fields[1::2], strict=True))[b"mode"], "ascii")
    if "cluster_enabled" in cluster:
        return "cluster" if cluster["cluster_enabled"] else "standalone"
    return "sentinel" if "sentinel_masters" in client.info("sentinel") else "standalone"


def _is_refusing_sentinel(server: str, url: StoreUrl, refusal: BaseException | None) -> bool:
    """Return whether a server that refused the URL's login or database is a Sentinel.

    A Sentinel has no databases, and does not share the accounts of its master.
    """
    if isinstance(refusal, AuthenticationError) and url.password:
        url = url._replace(user="", password="")
    elif not (isinstance(refusal, ResponseError) and url.database):
        return False
    try:
        with connect(server, url._replace(database="")) as client:
            return _server_mode(client) == "sentinel"
    except UnavailableError:
        return False  # The caller reports the first refusal.


def _sentinel_error(server: str, url: StoreUrl) -> UnavailableError:
    host, port = split_server(server)
    tls = ["--tls"] if url.uses_tls else []
    command = shell_join("redis-cli", *tls, "-h", host, "-p", str(port), "SENTINEL", "MASTERS")
    return UnavailableError(
        f"{server} is a Redis Sentinel, which holds no data",
        hint=f"run `{command}`, and put the master's ip and port in the URL",
    )


def _discover_cluster(
    first: str, url: StoreUrl, members: Members
) -> tuple[StoreUrl, tuple[str, ...]]:
    """Return the URL with the names that the members announce, and the members' addresses.

    Raise `UnavailableError` if the user cannot read the slot map, or a master cannot be trusted.
    """
    # A server that has left may still be listed without an address.
    by_address = {
        _address(name, first): member
        for name, member in members.items()
        if "noaddr" not in member["flags"]
    }
    names = {at: member["hostname"] for at, member in by_address.items() if member.get("hostname")}
    url = url._replace(seeds=url.servers, announced_names=tuple(names.items()))
    routed = _routed_addresses(first, url)
    nodes = []
    for address, member in by_address.items():
        # If the slot map has a member's host name, its IP address may be a private one.
        named = f"{names.get(address)}:{split_server(address)[1]}"
        nodes.append(named if url.uses_tls and named in routed else address)
        if url.uses_tls and member["slots"] and "fail" not in member["flags"]:
            _verify_certificate(nodes[-1], url)
    return url, tuple(sorted(nodes))


def _routed_addresses(first: str, url: StoreUrl) -> set[str]:
    """Return the addresses in the slot map. Raise `UnavailableError` if a permission is missing."""
    try:
        client: Any = open_client(url._replace(servers=(first,)), is_cluster=True)
        with client:
            return {node.name for node in client.get_nodes()}
    except DRIVER_ERRORS as error:
        if find_cause(error, NoPermissionError):
            raise unavailable_error(f"{first} denied a command", error, url) from error
        return set()  # The cluster may recover. Until then, each request reports the failure.


def _address(member: str, queried: str) -> str:
    """Return a member's HOST:PORT. A server that has never met another does not know its host."""
    host, _, port = member.partition("@")[0].rpartition(":")
    return f"{host or queried.rpartition(':')[0]}:{port}"


def _verify_certificate(master: str, url: StoreUrl) -> None:
    """Raise `UnavailableError` if no request could ever reach `master`, even though it is up."""
    try:
        with connect(master, url) as client:
            client.cluster("SLOTS")
    except UnavailableError as error:
        if not (cause := find_cause(error, ssl.SSLCertVerificationError)):
            return
        if cause.verify_code in NAME_MISMATCHES:
            error.advice = "set its cluster-announce-hostname to a name that its certificate lists"
        raise
