"""Factories for a node's sockets, all with authentication, bounded queues and a frame size limit.

libzmq enforces the limits before any data reaches Python. A frame that declares a size above
`message_bytes_max` closes its connection, and a full queue rejects the next frame.
"""

from collections.abc import Callable
from typing import TYPE_CHECKING

import zmq

from kvctl_node.errors import ConfigError, StoreError
from kvctl_node.runtime.curve_keys import CurveKey

if TYPE_CHECKING:
    from kvctl_node.config import LimitsConfig

LINGER_MS = 250
"""How long a closing socket may continue to deliver queued frames."""
CURVE_OVERHEAD_BYTES = 33
"""Bytes that a CURVE MESSAGE command adds to a frame (RFC 26): name, nonce, box and flags."""
BACKLOG = 1024
"""The number of connections that may wait at a listener, on either transport."""
_NEVER_MS = 1 << 30
"""A reconnect interval of 12 days. Unlike -1, it makes libzmq report every failure to connect."""


class PortTakenError(StoreError):
    """Another process is listening on one of this node's ports."""


def server_socket(
    context: zmq.Context[zmq.Socket[bytes]], kind: int, *, domain: bytes, limits: LimitsConfig
) -> zmq.Socket[bytes]:
    """Create an unbound server socket whose connections are authenticated in ZAP `domain`."""
    socket = _bounded_socket(context, kind, limits)
    socket.setsockopt(zmq.BACKLOG, BACKLOG)
    socket.setsockopt(zmq.ZAP_DOMAIN, domain)
    return socket


def link_socket(
    context: zmq.Context[zmq.Socket[bytes]], *, limits: LimitsConfig, silence_max_ms: int
) -> zmq.Socket[bytes]:
    """Create an unconnected DEALER socket for a peer. Close it when its connection fails.

    With ZMQ_IMMEDIATE, a send to a disconnected peer fails instead of being queued. A TCP
    connection is closed if data stays unacknowledged for `silence_max_ms` (the TCP user timeout),
    which detects a vanished host sooner than TCP's default does.
    """
    socket = _bounded_socket(context, zmq.DEALER, limits)
    socket.setsockopt(zmq.IMMEDIATE, 1)
    socket.setsockopt(zmq.RECONNECT_IVL, _NEVER_MS)
    socket.setsockopt(zmq.TCP_MAXRT, silence_max_ms)
    return socket


def connect(
    socket: zmq.Socket[bytes], address: str, *, own_key: CurveKey, server_key: CurveKey
) -> None:
    """Connect to a node, with a password on a Unix socket and with CURVE otherwise."""
    if address.startswith("ipc://"):
        socket.setsockopt(zmq.PLAIN_PASSWORD, own_key.password())
    else:
        socket.setsockopt(zmq.CURVE_SERVERKEY, server_key.public.encode("ascii"))
        socket.setsockopt(zmq.CURVE_PUBLICKEY, own_key.public.encode("ascii"))
        socket.setsockopt(zmq.CURVE_SECRETKEY, own_key.secret.encode("ascii"))
    socket.connect(address)


def bind(socket: zmq.Socket[bytes], endpoint: str, node: str, own_key: CurveKey) -> None:
    """Listen on TCP with CURVE. Raises `PortTakenError`, or `ConfigError` for a bad address."""
    port = endpoint.rpartition(":")[2]
    if port == "0":
        raise ConfigError(
            f"{node} has no port in the cluster configuration",
            hint="start the cluster with `kvctl up`, which assigns the ports",
        )
    socket.setsockopt(zmq.CURVE_SERVER, 1)
    socket.setsockopt(zmq.CURVE_SECRETKEY, own_key.secret.encode("ascii"))
    try:
        socket.bind(endpoint)
    except zmq.ZMQError as error:
        if error.errno == zmq.EADDRINUSE:
            raise PortTakenError(
                f"port {port} of {node} is in use by another process",
                hint="stop that process, or let kvctl assign different ports",
            ) from error
        raise ConfigError(f"{node} cannot listen on {endpoint}: {error.strerror}") from error


def fast_send_method(socket: zmq.Socket[bytes]) -> Callable[[bytes, int], object]:
    """Return the socket's low-level `send(data, flags)` method, bound for reuse.

    pyzmq's wrapper also handles options that apply only to other socket types, and looking the
    method up costs as much as a small call.
    """
    send: Callable[[bytes, int], object] = super(zmq.Socket, socket).send
    return send


def _bounded_socket(
    context: zmq.Context[zmq.Socket[bytes]], kind: int, limits: LimitsConfig
) -> zmq.Socket[bytes]:
    socket = context.socket(kind)
    socket.setsockopt(zmq.LINGER, LINGER_MS)
    socket.setsockopt(zmq.SNDHWM, limits.frames_queued_max)
    socket.setsockopt(zmq.RCVHWM, limits.frames_queued_max)
    socket.setsockopt(zmq.MAXMSGSIZE, limits.message_bytes_max + CURVE_OVERHEAD_BYTES)
    return socket
