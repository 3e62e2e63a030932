"""A connection to one node, and its health.

A connection moves through these states:

       open()             handshake done             response timed out
    IDLE ───▶ CONNECTING ───────────────▶ READY ◀──────────────────────▶ (silent)
      ▲            │ refused, bad key       │ closed         timely response
      │            ▼                        ▼
      └──────── BROKEN ◀────────────────────┘

A broken channel is closed, and the next request for that node opens a new one. A request leaves
`unsent` only when a connected channel accepts it, so the client always knows for certain when a
request was never sent.

A node is *silent* after a timeout or a reset, and is then used only as a last resort. Handshakes
and topology requests can succeed on a link that drops reads and writes, so only a timely response
to a data request or a health check ends that state. Requests from before that response may still
time out, but do not start the state again, or routing would flap after a fault has ended.

A node is *stopping* once it has said so in a rejection. It gets no more requests, but the channel
stays open for the responses that it still owes.

`flush` sends all requests queued in one turn as a single frame.
"""

from collections.abc import Callable, Sequence
from enum import IntEnum
from math import inf

from kvctl.client.environment import Channel, Disconnect, Transport
from kvctl.client.request import Pending
from kvctl_node.errors import ConfigError, OpenFilesError
from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX, PutsDone, ReplyMessage
from kvctl_node.protocol.codec import decode_replies, encode_frame

COALESCE_MIN_IN_FLIGHT = 16
"""While a node has fewer requests in flight than this, new requests are sent immediately."""
_MESSAGE_OVERHEAD_BYTES = 128
"""Upper bound on the size of a request, excluding its key, value and context."""


class ConnectionState(IntEnum):
    """Connection lifecycle state."""

    IDLE = 0
    CONNECTING = 1
    READY = 2
    BROKEN = 3


class ConnectionGroup:
    """State shared by all connections of one client."""

    def __init__(
        self, transport: Transport, frame_bytes_max: int, on_health_change: Callable[[], None]
    ) -> None:
        """`on_health_change` is called whenever the health of a connection may have changed."""
        self.transport = transport
        self.frame_bytes_max = frame_bytes_max
        self.on_health_change = on_health_change
        self.by_descriptor: dict[int, Connection] = {}
        """Connections by the descriptor of their channel or monitor."""

    def reset_after_fork(self) -> None:
        """Forget the channels, which belong to the parent, in a forked child."""
        self.transport.reset_after_fork()
        self.by_descriptor = {}


