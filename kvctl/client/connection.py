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
from collections.abc import Callable, Sequence
from enum import IntEnum

import zmq

from kvctl.client.request import Pending
from kvctl.client.sockets import NodeSockets, Socket
from kvctl_node.errors import ConfigError
from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX, PutsDone, ReplyMessage
from kvctl_node.protocol.codec import decode_replies, encode_frame
from kvctl_node.runtime.transport.poller import TO_READ_OR_SEND, SocketPoll

# Plain integers: comparing with a member of an enum costs as much as a frame does.
_NOBLOCK, _EVENTS = int(zmq.NOBLOCK), int(zmq.EVENTS)
_POLLIN, _POLLOUT = int(zmq.POLLIN), int(zmq.POLLOUT)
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


class Wiring:
    """What the connections of one client share: one poll waits for all of them."""

    def __init__(
        self, sockets: NodeSockets, frame_bytes_max: int, on_health: Callable[[], None]
    ) -> None:
        """`on_health` is called whenever a connection may have become healthy, or ceased to be."""
        self.sockets = sockets
        self.frame_bytes_max = frame_bytes_max
        self.on_health = on_health
        self.poll = SocketPoll(forks=True)
        self.by_descriptor: dict[int, Connection] = {}
        """Of the sockets, and of their monitors."""

    def begin_anew(self) -> None:
        """In a forked child: the sockets are the parent's."""
        self.sockets.begin_anew()
        self.poll, self.by_descriptor = SocketPoll(forks=True), {}


class Connection:
    """A socket to one node, at most one at a time. Times are monotonic seconds."""

    def __init__(self, name: str, endpoint: str, wiring: Wiring) -> None:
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
        self._wiring = wiring

    @property
    def healthy(self) -> bool:
        """Connected, and answering as far as is known."""
        return self.state is ConnectionState.READY and not self.silent

    @property
    def outstanding(self) -> int:
        """How many requests this node has, or is going to get, and has not answered, about."""
        return self.under_way + len(self.unsent)

    def open(self, now: float) -> bool:
        """Begin to connect; False when that is not possible, because a key is missing."""
        assert self.socket is None
        wiring = self._wiring
        try:
            socket = wiring.sockets.open(self.name)
        except ConfigError:
            self.close(now, "has no readable public key on this machine")
            return False
        self.monitor = wiring.sockets.monitor(socket, _CLOSED_EVENTS)
        socket.connect(self.endpoint)
        self.socket, self.waits_to_send = socket, True
        self._change(ConnectionState.CONNECTING, now)
        self.descriptor = wiring.poll.add_socket(socket, TO_READ_OR_SEND)
        wiring.by_descriptor[self.descriptor] = self
        wiring.by_descriptor[wiring.poll.add_socket(self.monitor)] = self
        return True

    def close(self, now: float, failure: str = "") -> None:
        """Close the socket; what was sent and not answered stays undecided."""
        if self.socket is not None:
            wiring = self._wiring
            for descriptor in [at for at, one in wiring.by_descriptor.items() if one is self]:
                del wiring.by_descriptor[descriptor]
                wiring.poll.remove(descriptor)
            wiring.sockets.close(self.socket)
        self.socket = self.monitor = None
        self.under_way = 0
        self.silent = False
        self.failure = failure
        self._change(ConnectionState.BROKEN if failure else ConnectionState.IDLE, now)

    def ready(self, now: float) -> None:
        """The handshake is done: requests can be sent."""
        self._change(ConnectionState.READY, now)

    def note_silence(self) -> None:
        """A request got no answer in time."""
        if self.healthy:
            self.silent = True
            self._wiring.on_health()

    def flush_if_room(self, now: float) -> None:
        """Send if the socket takes requests: for the first time after the handshake, or again."""
        if self.socket is not None and int(self.socket.get(_EVENTS)) & _POLLOUT:
            self.waits_to_send = False
            self._wiring.poll.watch_for(self.descriptor)
            if self.state is ConnectionState.CONNECTING:
                self.ready(now)
            self.flush()

    def receive(self) -> Sequence[ReplyMessage] | None:
        """The replies in the next frame; None if none waits. Raises `ProtocolError`. HOT PATH."""
        if self.socket is None or not int(self.socket.get(_EVENTS)) & _POLLIN:
            return None
        replies = decode_replies(self.socket.recv(_NOBLOCK))
        if self.silent:
            self.silent = False
            self._wiring.on_health()
        answers = sum([len(one.ids) if type(one) is PutsDone else 1 for one in replies])
        # Not below zero: an answer to an attempt that was given up is counted off already.
        self.under_way = max(0, self.under_way - answers)
        return replies

    def read_monitor(self) -> str:
        """Why the socket broke, for people, "" if it did not. The caller closes it."""
        failure = ""
        while self.monitor is not None:
            try:
                frames = self.monitor.recv_multipart(_NOBLOCK)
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

    def flush(self) -> None:
        """Send what is unsent, as far as the socket takes it."""
        assert self.socket is not None
        while self.unsent:
            taken = self._fitting()
            frame = encode_frame([pending.request for pending in self.unsent[:taken]])
            try:
                self.socket.send(frame, _NOBLOCK)
            except zmq.Again:  # the other side is gone (the monitor will say so), or has no room
                self.waits_to_send = True
                self._wiring.poll.watch_for(self.descriptor, TO_READ_OR_SEND)
                break
            self.under_way += taken
            del self.unsent[:taken]
        self._wiring.poll.ask_again(self.descriptor)

    def _fitting(self) -> int:
        """How many of the unsent requests go into one frame: at least one."""
        unsent, bytes_max = self.unsent, self._wiring.frame_bytes_max
        count = min(len(unsent), MESSAGES_PER_FRAME_MAX)
        total = count * _MESSAGE_OVERHEAD_BYTES + sum([one.content_bytes for one in unsent])
        if total <= bytes_max:
            return count
        total = 0
        for index, pending in enumerate(unsent[:count]):
            total += pending.content_bytes + _MESSAGE_OVERHEAD_BYTES
            if total > bytes_max:
                return max(index, 1)
        return count

    def _describe_failure(self, event: int) -> str:
        if event & _HANDSHAKE_FAILED:
            return "rejected this cluster's authentication keys"
        if self.state is ConnectionState.READY:
            return "closed the connection"
        return "refused the connection"

    def _change(self, state: ConnectionState, now: float) -> None:
        self.state = state
        self.changed_at = now
        self._wiring.on_health()
