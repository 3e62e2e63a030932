"""One encrypted socket to one node, and what is known of it.

       open()             handshake done             no answer in time
    IDLE ───▶ CONNECTING ───────────────▶ READY ◀──────────────────────▶ (silent)
      ▲            │ refused, bad key       │ closed          any answer
      │            ▼                        ▼
      └──────── BROKEN ◀────────────────────┘

The socket's monitor reports a refused connection, a failed CURVE handshake or a closed peer at
once, long before a timeout would. ZeroMQ's own reconnecting is switched off: a broken socket is
closed, and a new one is opened for the next request to this node. With ZMQ_IMMEDIATE nothing is
queued for a peer that is not connected. A request leaves `unsent` only when a connected socket has
taken it, so the client knows for certain when nothing was sent.

All requests queued in one pass travel in one frame: `flush` sends what there is.
"""

from __future__ import annotations

import struct
from enum import IntEnum

import zmq

from kvctl.client.node_sockets import NodeSockets, Socket
from kvctl.client.request import Pending
from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX
from kvctl_node.protocol.codec import encode_frame

_EVENTS, _POLLOUT = int(zmq.EVENTS), int(zmq.POLLOUT)
_HANDSHAKE_FAILED = (
    zmq.EVENT_HANDSHAKE_FAILED_NO_DETAIL
    | zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL
    | zmq.EVENT_HANDSHAKE_FAILED_AUTH
)
_CLOSED_EVENTS = zmq.EVENT_CLOSED | zmq.EVENT_DISCONNECTED | _HANDSHAKE_FAILED
_EVENT = struct.Struct("=HI")
GATHER_FROM = 16
"""With fewer requests under way at a node, the next one is sent at once."""
_MESSAGE_OVERHEAD_BYTES = 128
"""More than a request takes besides its key, value and context."""


class ConnectionState(IntEnum):
    """How far a connection is."""

    IDLE = 0
    CONNECTING = 1
    READY = 2
    BROKEN = 3


class Connection:
    """A socket to one node, at most one at a time. Times are monotonic seconds."""

    def __init__(
        self, name: str, endpoint: str, sockets: NodeSockets, frame_bytes_max: int
    ) -> None:
        self.name = name
        self.endpoint = endpoint
        self.state = ConnectionState.IDLE
        self.changed_at = 0.0
        """When `state` became what it is."""
        self.silent = False
        """True after a request got no answer in time, until any answer comes."""
        self.probed_at = 0.0
        self.failure = ""
        """Why it is broken, for people."""
        self.unsent: list[Pending] = []
        """Requests that no connection has taken yet."""
        self.under_way = 0
        """About how many requests were sent and not answered. Some never get an answer, so
        `Router.count_under_way` corrects it from time to time."""
        self.crowded = False
        """Whether far more is outstanding here than elsewhere (`Router.note_crowds`)."""
        self.descriptor = -1
        """By which the loop waits for the socket, while there is one."""
        self.waits_to_send = False
        """Whether the handshake is to be done yet, or there was no room."""
        self.socket: Socket | None = None
        self.monitor: Socket | None = None
        self._sockets = sockets
        self._frame_bytes_max = frame_bytes_max

    @property
    def healthy(self) -> bool:
        """Connected, and answering as far as is known."""
        return self.state is ConnectionState.READY and not self.silent

    @property
    def outstanding(self) -> int:
        """How many requests this node has, or is going to get, and has not answered, about."""
        return self.under_way + len(self.unsent)

    def open(self, now: float) -> tuple[Socket, Socket]:
        """Begin to connect; the socket and its monitor. Raises `ConfigError` if the keys cannot be
        read."""
        assert self.socket is None
        socket = self._sockets.open(self.name)
        self.monitor = self._sockets.monitor(socket, _CLOSED_EVENTS)
        socket.connect(self.endpoint)
        self.socket, self.waits_to_send = socket, True
        self._change(ConnectionState.CONNECTING, now)
        return socket, self.monitor

    def close(self, now: float, failure: str = "") -> None:
        """Close the socket; what was sent and not answered stays undecided."""
        if self.socket is not None:
            self._sockets.close(self.socket)
        self.socket = self.monitor = None
        self.under_way = 0
        self.silent = False
        self.failure = failure
        self._change(ConnectionState.BROKEN if failure else ConnectionState.IDLE, now)

    def ready(self, now: float) -> None:
        """The handshake is done: requests can be sent."""
        self._change(ConnectionState.READY, now)

    def has_room(self) -> bool:
        """Whether the socket takes requests: for the first time after the handshake, or again."""
        return self.socket is not None and bool(int(self.socket.get(_EVENTS)) & _POLLOUT)

    def read_monitor(self) -> str:
        """Why the socket broke, for people, "" if it did not. The caller closes it."""
        failure = ""
        while self.monitor is not None:
            try:
                frames = self.monitor.recv_multipart(zmq.NOBLOCK)
            except zmq.Again:
                break
            event, _ = _EVENT.unpack(frames[0])
            failure = failure or self._describe_failure(event)
        return failure

    @property
    def gathers(self) -> bool:
        """Whether unsent requests wait for more, to share a frame.

        They wait while the node is still busy with more requests than these. The more requests a
        frame brings, the less each costs the node and its replicas. The rule is Nagle's (RFC 896),
        with answers in the place of acknowledgements. A few requests never wait.
        """
        return self.under_way >= GATHER_FROM and len(self.unsent) < self.under_way

    def flush(self) -> bool:
        """Send what is unsent; False when the socket takes no more for now."""
        if self.socket is None:
            return False
        while self.unsent:
            taken = self._fitting()
            frame = encode_frame([pending.request for pending in self.unsent[:taken]])
            try:
                self.socket.send(frame, zmq.NOBLOCK)
            except zmq.Again:
                return False
            self.under_way += taken
            if taken == len(self.unsent):
                self.unsent = []
            else:
                del self.unsent[:taken]
        return True

    def _fitting(self) -> int:
        """How many of the unsent requests go into one frame: at least one."""
        unsent = self.unsent
        count = min(len(unsent), MESSAGES_PER_FRAME_MAX)
        total = count * _MESSAGE_OVERHEAD_BYTES + sum([one.content_bytes for one in unsent])
        if total <= self._frame_bytes_max:
            return count
        total = 0
        for index, pending in enumerate(unsent[:count]):
            total += pending.content_bytes + _MESSAGE_OVERHEAD_BYTES
            if total > self._frame_bytes_max:
                return max(index, 1)
        return count

    def _describe_failure(self, event: int) -> str:
        if event & _HANDSHAKE_FAILED:
            return "refused the keys of this cluster"
        if self.state is ConnectionState.READY:
            return "closed the connection"
        return "refused the connection"

    def _change(self, state: ConnectionState, now: float) -> None:
        self.state = state
        self.changed_at = now
