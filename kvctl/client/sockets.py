"""The encrypted sockets from kvctl to the nodes of one cluster, and how they are closed.

To end a ZeroMQ context blocks until all its sockets are closed. Python's garbage collector may
finalise the context before its sockets, and would then block for ever. So this class keeps all
sockets, and closes them in the right order: when `close` is called, or when it is collected itself.
Ctrl-c may come at any moment, so a socket is kept from before it opens until after it has closed.

Nothing is closed when the process exits, because other threads may still use their sockets, and the
system closes them anyway. A forked child cannot use the sockets of its parent: it begins anew.
"""

from __future__ import annotations

import weakref
from itertools import count
from pathlib import Path

import zmq

from kvctl_node.runtime.curve_keys import CLIENT_KEY_NAME, key_path, load_key, load_public_key

Socket = zmq.Socket[bytes]
Context = zmq.Context[Socket]

SOCKETS_MAX = 1 << 14
"""Of one context: three for each node. ZeroMQ's default, 1023, ends at 341 nodes."""
_monitor_numbers = count()


class NodeSockets:
    """Opens and closes sockets to the nodes of one cluster; belongs to one thread at a time."""

    def __init__(self, keys_dir: Path) -> None:
        """`keys_dir` holds `client.key` and the nodes' public keys. Raises `ConfigError`."""
        self._keys_dir = keys_dir
        self._own = load_key(key_path(keys_dir, CLIENT_KEY_NAME))
        self._public_keys: dict[str, str] = {}
        self._begin()

    def begin_anew(self) -> None:
        """In a forked child: leave the sockets to the parent. ZeroMQ closes them only there."""
        self._close_all.detach()
        self._begin()

    def _begin(self) -> None:
        self._context: Context = zmq.Context()
        self._context.set(zmq.MAX_SOCKETS, SOCKETS_MAX)
        self._monitor_of: dict[Socket, Socket | None] = {}
        """Every open socket, and the one that reports its connection's events."""
        # The function must not know `self`: what it knows is kept alive.
        self._close_all = weakref.finalize(self, _close_all, self._context, self._monitor_of)
        self._close_all.atexit = False

    def open(self, node: str, *, kind: int = zmq.DEALER, reconnect_ms: int = -1) -> Socket:
        """A socket that is to be connected to this node. Raises `ConfigError` without its key.

        Nothing queues for a node that is not connected. `reconnect_ms`: the pause before ZeroMQ
        connects again by itself, -1 for never.
        """
        server = self._public_key(node)
        socket = zmq.Socket.__new__(zmq.Socket)
        self._monitor_of[socket] = None
        zmq.Socket.__init__(socket, self._context, kind)
        socket.setsockopt(zmq.LINGER, 0)
        socket.setsockopt(zmq.IMMEDIATE, 1)
        socket.setsockopt(zmq.RECONNECT_IVL, reconnect_ms)
        # The callers bound what is under way, in requests and bytes.
        socket.setsockopt(zmq.SNDHWM, 0)
        socket.setsockopt(zmq.RCVHWM, 0)
        socket.setsockopt_string(zmq.CURVE_SERVERKEY, server)
        socket.setsockopt_string(zmq.CURVE_PUBLICKEY, self._own.public)
        socket.setsockopt_string(zmq.CURVE_SECRETKEY, self._own.secret)
        return socket

    def monitor(self, socket: Socket, events: int) -> Socket:
        """A socket that receives these events of the connection; closed with the socket."""
        monitor = zmq.Socket.__new__(zmq.Socket)
        self._monitor_of[socket] = monitor
        zmq.Socket.__init__(monitor, self._context, zmq.PAIR)
        address = f"inproc://monitor-{next(_monitor_numbers)}"
        monitor.connect(address)  # first: an event that nobody can receive would block
        socket.monitor(address, events)
        return monitor

    def close(self, socket: Socket) -> None:
        """Close one socket; what it has not sent is dropped."""
        _close(socket, self._monitor_of[socket])
        del self._monitor_of[socket]

    def close_all(self) -> None:
        """Close every socket and end the context. Idempotent."""
        self._close_all()

    def _public_key(self, node: str) -> str:
        known = self._public_keys.get(node)
        if known is None:
            known = load_public_key(key_path(self._keys_dir, node)).public
            self._public_keys[node] = known
        return known


def _close_all(context: Context, monitor_of: dict[Socket, Socket | None]) -> None:
    while monitor_of:
        _close(*monitor_of.popitem())
    context.term()


def _close(socket: Socket, monitor: Socket | None) -> None:
    if monitor is not None and not monitor.closed:
        # In this order: an event for a monitor that is closed would block the context.
        socket.disable_monitor()
        monitor.close(0)
    socket.close(0)
