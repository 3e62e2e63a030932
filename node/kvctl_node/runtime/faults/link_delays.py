"""A bounded queue of the frames that an injected delay holds back, ordered by due time.

Frames are queued in encoded form, so their size is known exactly. A delay of d seconds at b bytes
per second holds d·b bytes. A frame that does not fit is dropped, as in a router with a full buffer,
and the caller counts it. Frames with the same due time leave in arrival order, so a slow link
without jitter does not reorder messages.
"""

import heapq
import math
from collections.abc import Iterator

import msgspec

DELAYED_BYTES_MAX = 64 * 1024 * 1024
FRAME_OVERHEAD_BYTES = 256
"""Size charged per frame in addition to its data, which bounds the number of tiny frames."""


class DelayedFrame[Peer: (str, bytes)](msgspec.Struct, frozen=True):
    """An encoded frame that is waiting to be sent over a delayed link."""

    peer: Peer
    """The other end of the link: a node's name, or a client's routing ID."""
    data: bytes
    messages: int

    @property
    def cost_bytes(self) -> int:
        """The frame's share of the queue's size."""
        return len(self.data) + FRAME_OVERHEAD_BYTES


class LinkDelays[Peer: (str, bytes)]:
    """The queue of frames that this node is delaying. Times are monotonic seconds."""

    def __init__(self, bytes_max: int = DELAYED_BYTES_MAX) -> None:
        self.bytes = 0
        """Current size of the queue, including overhead."""
        self._bytes_max = bytes_max
        self._queue: list[tuple[float, int, DelayedFrame[Peer]]] = []
        self._sequence = 0

    def __len__(self) -> int:
        return len(self._queue)

    def __iter__(self) -> Iterator[DelayedFrame[Peer]]:
        """Yield the queued frames, in no particular order."""
        return (frame for _, _, frame in self._queue)

    def hold(self, frame: DelayedFrame[Peer], due_s: float) -> bool:
        """Queue a frame until `due_s`. Return False if it was dropped because the queue is full."""
        if self.bytes + frame.cost_bytes > self._bytes_max:
            return False
        self.bytes += frame.cost_bytes
        self._sequence += 1
        heapq.heappush(self._queue, (due_s, self._sequence, frame))
        return True

    def next_s(self) -> float:
        """Return the time at which the next frame is due, or infinity if the queue is empty."""
        return self._queue[0][0] if self._queue else math.inf

    def take_due(self, now_s: float) -> Iterator[DelayedFrame[Peer]]:
        """Remove and yield the frames that are due, earliest first."""
        while self._queue and self._queue[0][0] <= now_s:
            _, _, frame = heapq.heappop(self._queue)
            self.bytes -= frame.cost_bytes
            yield frame
