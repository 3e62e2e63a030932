"""Topology refreshes, reconnection and health checks for a long-lived client.

A current topology lets requests go directly to a replica of their key. The refresher also
reconnects to nodes that have come back, and checks those that stopped responding. All of this is an
optimization, because a client without a topology can send requests to any node.

An idle client does not refresh, so every node that it knows may have been replaced by the time of
its next request. Whenever a connection breaks, the refresher therefore takes the current nodes from
`cluster.json`, as a new client would, before the connection's requests are rerouted.
"""

from collections.abc import Callable, Mapping, Sequence
from typing import Protocol

from msgspec.structs import replace

from kvctl.client.connection import ConnectionState
from kvctl.client.request import Driver, Pending, PendingHealthCheck
from kvctl.client.routing import RECONNECT_AFTER_S, Router
from kvctl.client.topology import decode_topology
from kvctl_node.config import NodeSpec
from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.client_messages import ClientDescribe, ClientGet, Description

TOPOLOGY_REFRESH_S = 2.0
"""Bounds how long a client keeps using a node that is leaving
(`kvctl_node.topology.active_ring`)."""
STALE_AFTER_S = 2 * TOPOLOGY_REFRESH_S
"""Only an idle client goes this long without a refresh."""
REFRESH_AFTER_FAILURE_S = 0.25
CHECK_INTERVAL_S = 1.0
"""Interval between health checks of an unresponsive node."""


class RefreshLoop(Driver, Protocol):
    """The part of the request loop with which the client sends requests of its own."""

    router: Router

    def next_id(self) -> int: ...
    def submit(self, pending: Pending) -> None: ...
    def turn(self) -> None: ...
    def add_connection(self, name: str, endpoint: str) -> None: ...


class TopologyRefresher:
    """The refresher of one request loop, inactive until `start`. Times are monotonic seconds."""

    def __init__(self, loop: RefreshLoop, seed_nodes: Callable[[], Sequence[NodeSpec]]) -> None:
        self._loop = loop
        self._seed_nodes = seed_nodes
        self._refresh_due_at = 0.0
        self._has_completed = False
        self._description: Description | None = None
        """The description that the router and the connections match, without its ID."""
        self._stale_at = self._loop.monotonic() + STALE_AFTER_S
        self._last_request: Pending | None = None
        """The latest topology request, or None if the refresher has not been started."""

    def start(self) -> None:
        """Start tracking the topology, without blocking. Idempotent."""
        if self._last_request is None:
            self._request_topology(self._loop.monotonic())

    @property
    def last_request(self) -> Pending | None:
        """The latest topology request, or None if the refresher has not been started."""
        return self._last_request

    @property
    def is_stale(self) -> bool:
        """Whether the client has been idle for too long to rely on its replication factor."""
        return self._loop.monotonic() >= self._stale_at

    @property
    def is_current(self) -> bool:
        """Whether a recent topology request has completed, even if it failed."""
        return self._has_completed and not self.is_stale

    def wait_for_topology(self) -> None:
        """Block until the latest topology request has succeeded or failed."""
        while self._last_request is not None and not self._last_request.done:
            self._loop.turn()

    def refresh(self, now: float) -> None:
        """Request the topology without blocking, unless it was requested very recently."""
        last = self._last_request
        if last is None or now - last.started_at >= REFRESH_AFTER_FAILURE_S:
            self._request_topology(now)

    def on_connection_lost(self, now: float) -> None:
        """Adopt the nodes in `cluster.json`, and bring the next refresh forward."""
        self._refresh_due_at = min(self._refresh_due_at, now + REFRESH_AFTER_FAILURE_S)
        self._description = None
        if seeds := self._seed_nodes():
            endpoints = {spec.name: spec.client_endpoint for spec in seeds}
            self._set_nodes(endpoints, {spec.name: spec.dc for spec in seeds}, now)

    def on_sweep(self, now: float) -> None:
        """Reconnect broken connections, check silent nodes, and refresh the topology if due."""
        if self._last_request is None:
            return
        for connection in self._loop.router.connections.values():
            if connection.state is ConnectionState.BROKEN:
                if now - connection.changed_at >= RECONNECT_AFTER_S:
                    connection.open(now)
            elif connection.silent and now - connection.checked_at >= CHECK_INTERVAL_S:
                connection.checked_at = now
                self._check_health(connection.name, now)
        if now >= self._refresh_due_at and self._last_request.done:
            self._request_topology(now)

    def _request_topology(self, now: float) -> None:
        self._refresh_due_at = now + TOPOLOGY_REFRESH_S
        ends = now + CHECK_INTERVAL_S
        request = ClientDescribe(self._loop.next_id())
        self._last_request = Pending(
            self._loop, request, b"", now, ends, attempt_ends=ends, on_done=self.apply_description
        )
        self._loop.submit(self._last_request)

    def _check_health(self, node: str, now: float) -> None:
        """Send an expired read, which takes the path of data requests but is rejected at once."""
        ends = now + CHECK_INTERVAL_S
        request = ClientGet(self._loop.next_id(), key=b"", deadline_ms=0, may_redirect=True)
        self._loop.submit(
            PendingHealthCheck(self._loop, request, b"", now, ends, attempt_ends=ends, via=node)
        )

    def apply_description(self, pending: Pending) -> None:
        """Apply the topology in the response, if the request succeeded."""
        # A failure counts too, so that an outage does not delay every request by a refresh.
        self._stale_at = pending.started_at + STALE_AFTER_S
        self._has_completed = True
        reply = pending.reply
        if not isinstance(reply, Description):
            return
        router, description = self._loop.router, replace(reply, id=0)
        if description == self._description and router.connections.keys() == reply.clients.keys():
            return  # Decoding the ring and refilling the router's cache take milliseconds.
        try:
            topology = decode_topology(reply)
        except ProtocolError:
            return  # A node that cannot describe the ring can still serve requests.
        self._set_nodes(topology.clients, reply.centers, pending.finished_at)
        router.set_topology(topology)
        self._description = description

    def _set_nodes(self, endpoints: Mapping[str, str], dcs: Mapping[str, str], now: float) -> None:
        """Add, move and drop connections to match `endpoints`. Open connections are left alone."""
        connections = self._loop.router.connections
        for name, endpoint in endpoints.items():
            connection = connections.get(name)
            if connection is None:
                self._loop.add_connection(name, endpoint)
            elif connection.channel is None and connection.endpoint != endpoint:
                connection.endpoint = endpoint
                connection.close(now)  # Forget the failure at the old endpoint.
        for name in [name for name in connections if name not in endpoints]:
            if connections[name].channel is None:
                self._loop.router.to_connect.pop(connections.pop(name), None)
        self._loop.router.add_node_dcs(dcs)
