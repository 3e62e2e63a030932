"""What goes through a node's sockets: frames in and out, within bounds, and counted.

* `Inbox` takes in what waits at a ROUTER, at most so much in a turn.
* `split_into_frames` makes frames of a turn's messages: one a destination, several where it gets
  too large.
* `TrafficCounters` counts both. Whatever is dropped or refused is counted under a word that says
  why, so that no loss is silent.

Reading one frame takes six steps of pyzmq, and each turn of a node reads at least one. So what can
be looked up beforehand, is: to find a method of a pyzmq socket costs as much as a small call.
"""

from __future__ import annotations

import logging
from collections import Counter
from collections.abc import Callable
from typing import Final, Generic, TypeVar

import msgspec
import zmq

from kvctl_node.config import LimitsConfig
from kvctl_node.protocol.client_messages import MESSAGES_PER_FRAME_MAX, ReplyMessage
from kvctl_node.protocol.codec import MalformedFrameError, encode_frame
from kvctl_node.protocol.peer_messages import PeerFrame
from kvctl_node.protocol.status import TrafficSnapshot
from kvctl_node.runtime.transport.poller import SocketPoll

FRAMES_PER_TURN_MAX = 512
"""Per socket. Bounds how long a turn, and with it the oldest answer, can take."""
BYTES_PER_TURN_MAX = 32 * 1024 * 1024
"""Per socket. Bounds the memory of a turn when frames are large."""

# Plain integers: combining two members of an enum costs as much as receiving a frame.
_NOBLOCK, _POLLIN, _EVENTS = int(zmq.NOBLOCK), int(zmq.POLLIN), int(zmq.EVENTS)
_WITHOUT_COPY: Final = False

logger = logging.getLogger(__name__)

_Taken = TypeVar("_Taken")
_Message = TypeVar("_Message")


class TrafficCounters:
    """Totals since the process started. Bytes are of whole frames, before encryption."""

    def __init__(self) -> None:
        self.frames_in = 0
        self.frames_out = 0
        self.messages_in = 0
        self.messages_out = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.dropped: Counter[str] = Counter()
        """Messages that were not sent, by reason: `peer_unreachable`, `client_gone`, ..."""
        self.malformed: Counter[str] = Counter()
        """Frames that were not handled, by reason: a codec reason, `multipart`, `impostor`."""

    def sent(self, messages: int, size_bytes: int) -> None:
        """One frame was handed to the operating system's queue."""
        self.frames_out += 1
        self.messages_out += messages
        self.bytes_out += size_bytes

    def snapshot(self) -> TrafficSnapshot:
        """A copy for status and metrics."""
        return msgspec.convert(self, TrafficSnapshot, from_attributes=True)


class Inbox(Generic[_Taken]):
    """The frames of one ROUTER."""

    def __init__(
        self,
        socket: zmq.Socket[bytes],
        poll: SocketPoll,
        traffic: TrafficCounters,
        accept: Callable[[bytes, zmq.Frame], tuple[_Taken, int]],
    ) -> None:
        """`accept` decodes a frame, which came under this identity, and says how many messages are
        in it. It raises `MalformedFrameError` for one that is not well formed."""
        self.descriptor = poll.add_socket(socket)
        self._socket, self._poll = socket, poll
        self._traffic, self._accept = traffic, accept
        self._receive, self._get = socket.recv, socket.get
        self._rounds = (None,) * FRAMES_PER_TURN_MAX
        """To be gone through: making a range takes longer than going through one round."""

    def take(self) -> list[_Taken]:
        """The well-formed frames that wait. To be called when the descriptor was readable."""
        receive, traffic = self._receive, self._traffic
        taken: list[_Taken] = []
        stop_at = traffic.bytes_in + BYTES_PER_TURN_MAX
        for _ in self._rounds:
            try:
                identity = receive(_NOBLOCK)
            except zmq.Again:
                return taken  # the descriptor was readable for another reason
            frame = receive(_NOBLOCK, _WITHOUT_COPY)
            try:
                if frame.more:
                    raise self._multipart()
                one, messages = self._accept(identity, frame)
            except MalformedFrameError as error:
                traffic.malformed[error.reason] += 1
                logger.warning("dropped a frame (%s): %s", error.reason, error.message)
            else:
                taken.append(one)
                traffic.frames_in += 1
                traffic.messages_in += messages
                traffic.bytes_in += len(frame)
            # Asking is cheaper than being refused: an exception takes as long as two frames.
            if not int(self._get(_EVENTS)) & _POLLIN:
                return taken
            if traffic.bytes_in >= stop_at:
                break
        self._poll.ask_again(self.descriptor)
        return taken

    def _multipart(self) -> MalformedFrameError:
        """Skip the parts nobody asked for, so that the next read begins a message."""
        while self._socket.getsockopt(zmq.RCVMORE):
            self._socket.recv(zmq.NOBLOCK)
        return MalformedFrameError("multipart", "multipart messages are not supported")


def split_into_frames(
    messages: list[_Message],
    frame_of: Callable[[list[_Message]], PeerFrame | list[ReplyMessage]],
    limits: LimitsConfig,
    traffic: TrafficCounters,
) -> list[tuple[list[_Message], bytes]]:
    """Encode messages as one frame, or by halves as several if it gets too large.

    Half of `frame_bytes_max` is the aim; a single message may be as large as a receiver accepts at
    all (`message_bytes_max`). A message that is larger still is dropped and counted.
    """
    if len(messages) <= MESSAGES_PER_FRAME_MAX:
        data = encode_frame(frame_of(messages))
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
        *split_into_frames(messages[:middle], frame_of, limits, traffic),
        *split_into_frames(messages[middle:], frame_of, limits, traffic),
    ]
