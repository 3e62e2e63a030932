"""The proxy's forwarding of a node's CQL port, where faults on client links apply.

A node advertises the proxy's address to drivers, so the nodes that a driver discovers are behind
the proxy too. The relay listens only while its node does, so a dead node refuses connections.

A fault with `first` drops or delays single frames. CQL multiplexes its requests, so the connection
stays usable for the others.
"""

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Any

from kvctl.extensions.cassandra.local.access import admits
from kvctl.extensions.cassandra.local.cluster_directory import HOST
from kvctl.extensions.cassandra.local.cql_frames import CqlFraming
from kvctl.tcp_faults.interceptor import Interceptors, reset_transport
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.runtime.faults.link_faults import Claim, Disruption

_RETRY_INTERVAL_S = 0.1
_BACKLOG = 1024

_log = logging.getLogger(__name__)


class CqlRelay:
    """Forwards `HOST:port` to the same port of `node_host`, until `close`."""

    def __init__(
        self,
        node_host: str,
        port: int,
        claim: Claim | None = None,
        is_public: Callable[[], bool] = lambda: False,
    ) -> None:
        """Start relaying. Other users are turned away unless `is_public` returns True."""
        self.is_public = is_public
        self.node_address = (node_host, port)
        self.interceptors = Interceptors(claim)
        self.clients: set[_ClientEnd] = set()
        self.is_listening = False
        self._task = asyncio.create_task(self._follow_node())

    def set_faults(self, faults: Iterable[LinkFault]) -> None:
        """Replace the faults, each of which must have only this node's links."""
        self.interceptors.update(faults, self.clients)

    def discard_delayed(self) -> None:
        """Reset the connections that have data in transit, so that it never arrives."""
        self.interceptors.discard_delayed()
        for client in self.clients:
            if client.delayed_frames:
                reset_transport(client.transport)

    def close(self) -> None:
        self._task.cancel()

    async def _follow_node(self) -> None:
        while True:
            try:
                reader, writer = await asyncio.open_connection(*self.node_address)
            except OSError:
                pass  # The node is not running, or is still starting.
            else:
                try:
                    await self._listen_until_closed(reader)
                finally:
                    writer.close()
            await asyncio.sleep(_RETRY_INTERVAL_S)

    async def _listen_until_closed(self, idle_connection: asyncio.StreamReader) -> None:
        """Accept clients until the node closes a connection that is otherwise unused."""
        loop, port = asyncio.get_running_loop(), self.node_address[1]
        try:
            server = await loop.create_server(
                lambda: _ClientEnd(self), HOST, port, backlog=_BACKLOG
            )
        except OSError as error:
            _log.error("cannot listen on CQL port %d: %s", port, error.strerror)
            await asyncio.sleep(1.0)
            return
        self.is_listening = True
        try:
            await idle_connection.read()
        except OSError:
            return  # The node was killed.
        finally:
            self.is_listening = False
            server.close()


class _End(asyncio.Protocol):
    """One of a relayed connection's two sockets."""

    def __init__(self, other: _End | None = None) -> None:
        self.transport: Any = None
        self.other = other

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def pause_writing(self) -> None:
        assert self.other is not None
        self.other.transport.pause_reading()

    def resume_writing(self) -> None:
        assert self.other is not None
        self.other.transport.resume_reading()

    def connection_lost(self, exc: Exception | None) -> None:
        if self.other is not None:
            self.other.transport.close()


class _NodeEnd(_End):
    """The socket to the node."""

    other: _ClientEnd

    def data_received(self, data: bytes) -> None:
        self.other.forward(data, is_reply=True)


class _ClientEnd(_End):
    """The application's socket, which opens the one to the node."""

    def __init__(self, relay: CqlRelay) -> None:
        super().__init__()
        self._relay = relay
        self._early: list[bytes] = []
        """The data that arrived before the node accepted the connection."""
        self._framing = CqlFraming()
        self._statements: set[int] = set()
        """The stream IDs of the statements whose replies are to be counted."""
        self.delayed_frames = 0
        self._connecting: asyncio.Task[None] | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport
        if not (admits(transport) or self._relay.is_public()):
            self.transport.abort()
            return
        self._relay.clients.add(self)
        self._relay.interceptors.intercept(self)
        self._connecting = asyncio.create_task(self._connect())

    async def _connect(self) -> None:
        loop = asyncio.get_running_loop()
        try:
            _, node = await loop.create_connection(
                lambda: _NodeEnd(self), *self._relay.node_address
            )
        except OSError:
            self.transport.abort()
            return
        self.other = node
        self.forward(b"".join(self._early), is_reply=False)
        self._early.clear()
        self.transport.resume_reading()

    def data_received(self, data: bytes) -> None:
        if self.other is not None:
            self.forward(data, is_reply=False)
        else:
            self._early.append(data)
            self.transport.pause_reading()

    def forward(self, data: bytes, *, is_reply: bool) -> None:
        """Pass on the frames that `data` completes, subject to the counted faults. HOT PATH."""
        assert self.other is not None
        target = self.transport if is_reply else self.other.transport
        counts = self._relay.interceptors.faults.is_counting and self._framing.is_countable
        frames = self._framing.split(data, is_reply=is_reply)
        if not counts:
            self._statements.clear()
            target.write(b"".join(frames))
            return
        for frame in frames:
            if self.transport.is_closing():
                return
            effect = self._count(frame, is_reply=is_reply)
            if effect is Disruption.RESET:
                reset_transport(self.transport)
            elif not effect:
                target.write(frame)
            elif effect is not Disruption.DROP:
                self.delayed_frames += 1
                end = self if is_reply else self.other
                asyncio.get_running_loop().call_later(effect, self._send_delayed, end, frame)

    def _count(self, frame: bytes, *, is_reply: bool) -> float | Disruption:
        faults = self._relay.interceptors.faults
        if is_reply:
            streams = self._statements & self._framing.streams(frame)
            self._statements -= streams
            return faults.replies.claim() if streams else 0.0
        streams = self._framing.statements(frame)
        self._statements |= streams
        return faults.requests.claim() if streams else 0.0

    def _send_delayed(self, end: _End, frame: bytes) -> None:
        self.delayed_frames -= 1
        if not self.transport.is_closing():
            end.transport.write(frame)

    def connection_lost(self, exc: Exception | None) -> None:
        self._relay.clients.discard(self)
        if self._connecting is not None:
            self._connecting.cancel()
        super().connection_lost(exc)
