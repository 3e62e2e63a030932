"""The partition map and the connections of a client that sends more than one request.

It keeps the partition map up to date, so that requests go directly to an owner of their key. It
reconnects to nodes that have returned, and probes nodes that are silent. All this is optional:
without a map, a client can ask any node.
"""

from __future__ import annotations

from typing import Protocol

from kvctl.client.clock import monotonic
from kvctl.client.connection import ConnectionState
from kvctl.client.request import Driver, Pending
from kvctl.client.routing import RECONNECT_AFTER_S, Router
from kvctl.client.topology import map_from_description
from kvctl_node.errors import ProtocolError
from kvctl_node.protocol.client_messages import ClientDescribe, Description

MAP_REFRESH_S = 2.0
"""How soon a client hears who leaves, and spares it (`topology.in_force`)."""
MAP_AFTER_FAILURE_S = 0.25
PROBE_INTERVAL_S = 1.0
"""How often a node that fell silent is asked for a sign of life."""


class Loop(Driver, Protocol):
    """What the upkeep asks of its request loop."""

    router: Router

    def next_id(self) -> int: ...
    def submit(self, pending: Pending) -> None: ...
    def turn(self) -> None: ...
    def add_connection(self, name: str, endpoint: str) -> None: ...


class Upkeep:
    """The upkeep of one request loop; nothing happens before `begin`. Times are monotonic."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self._map_due_at = 0.0
        self._map_request: Pending | None = None
        """The latest; None as long as the client is not a long-lived one."""

    def begin(self) -> None:
        """From now on keep a map. Idempotent; does not block."""
        if self._map_request is None:
            self._request_map(monotonic())

    def await_map(self) -> None:
        """Block until the map came or could not be had."""
        while self._map_request is not None and not self._map_request.done:
            self._loop.turn()

    def renew_map(self, now: float) -> None:
        """Ask for it, unless that was done a moment ago. Does not block."""
        last = self._map_request
        if last is None or now - last.started_at >= MAP_AFTER_FAILURE_S:
            self._request_map(now)

    def doubt_map(self, now: float) -> None:
        """A connection broke: ask for the map soon."""
        self._map_due_at = min(self._map_due_at, now + MAP_AFTER_FAILURE_S)

    def on_sweep(self, now: float) -> None:
        """Reconnect, look whether silent nodes are back, and keep the map fresh."""
        if self._map_request is None:
            return
        for connection in self._loop.router.connections.values():
            if connection.state is ConnectionState.BROKEN:
                if now - connection.changed_at >= RECONNECT_AFTER_S:
                    connection.open(now)
            elif connection.silent and now - connection.probed_at >= PROBE_INTERVAL_S:
                connection.probed_at = now
                self._describe(now, via=connection.name)
        if now >= self._map_due_at and self._map_request.done:
            self._request_map(now)

    def _request_map(self, now: float) -> None:
        self._map_due_at = now + MAP_REFRESH_S
        self._map_request = self._describe(now, via=None)

    def _describe(self, now: float, via: str | None) -> Pending:
        ends = now + PROBE_INTERVAL_S
        request = ClientDescribe(self._loop.next_id())
        pending = Pending(self._loop, request, b"", now, ends, attempt_ends=ends, via=via)
        pending.on_done = self._on_description
        self._loop.submit(pending)
        return pending

    def _on_description(self, pending: Pending) -> None:
        """Use the map, if it came."""
        reply = pending.reply
        if not isinstance(reply, Description):
            return
        try:
            known = map_from_description(reply)
        except ProtocolError:
            return  # a node that cannot describe the ring can still serve requests
        connections = self._loop.router.connections
        for name, endpoint in known.clients.items():
            connection = connections.get(name)
            if connection is None:
                self._loop.add_connection(name, endpoint)
            elif connection.socket is None:
                connection.endpoint = endpoint
        for name in [name for name in connections if name not in known.clients]:
            if connections[name].socket is None:
                del connections[name]
        self._loop.router.centers.update(reply.centers)
        self._loop.router.set_map(known)
