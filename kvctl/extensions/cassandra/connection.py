"""A session with every node of a Cassandra cluster, and the cluster's layout."""

import time
from collections.abc import Callable, Iterable
from functools import cached_property
from ipaddress import ip_address
from typing import Any

from cassandra.cluster import Session
from cassandra.metadata import Metadata, NetworkTopologyStrategy
from cassandra.pool import Host
from msgspec.structs import replace

from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.cassandra.names import find_name
from kvctl.extensions.cassandra.process_owner import ProcessOwner
from kvctl.extensions.targets.cassandra import schema
from kvctl.extensions.targets.cassandra.connection import open_session
from kvctl.extensions.targets.target import RequestOptions
from kvctl.text.store_url import StoreUrl
from kvctl_node.config import ClusterConfig, LimitsConfig, NodeSpec, QuorumConfig
from kvctl_node.config.data_centers import majority
from kvctl_node.errors import InvalidRequestError, UnavailableError

LIMITS = LimitsConfig(key_bytes_max=65_535, value_bytes_max=16 * 1024 * 1024)
"""Cassandra's limit on a partition key, and its default `max_mutation_size`."""
CONNECT_TIMEOUT_S = 5.0
_POOL_POLL_S = 0.01

NodeNamer = Callable[[str, int], str | None]
"""A function from a node's CQL address and port to its name, or to None for the default name."""


class Connection:
    """A connection to a cluster, which is opened on first use.

    Any member can raise `ClusterUnreachableError` if no contact point accepts the connection, or
    `InvalidRequestError` after `close`, or in a process that was forked after it was opened.
    """

    def __init__(
        self,
        url: StoreUrl,
        namer: NodeNamer,
        *,
        dc: str | None = None,
        keyspace: str | None = None,
        timeout_s: float | None = None,
    ) -> None:
        """`keyspace` replaces the URL's, and must exist. `timeout_s` is for each connection."""
        self.owner = ProcessOwner()
        self._chosen_keyspace = keyspace
        self._timeout_s = timeout_s or CONNECT_TIMEOUT_S
        self._url = url
        self._namer = namer
        self._dc = dc
        self._session: Session | None = None
        self._metadata: Metadata | None = None
        """The driver's metadata, which still names the nodes after `close`."""
        self._closed = False

    @property
    def session(self) -> Session:
        if self._closed:
            raise InvalidRequestError("the connection is closed")
        self.owner.check()
        if self._session is None:
            options = RequestOptions(dc=self._dc)
            try:
                self._session = open_session(
                    self._url, options, all_dcs=True, connect_timeout_s=self._timeout_s
                )
            except UnavailableError as error:
                raise ClusterUnreachableError(
                    f"cannot connect to Cassandra: {error.message}",
                    hint=error.advice or "check the address, and that the node is running",
                ) from error
            self.owner.claim()
            # Otherwise, one node that hangs would delay every statement's first use.
            self._session.cluster.prepare_on_all_hosts = False
            self._metadata = self._session.cluster.metadata
        return self._session

    def close(self) -> None:
        self._closed = True
        if self._session is not None:
            self._session.cluster.shutdown()
            self._session = None

    @property
    def metadata(self) -> Metadata:
        return self.session.cluster.metadata

    # ------------------------------------------------------------------ nodes

    def hosts(self) -> dict[str, Host]:
        """Return the ring's members by name, ordered by address and port."""
        hosts = sorted(self.metadata.all_hosts(), key=_address_order)
        return {self.name_of(host): host for host in hosts}

    def host(self, name: str) -> Host:
        """Return a node's host. Raises `InvalidRequestError` for an unknown name."""
        hosts = self.hosts()
        if name not in hosts:
            raise InvalidRequestError(
                f"unknown node {name!r}",
                hint=f"use one of these nodes: {', '.join(hosts)}",
                rejected=name,
            )
        return hosts[name]

    def name_of(self, host: Host) -> str:
        return self.name_at(host.endpoint.address, host.endpoint.port)

    def name_at(self, address: str, port: int) -> str:
        """Return the name of the node at an address and port.

        By default, the name is the address. The port is added if several nodes share that address.
        """
        if name := self._namer(address, port):
            return name
        # A write that is acknowledged while its client closes must still get its result.
        metadata = self._metadata or self.metadata
        endpoints = (host.endpoint for host in metadata.all_hosts())
        is_shared = any(other.address == address and other.port != port for other in endpoints)
        return join_address(address, port) if is_shared else address

    def wait_for_pools(self, hosts: Iterable[Host], timeout_s: float) -> None:
        """Wait until each host is connected or known to be down.

        A new session may be connected to only one host at first.
        """
        session, deadline = self.session, time.monotonic() + timeout_s
        for host in hosts:
            while host.is_up is not False and host not in session.get_pool_state():
                if time.monotonic() >= deadline:
                    return
                time.sleep(_POOL_POLL_S)

    # ------------------------------------------------------------------ keyspace

    @property
    def keyspace(self) -> str:
        """The keyspace's name. Raises `InvalidRequestError` if a chosen one does not exist."""
        if self._chosen_keyspace is None:
            return self._url_keyspace
        return find_name("keyspace", self._chosen_keyspace, self.user_keyspaces())

    @cached_property
    def _url_keyspace(self) -> str:
        return schema.resolve_keyspace(self.metadata, self._url.database)

    def user_keyspaces(self) -> dict[str, Any]:
        """Return the metadata of the non-system keyspaces, in order of name."""
        keyspaces = sorted(self.metadata.keyspaces.copy().items())
        return {name: found for name, found in keyspaces if name not in schema.SYSTEM_KEYSPACES}

    @property
    def has_keyspace(self) -> bool:
        return self.keyspace in self.metadata.keyspaces

    @property
    def replication_factor(self) -> int:
        return schema.replication_factor(self.metadata, self.keyspace)

    @property
    def strategy(self) -> Any:
        """The keyspace's replication strategy, or the one that kvctl would create it with."""
        if self.has_keyspace:
            return self.metadata.keyspaces[self.keyspace].replication_strategy
        return NetworkTopologyStrategy(schema.default_factors(self.metadata))

    def config(self, name: str) -> ClusterConfig:
        """Return a configuration that describes the nodes, replication and limits.

        The configuration's other sections do not apply to Cassandra.
        """
        hosts, n = self.hosts(), self.replication_factor
        dcs = sorted({host.datacenter for host in hosts.values() if host.datacenter})
        factors = getattr(self.strategy, "dc_replication_factors", {})
        replicas = {dc: int(factors.get(dc, 0)) for dc in dcs} if factors and len(dcs) > 1 else {}
        nodes = tuple(
            NodeSpec(
                node,
                zone=host.rack or "",
                host=host.endpoint.address,
                client_port=host.endpoint.port,
                dc=host.datacenter if replicas else "",
            )
            for node, host in hosts.items()
        )
        quorum = QuorumConfig(n, majority(n), majority(n), "strict")
        config = ClusterConfig(nodes, quorum, limits=LIMITS, replicas=replicas, name=name)
        level = self._url.parameter("level")
        return replace(config, level=level) if level and replicas else config


def join_address(address: str, port: int) -> str:
    return f"[{address}]:{port}" if ":" in address else f"{address}:{port}"


def _address_order(host: Host) -> tuple[bytes, int]:
    return ip_address(host.endpoint.address).packed, host.endpoint.port
