"""The live feed's connection to one node.

It is reopened before a poll instead of by ZeroMQ, because a node may come back with or without a
Unix socket.
"""

import zmq
import zmq.asyncio

from kvctl.client.sockets import NodeSockets
from kvctl_node.config import NodeSpec


class PollConnection:
    """An asyncio socket to a node's client endpoint. Its `NodeSockets` closes it."""

    def __init__(self, sockets: NodeSockets, node: NodeSpec) -> None:
        """Start connecting. Raises `ConfigError` if the node's key is missing."""
        self._sockets, self._node = sockets, node
        self._open()

    @property
    def transport(self) -> str:
        """`unix` or `tcp`."""
        return self._sockets.transports[self._node.name]

    def current_socket(self) -> zmq.asyncio.Socket:
        """Return the socket, after replacing it if its connection was refused or lost."""
        if self._monitor.poll(0):
            self._sockets.close(self._socket)
            self._open()
        assert isinstance(self._socket, zmq.asyncio.Socket)
        return self._socket

    def _open(self) -> None:
        sockets, node = self._sockets, self._node
        self._socket = sockets.open(node.name, socket_class=zmq.asyncio.Socket)
        self._monitor = sockets.monitor(self._socket, zmq.EVENT_CLOSED | zmq.EVENT_DISCONNECTED)
        sockets.connect(self._socket, node.name, node.client_endpoint)
