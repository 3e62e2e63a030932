"""The authenticated sockets from kvctl to a cluster's nodes, and their orderly shutdown.

Terminating a ZeroMQ context blocks until all of its sockets are closed. Python's garbage collector
may finalize the context before the sockets, which would block forever. `NodeSockets` therefore
tracks every socket and closes them in the right order, either in `close_all` or when it is
garbage-collected. Ctrl-C can arrive at any time, so a socket is tracked from before it is opened
until after it is closed.

Nothing is closed at process exit, because other threads may still be using their sockets, and the
operating system closes them anyway. A forked child cannot use its parent's sockets, and creates a
new context.
"""

import os
import weakref
from contextlib import AbstractContextManager
from itertools import count
from pathlib import Path
from typing import Any

import zmq

from kvctl.client.fd_budget import CONNECTION_FDS, CONTEXT_FDS, room_for
from kvctl_node.protocol.client_messages import EXEMPT_ID_PREFIX
from kvctl_node.runtime.curve_keys import (
    CLIENT_KEY_NAME,
    CurveKey,
    key_path,
    load_key,
    load_public_key,
)
from kvctl_node.runtime.transport.curve_sockets import connect
from kvctl_node.runtime.transport.unix_sockets import TCP, UNIX, UnixSockets

Socket = zmq.Socket[bytes]
Context = zmq.Context[Socket]

SOCKETS_MAX = 1 << 14
"""Socket limit of a context. Each node needs three, so ZeroMQ's default (1023) allows only 341."""
_monitor_numbers = count()


class NodeSockets:
    """Owner of the sockets to one cluster's nodes. Use it from one thread at a time."""

    def __init__(self, keys_dir: Path, *, is_exempt: bool = False) -> None:
        """Load the client key from `keys_dir`, which also has the nodes' public keys.

        With `is_exempt`, faults on client links do not apply to these sockets. Raises `ConfigError`
        if the client key cannot be loaded, and `OpenFilesError` if no connection would fit.
        """
        self.keys_dir = keys_dir
        self.transports: dict[str, str] = {}
        """The transport of the latest connection to each node: `unix` or `tcp`."""
        self._is_exempt = is_exempt
        self._public_keys: dict[str, CurveKey] = {}
        with room_for(CONTEXT_FDS + CONNECTION_FDS):
            self._client_key = load_key(key_path(keys_dir, CLIENT_KEY_NAME))
            self._unix_sockets = UnixSockets(keys_dir)
            self._create_context()

    def reset_after_fork(self) -> None:
        """Create a new context in a forked child. Only the parent can close the old sockets."""
        self._close_all.detach()
        self._create_context()

    def _create_context(self) -> None:
        self._context: Context = zmq.Context()
        self._context.set(zmq.MAX_SOCKETS, SOCKETS_MAX)
        self._context_fds = CONTEXT_FDS
        """The descriptors that the context has yet to open, which it does for its first socket."""
        self._monitors: dict[Socket, Socket | None] = {}
        """Every open socket, mapped to its monitor socket if it has one."""
        # The finalizer must not reference `self`, or the object would never be collected.
        self._close_all = weakref.finalize(self, _close_all, self._context, self._monitors)
        self._close_all.atexit = False

    def room_for_connection(self, extra_fds: int = 0) -> AbstractContextManager[None]:
        """Return a context in which a socket and its monitor can be opened. See `room_for`."""
        return room_for(self._context_fds + CONNECTION_FDS + extra_fds)

    def open(
        self,
        node: str,
        *,
        kind: int = zmq.DEALER,
        reconnect_ms: int = -1,
        socket_class: type[zmq.Socket[Any]] = zmq.Socket,
    ) -> Socket:
        """Create an unconnected socket for a node.

        Nothing is queued while the node is disconnected. `reconnect_ms` is the delay before ZeroMQ
        reconnects automatically, or -1 to disable reconnection. Raises `ConfigError` if the node's
        key is missing, and `OpenFilesError`.
        """
        socket = socket_class.__new__(socket_class)
        with self.room_for_connection():
            self._public_key(node)
            self._monitors[socket] = None
            socket_class.__init__(socket, self._context, kind)
        self._context_fds = 0
        socket.setsockopt(zmq.LINGER, 0)
        socket.setsockopt(zmq.IMMEDIATE, 1)
        socket.setsockopt(zmq.RECONNECT_IVL, reconnect_ms)
        if self._is_exempt:
            socket.setsockopt(zmq.ROUTING_ID, EXEMPT_ID_PREFIX + os.urandom(8))
        # No high-water marks, because callers limit the requests and bytes in flight.
        socket.setsockopt(zmq.SNDHWM, 0)
        socket.setsockopt(zmq.RCVHWM, 0)
        return socket

    def connect(self, socket: Socket, node: str, endpoint: str) -> None:
        """Connect to a node's TCP endpoint, or to the Unix socket that substitutes for it.

        A socket that reconnects automatically always uses TCP (see `unix_sockets`).
        """
        server_key, address = self._public_key(node), endpoint
        if socket.getsockopt(zmq.RECONNECT_IVL) == -1:
            address = self._unix_sockets.find(server_key, endpoint) or endpoint
        self.transports[node] = TCP if address == endpoint else UNIX
        connect(socket, address, own_key=self._client_key, server_key=server_key)

    def monitor(self, socket: Socket, events: int) -> Socket:
        """Return a monitor that receives the given `events` of `socket` and is closed with it."""
        monitor = zmq.Socket.__new__(zmq.Socket)
        self._monitors[socket] = monitor
        zmq.Socket.__init__(monitor, self._context, zmq.PAIR)
        address = f"inproc://monitor-{next(_monitor_numbers)}"
        monitor.connect(address)  # Connect first, because an event with no receiver would block.
        socket.monitor(address, events)
        return monitor

    def close(self, socket: Socket) -> None:
        """Close one socket and discard its unsent messages."""
        _close(socket, self._monitors[socket])
        del self._monitors[socket]

    def close_all(self) -> None:
        """Close every socket and terminate the context. Idempotent."""
        self._close_all()

    def _public_key(self, node: str) -> CurveKey:
        public_key = self._public_keys.get(node)
        if public_key is None:
            public_key = load_public_key(key_path(self.keys_dir, node))
            self._public_keys[node] = public_key
        return public_key


def _close_all(context: Context, monitors: dict[Socket, Socket | None]) -> None:
    while monitors:
        _close(*monitors.popitem())
    context.term()


def _close(socket: Socket, monitor: Socket | None) -> None:
    if monitor is not None and not monitor.closed:
        # Disable first, because an event for a closed monitor would block the context.
        socket.disable_monitor()
        monitor.close(0)
    socket.close(0)
