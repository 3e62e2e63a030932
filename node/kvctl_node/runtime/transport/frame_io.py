"""Reading and building frames within size limits, and counting the traffic.

* `Inbox` reads a bounded number of frames per turn from a ROUTER socket.
* `split_into_frames` encodes a turn's messages for one destination as one frame, or as several if
  they are too large.
* `TrafficCounters` counts both directions. Every drop is counted by reason, so no loss is silent.

Reading a frame takes six pyzmq calls, and every turn reads at least one. Socket methods are
therefore bound in advance, because looking one up costs as much as a small call.
"""

import logging
from collections import Counter
from collections.abc import Callable
from typing import Final

import msgspec
import zmq

from kvctl_node.config import LimitsConfig
from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX, ReplyMessage
from kvctl_node.protocol.codec import MalformedFrameError, encode_frame
from kvctl_node.protocol.peer_messages import PeerFrame
from kvctl_node.protocol.status import TrafficSnapshot
from kvctl_node.runtime.transport.poller import SocketPoll

FRAMES_PER_TURN_MAX = 512
"""Per-socket limit that bounds the duration of a turn, and therefore response latency."""
BYTES_PER_TURN_MAX = 4 * 1024 * 1024
"""Per-socket limit that bounds a turn's memory use when frames are large."""

# These are plain integers because combining enum flags costs as much as receiving a frame.
_NOBLOCK, _POLLIN, _EVENTS = int(zmq.NOBLOCK), int(zmq.POLLIN), int(zmq.EVENTS)
_WITHOUT_COPY: Final = False

logger = logging.getLogger(__name__)


class TrafficCounters:
    """Traffic totals since the process started. Byte counts are frame sizes before encryption."""

    def __init__(self) -> None:
        self.frames_in = 0
        self.frames_out = 0
        self.messages_in = 0
        self.messages_out = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.dropped: Counter[str] = Counter()
        """Unsent messages by reason, such as `peer_unreachable` or `client_gone`."""
        self.malformed: Counter[str] = Counter()
        """Discarded incoming frames by reason: a codec error, `multipart` or `impostor`."""

    def count_sent(self, messages: int, size_bytes: int) -> None:
        """Count one frame that was queued for sending."""
        self.frames_out += 1
        self.messages_out += messages
        self.bytes_out += size_bytes

    def snapshot(self) -> TrafficSnapshot:
        """Return a copy of the counters for status reports and metrics."""
        return msgspec.convert(self, TrafficSnapshot, from_attributes=True)


class Inbox[Decoded]:
    """Reader of the incoming frames of one ROUTER socket."""

    def __init__(
        self,
        socket: zmq.Socket[bytes],
        poll: SocketPoll,
        traffic: TrafficCounters,
        decode: Callable[[bytes, zmq.Frame], tuple[Decoded, int]],
    ) -> None:
        """Create a reader for `socket`.

        The `decode(identity, frame)` callback returns the decoded frame and the number of messages
        in it. It raises `MalformedFrameError` for an invalid frame.
        """
        self.descriptor = poll.add_socket(socket)
        self._socket, self._poll = socket, poll
        self._traffic, self._decode = traffic, decode
        self._receive, self._get = socket.recv, socket.get
        self._rounds = (None,) * FRAMES_PER_TURN_MAX
        """Preallocated loop counter, because creating a `range` costs more than one iteration."""

    def read_frames(self) -> list[Decoded]:
        """Return the valid frames that are waiting. Call this when the descriptor is readable."""
        receive, traffic = self._receive, self._traffic
        frames: list[Decoded] = []
        stop_at = traffic.bytes_in + BYTES_PER_TURN_MAX
        for _ in self._rounds:
            try:
                identity = receive(_NOBLOCK)
            except zmq.Again:
                return frames  # The descriptor was readable for a reason other than a message.
            frame = receive(_NOBLOCK, _WITHOUT_COPY)
            try:
                if frame.more:
                    raise self._discard_multipart()
                decoded, messages = self._decode(identity, frame)
            except MalformedFrameError as error:
                traffic.malformed[error.reason] += 1
                logger.warning("dropped a frame (%s): %s", error.reason, error.message)
            else:
                frames.append(decoded)
                traffic.frames_in += 1
                traffic.messages_in += messages
                traffic.bytes_in += len(frame)
            # Check before receiving, because catching `zmq.Again` costs as much as two frames.
            if not int(self._get(_EVENTS)) & _POLLIN:
                return frames
            if traffic.bytes_in >= stop_at:
                break
        self._poll.recheck(self.descriptor)
        return frames

    def _discard_multipart(self) -> MalformedFrameError:
        """Discard the remaining parts of a multipart message, and return the error to raise."""
        while self._socket.getsockopt(zmq.RCVMORE):
            self._socket.recv(zmq.NOBLOCK)
        return MalformedFrameError("multipart", "multipart messages are not supported")


def split_into_frames[Message](
    messages: list[Message],
    make_frame: Callable[[list[Message]], PeerFrame | list[ReplyMessage]],
    limits: LimitsConfig,
    traffic: TrafficCounters,
) -> list[tuple[list[Message], bytes]]:
    """Encode messages as one frame, or split them in half recursively until each frame fits.

    Returns (messages, encoded frame) pairs. The target size is half of `frame_bytes_max`, but a
    single message may be as large as `message_bytes_max`, the receiver's limit. A larger message is
    dropped and counted.
    """
    if len(messages) <= MESSAGES_PER_FRAME_MAX:
        data = encode_frame(make_frame(messages))
        if len(data) <= limits.frame_bytes_max // 2:
            return [(messages, data)]
        if len(messages) == 1:
            if len(data) <= limits.message_bytes_max:
                return [(messages, data)]
            traffic.dropped["oversized"] += 1
            logger.error(
                "dropped a message of %d bytes: it exceeds the frame size limit", len(data)
            )
            return []
    middle = len(messages) // 2
    return [
        *split_into_frames(messages[:middle], make_frame, limits, traffic),
        *split_into_frames(messages[middle:], make_frame, limits, traffic),
    ]
