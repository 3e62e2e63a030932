"""The effect of client faults on the bytes of a TCP connection.

* A delay holds back each chunk, and never reorders bytes.
* A cut discards bytes without closing the connection, as a real network would. The stream is then
  unusable, so the connection is reset when the link heals.
* A reset replaces the next chunk in its direction with a TCP RST. A reset of the request direction
  also hits idle connections, as soon as it is injected.

A fault with `first` counts messages, which only the server can recognize. The server therefore
applies it, by calling `StreamFaults.claim` for each one.
"""

import math
import random
import socket
import struct
import time
from collections import deque
from collections.abc import Iterable
from contextlib import suppress

from kvctl_node.protocol.link_fault import CLIENT, LinkFault
from kvctl_node.runtime.faults.link_delays import DELAYED_BYTES_MAX, FRAME_OVERHEAD_BYTES
from kvctl_node.runtime.faults.link_faults import ActiveFault, Claim, Disruption, StreamFaults


class ClientFaults:
    """The faults between one server and its clients. The object is false if there are none."""

    def __init__(self, claim: Claim | None = None) -> None:
        self._claim = claim
        self._rng = random.Random()
        self._active: list[ActiveFault] = []
        self._hits: dict[str, int] = {}
        self.requests = self.replies = StreamFaults((), self._rng)

    def __bool__(self) -> bool:
        return bool(self._active)

    @property
    def is_counting(self) -> bool:
        """Whether a fault with `first` may have messages left."""
        return bool(self._active) and (self.requests.is_counting or self.replies.is_counting)

    def update(self, faults: Iterable[LinkFault]) -> bool:
        """Replace the faults, and return whether a new one must reset the open connections.

        Each fault must have only links that concern this server.
        """
        previous = {active.fault.id: active for active in self._active}
        self._hits = self.hits()
        self._active = [
            previous.get(fault.id) or ActiveFault(fault)
            for fault in faults
            if fault.touches(CLIENT)
        ]
        inward, outward = (
            [active for active in self._active if any(x[end] == CLIENT for x in active.fault.links)]
            for end in (0, 1)
        )
        self.requests = StreamFaults(inward, self._rng, self._claim)
        self.replies = StreamFaults(outward, self._rng, self._claim)
        added = [active.fault for active in inward if active.fault.id not in previous]
        return any(fault.reset and not fault.first for fault in added)

    def hits(self) -> dict[str, int]:
        """Return the number of chunks that each fault, active or not, has affected."""
        return self._hits | {active.fault.id: active.hits for active in self._active}


class Stream:
    """The data in transit in one direction of a connection. An empty chunk ends the stream."""

    def __init__(self) -> None:
        self._chunks: deque[tuple[float, bytes]] = deque()
        self._bytes = 0
        self.has_gap = False
        """Whether a cut has discarded some of the data."""
        self._is_reset = False
        self.next_effect: float | Disruption = 0.0
        """The extra delay in seconds, or the disruption, of the next chunk."""

    @property
    def is_doomed(self) -> bool:
        """Whether no data that enters the stream from now on will leave it."""
        return self.has_gap or isinstance(self.next_effect, Disruption)

    def disrupt(self, effect: Disruption) -> None:
        """Lose the rest of the stream, either silently or with a reset."""
        self.has_gap, self._is_reset = True, effect is Disruption.RESET

    @property
    def is_clear(self) -> bool:
        """Whether everything that entered the stream has left it."""
        return not (self._chunks or self.has_gap or self.next_effect)

    @property
    def due_s(self) -> float:
        """The monotonic time at which the next chunk is due, or infinity."""
        return self._chunks[0][0] if self._chunks else math.inf

    def must_reset(self, faults: StreamFaults) -> bool:
        """Return whether the stream was reset, or has lost data to a fault that has healed."""
        return self._is_reset or (self.has_gap and not faults.drops)

    def push(self, data: bytes, faults: StreamFaults) -> bool:
        """Accept a chunk. Return False if the connection must be reset instead.

        That includes a connection whose delayed data exceeds `DELAYED_BYTES_MAX`.
        """
        effect = faults.apply() if data else 0.0
        extra, self.next_effect = self.next_effect, 0.0
        if Disruption.RESET in (effect, extra):
            return False
        if isinstance(effect, Disruption) or isinstance(extra, Disruption) or self.has_gap:
            self.has_gap = True
            return True
        self._chunks.append((time.monotonic() + effect + extra, data))
        self._bytes += len(data) + FRAME_OVERHEAD_BYTES
        return self._bytes <= DELAYED_BYTES_MAX

    def pop(self) -> bytes | None:
        """Remove and return the next chunk, or return None if none is due."""
        if self.due_s > time.monotonic():
            return None
        _, data = self._chunks.popleft()
        self._bytes -= len(data) + FRAME_OVERHEAD_BYTES
        return data


def reset_on_close(sock: socket.socket) -> None:
    """Make closing a socket send a RST instead of a FIN."""
    with suppress(OSError):  # The peer has already closed the connection.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