class Connection:
    """The connection to one node, with at most one open channel. Times are monotonic seconds."""

    def __init__(self, name: str, endpoint: str, group: ConnectionGroup) -> None:
        self.name = name
        self.endpoint = endpoint
        self.state = ConnectionState.IDLE
        self.changed_at = 0.0
        """Time of the last state change."""
        self.silent = False
        """True from a timeout or a reset until `mark_responsive`, even across reconnections."""
        self.recovered_at = -inf
        """Time of the last response that ended a silence."""
        self.is_stopping = False
        """True from the node's report that it is stopping until the channel closes."""
        self.checked_at = 0.0
        self.failure = ""
        """Human-readable reason why the connection is broken."""
        self.open_error: OpenFilesError | None = None
        """The error of the last attempt to open a channel, if no file descriptor was free."""
        self.unsent: list[Pending] = []
        """Requests that the channel has not accepted yet."""
        self.in_flight = 0
        """Approximate number of sent requests that await a response. Some never get one, so
        `Router.recount_in_flight` corrects the count periodically.
        """
        self.backlog_bytes = 0
        """Size of the sent requests that the client has given up on since the node last responded.
        ZeroMQ may still be holding them.
        """
        self.congested = False
        """Whether this node has far more outstanding requests than others
        (`Router.update_congestion`).
        """
        self.descriptor = -1
        """The channel's descriptor, valid while the channel is open."""
        self.is_send_blocked = False
        """Whether sending must wait for the handshake or for space in the channel's queue."""
        self.channel: Channel | None = None
        self._group = group

    @property
    def healthy(self) -> bool:
        """Whether the node is connected and, as far as is known, responding."""
        return self.state is ConnectionState.READY and not (self.silent or self.is_stopping)

    @property
    def outstanding(self) -> int:
        """Approximate number of queued and in-flight requests for this node."""
        return self.in_flight + len(self.unsent)

    def open(self, now: float) -> bool:
        """Start connecting. Return False if the node's key or a file descriptor is missing."""
        assert self.channel is None
        self.open_error = None
        group = self._group
        try:
            channel = group.transport.open(self.name, self.endpoint)
        except ConfigError:
            self.close(now, "has no readable public key on this machine")
            return False
        except OpenFilesError as error:
            self.open_error = error.with_traceback(None)
            self.close(now, "needs a connection, but too many files are open")
            return False
        self.channel, self.is_send_blocked = channel, True
        self._set_state(ConnectionState.CONNECTING, now)
        self.descriptor = channel.descriptor
        group.by_descriptor[channel.descriptor] = self
        group.by_descriptor[channel.monitor_descriptor] = self
        return True

    def close(self, now: float, failure: str = "") -> None:
        """Close the channel. The outcome of requests that await a response remains unknown."""
        channel, self.channel = self.channel, None
        if channel is not None:
            self._group.by_descriptor.pop(channel.descriptor, None)
            self._group.by_descriptor.pop(channel.monitor_descriptor, None)
            channel.close()
        self.in_flight = self.backlog_bytes = 0
        self.failure = failure
        self.is_stopping = False
        self._set_state(ConnectionState.BROKEN if failure else ConnectionState.IDLE, now)

    def mark_ready(self, now: float) -> None:
        """Record that the handshake has completed, so requests can be sent."""
        self._set_state(ConnectionState.READY, now)

    def mark_silent(self) -> None:
        """Record that a request timed out without a response, or was reset."""
        if self.healthy:
            self.silent = True
            self._group.on_health_change()

    def on_timeout(self, started_at: float) -> None:
        """Mark the node as silent, unless it has recovered since the unanswered request began."""
        if started_at >= self.recovered_at:
            self.mark_silent()

    def mark_responsive(self) -> None:
        """Stop treating the node as silent."""
        self.silent = False
        self._group.on_health_change()

    def mark_stopping(self) -> None:
        """Record that the node rejects all further requests on this channel."""
        self.is_stopping = True
        self._group.on_health_change()

    def add_backlog(self, pending: Pending) -> None:
        """Record that the client no longer waits for an attempt that it sent to this node."""
        self.backlog_bytes += pending.content_bytes + _MESSAGE_OVERHEAD_BYTES

    def flush_if_writable(self, now: float) -> None:
        """Flush if the channel has become writable, after the handshake or after a blocked send."""
        if self.channel is not None and self.channel.poll_writable():
            self.is_send_blocked = False
            if self.state is ConnectionState.CONNECTING:
                self.mark_ready(now)
            self.flush()

    def receive(self) -> Sequence[ReplyMessage] | None:
        """Return the replies in the next frame, or None if no frame is waiting. HOT PATH.

        Raises `ProtocolError` if the frame is malformed.
        """
        if self.channel is None or (frame := self.channel.receive()) is None:
            return None
        replies = decode_replies(frame)
        self.backlog_bytes = 0
        left = self.in_flight - len(replies)
        for reply in replies:
            if type(reply) is PutsDone:
                left -= len(reply.ids) - 1
        # Clamp at zero, because an abandoned attempt has already been subtracted.
        self.in_flight = max(0, left)
        return replies

    def read_monitor(self) -> str:
        """Return the reason why the channel broke, or "" if it is intact.

        The caller must close a broken channel.
        """
        if self.channel is None or (reason := self.channel.poll_disconnect()) is None:
            return ""
        if reason is Disconnect.HANDSHAKE_FAILED:
            return "rejected this cluster's authentication keys"
        if self.state is ConnectionState.READY:
            return "closed the connection"
        return "refused the connection"

    @property
    def should_coalesce(self) -> bool:
        """Whether to hold back the unsent requests so that more can share their frame.

        Requests are held while the node has more in flight than are queued here, because larger
        frames cost the node and its replicas less per request. This is Nagle's algorithm (RFC 896),
        with responses in place of acknowledgments. Under light load, requests are never held.
        """
        return self.in_flight >= COALESCE_MIN_IN_FLIGHT and len(self.unsent) < self.in_flight

    def flush(self) -> None:
        """Send the queued requests until none is left or the channel would block."""
        assert self.channel is not None
        while self.unsent:
            count = 1 if len(self.unsent) == 1 else self._count_for_frame()
            frame = encode_frame([pending.request for pending in self.unsent[:count]])
            if not self.channel.send(frame):
                self.is_send_blocked = True
                break
            self.in_flight += count
            del self.unsent[:count]

    def _count_for_frame(self) -> int:
        """Return how many unsent requests fit in one frame (at least one)."""
        unsent, bytes_max = self.unsent, self._group.frame_bytes_max
        count = min(len(unsent), MESSAGES_PER_FRAME_MAX)
        total = count * _MESSAGE_OVERHEAD_BYTES + sum([queued.content_bytes for queued in unsent])
        if total <= bytes_max:
            return count
        total = 0
        for index, pending in enumerate(unsent[:count]):
            total += pending.content_bytes + _MESSAGE_OVERHEAD_BYTES
            if total > bytes_max:
                return max(index, 1)
        return count

    def _set_state(self, state: ConnectionState, now: float) -> None:
        self.state = state
        self.changed_at = now
        self._group.on_health_change()
