"""The client's real environment: ZeroMQ sockets, `cluster.json`, and the system's clocks.

A socket's monitor reports a refused connection, a failed handshake or a disconnect
immediately, long before a timeout would. ZeroMQ's automatic reconnection is disabled, and with
ZMQ_IMMEDIATE, nothing is queued for a disconnected peer.
"""

import struct
from pathlib import Path
from random import SystemRandom

import zmq

from kvctl.client.clock import monotonic, wall
from kvctl.client.environment import Disconnect, Environment
from kvctl.client.sockets import NodeSockets
from kvctl.paths import ClusterDirectory
from kvctl_node.config import ClusterConfig, NodeSpec
from kvctl_node.errors import StoreError
from kvctl_node.runtime.transport.poller import POLL_IN_OUT, SocketPoll

# These are plain integers because comparing with an enum member costs as much as a frame.
_NOBLOCK, _EVENTS = int(zmq.NOBLOCK), int(zmq.EVENTS)
_POLLIN, _POLLOUT = int(zmq.POLLIN), int(zmq.POLLOUT)
_HANDSHAKE_FAILED = (
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
    | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    | zmq.EVENT_HANDSHAKE_FAILED_AUTH
)
_CLOSED_EVENTS = zmq.EVENT_CLOSED | zmq.EVENT_DISCONNECTED | _HANDSHAKE_FAILED
_EVENT = struct.Struct("=HI")


def system_environment(
    config: ClusterConfig, keys_dir: Path, *, is_exempt: bool = False, extra_fds_per_node: int = 0
) -> Environment:
    """Return the environment of a client of real nodes.

    With `is_exempt`, faults on client links do not apply. Raises `ConfigError` if the client key
    cannot be loaded, and `OpenFilesError`.
    """
    sockets = NodeSockets(keys_dir, is_exempt=is_exempt)
    transport = ZmqTransport(sockets, config.cluster_id, extra_fds_per_node)
    return Environment(transport, monotonic, wall, SystemRandom())


class ZmqChannel:
    """A `Channel` that consists of a socket and its monitor."""

    def __init__(self, sockets: NodeSockets, poll: SocketPoll, node: str, endpoint: str) -> None:
        self._sockets, self._poll = sockets, poll
        self._socket = sockets.open(node)
        self._monitor = sockets.monitor(self._socket, _CLOSED_EVENTS)
        sockets.connect(self._socket, node, endpoint)
        self._get, self._receive = self._socket.get, self._socket.recv
        self.descriptor = poll.add_socket(self._socket, POLL_IN_OUT)
        self.monitor_descriptor = poll.add_socket(self._monitor)

    def poll_writable(self) -> bool:
        if not int(self._socket.get(_EVENTS)) & _POLLOUT:
            return False
        self._poll.set_events(self.descriptor)
        return True

    def send(self, frame: bytes) -> bool:
        try:
            self._socket.send(frame, _NOBLOCK)
        except zmq.Again:  # The queue is full, or the node is gone (see the monitor).
            self._poll.set_events(self.descriptor, POLL_IN_OUT)
            return False
        self._poll.recheck(self.descriptor)
        return True

    def receive(self) -> bytes | None:
        if int(self._get(_EVENTS)) & _POLLIN:
            return self._receive(_NOBLOCK)
        return None

    def poll_disconnect(self) -> Disconnect | None:
        try:
            frames = self._monitor.recv_multipart(_NOBLOCK)
        except zmq.Again:
            return None
        event, _ = _EVENT.unpack(frames[0])
        return Disconnect.HANDSHAKE_FAILED if event & _HANDSHAKE_FAILED else Disconnect.CLOSED

    def close(self) -> None:
        self._poll.remove(self.descriptor)
        self._poll.remove(self.monitor_descriptor)
        self._sockets.close(self._socket)


class ZmqTransport:
    """The `Transport` to a cluster on this host."""

    def __init__(self, sockets: NodeSockets, cluster_id: str, extra_fds: int = 0) -> None:
        self.poll = SocketPoll(forks=True)
        """The poller of all channels. It may be replaced only while no channel is open."""
        self.transports = sockets.transports
        self._sockets = sockets
        self._extra_fds = extra_fds
        self._directory = ClusterDirectory(sockets.keys_dir.parent)
        self._cluster_id = cluster_id
        self._config_version: tuple[int, int, int] | None = None
        self._config: ClusterConfig | None = None

    def open(self, node: str, endpoint: str) -> ZmqChannel:
        with self._sockets.room_for_connection(self._extra_fds):
            return ZmqChannel(self._sockets, self.poll, node, endpoint)

    def wait(self, timeout_ms: int) -> set[int]:
        return self.poll.wait(timeout_ms)

    def wake_on(self, descriptor: int) -> None:
        self.poll.add(descriptor)

    def seed_nodes(self) -> tuple[NodeSpec, ...]:
        """Return the nodes in `cluster.json`, unless it is unreadable or of another cluster."""
        config = self.current_config()
        return config.nodes if config and config.cluster_id == self._cluster_id else ()

    def is_cluster_recreated(self) -> bool:
        config = self.current_config()
        return config is not None and config.cluster_id != self._cluster_id

    def current_config(self) -> ClusterConfig | None:
        """Return the content of `cluster.json`, or None if it is unreadable."""
        try:
            status = self._directory.config_path.stat()
            version = status.st_ino, status.st_mtime_ns, status.st_size
            if version != self._config_version:
                self._config = self._directory.load()
                self._config_version = version
        except OSError, StoreError:
            return None  # The known nodes remain, and a request fails if it cannot reach them.
        return self._config

    def reset_after_fork(self) -> None:
        self._sockets.reset_after_fork()
        self.poll = SocketPoll(forks=True)

    def close(self) -> None:
        self._sockets.close_all()
