"""The event clock: a vector clock over log events, attached to every peer frame.

Each event is stamped with the number of events known from each node, including the event itself. An
event may have caused another if no entry in its clock is greater than the other's. If that holds in
neither direction, the events are concurrent, regardless of their wall-clock times. The dashboard
draws its causality arrows from these clocks. The format is that of ShiViz: a node's own entry
advances with each of its events and at no other time.

    n1  hint_stored {n1: 5, n2: 3} ──frame──▶ n2  hint_taken {n1: 5, n2: 4}

This clock is unrelated to the causality of stored versions (`kvctl_node.causality.causal_context`).
No protocol decision depends on it, so simple bounds suffice:

* A frame carries the sender's entry and the `FRAME_ENTRIES_MAX - 1` most recently changed others.
  In larger clusters, an arrow from a long-idle node can be missing, but no arrow is ever wrong.
* A node remembers only the `ENTRIES_MAX` most recently changed entries.

The clock costs almost nothing while there are no events. It is encoded only when it changes, and a
receiver skips a clock that is identical to the sender's previous one.

A node's counter is not durable, so it starts at (generation - 1) * 2**20 to keep the events of
different generations apart. Sources: Mattern, "Virtual Time and Global States of Distributed
Systems", 1989; Fidge 1988.
"""

from itertools import islice
from typing import Annotated

import msgspec

from kvctl_node.errors import ProtocolError

FRAME_ENTRIES_MAX = 16
"""Maximum entries per frame: about 130 bytes in the largest clusters, and 30 with five nodes."""
ENTRIES_MAX = 512
"""Maximum entries in memory: twice the largest cluster, so departed nodes eventually age out."""
ENCODED_BYTES_MAX = 2048
EVENTS_PER_GENERATION = 1 << 20

_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(dict[str, Annotated[int, msgspec.Meta(ge=0)]])


class EventClock:
    """A node's vector clock of events. A clock without a node name never advances."""

    def __init__(self, name: str = "", *, generation: int = 1) -> None:
        self.name = name
        # Entries are ordered by last change, so a full frame omits the least recently changed.
        self._counters: dict[str, int] = {}
        if name:
            self._counters[name] = (generation - 1) * EVENTS_PER_GENERATION
        self.encoded = self._encode_for_frame()
        """The encoded clock, ready to attach to a frame."""
        self._last_merged: dict[str, bytes] = {}
        """The encoded clock most recently merged from each sender."""

    def advance(self) -> dict[str, int]:
        """Count a local event and return its vector timestamp."""
        if self.name:
            self._counters[self.name] += 1
            self.encoded = self._encode_for_frame()
        return dict(self._counters)

    def _encode_for_frame(self) -> bytes:
        carried = dict(islice(reversed(self._counters.items()), FRAME_ENTRIES_MAX))
        if self.name and self.name not in carried:
            carried.popitem()
            carried[self.name] = self._counters[self.name]
        return _encode(carried) if carried else b""

    def merge(self, sender: str, encoded: bytes) -> None:
        """Merge a peer frame's clock, so that later local events follow the sender's events.

        Raises `ProtocolError` if `encoded` is not a valid clock.
        """
        if not encoded or self._last_merged.get(sender) == encoded:
            return
        counters = self._counters
        for name, count in decode_event_clock(encoded).items():
            known = counters.get(name)
            if known is None or known < count:
                if known is not None and name != self.name:
                    del counters[name]
                counters[name] = count
        self.encoded = self._encode_for_frame()
        self._last_merged[sender] = encoded
        while len(counters) > ENTRIES_MAX:
            del counters[next(name for name in counters if name != self.name)]
        if len(self._last_merged) > ENTRIES_MAX:
            del self._last_merged[next(iter(self._last_merged))]

    def check_invariants(self) -> None:
        """Assert that the node's own entry exists and that all size limits hold."""
        assert not self.name or self.name in self._counters
        assert len(self._counters) <= ENTRIES_MAX
        assert len(self.encoded) <= ENCODED_BYTES_MAX


def decode_event_clock(encoded: bytes) -> dict[str, int]:
    """Decode a clock to per-node event counts. Raises `ProtocolError` if invalid or too large."""
    if len(encoded) > ENCODED_BYTES_MAX:
        raise ProtocolError(
            f"trace clock is too large: {len(encoded)} bytes (the limit is {ENCODED_BYTES_MAX})"
        )
    try:
        counters = _decoder.decode(encoded)
    except (msgspec.DecodeError, UnicodeDecodeError) as error:
        raise ProtocolError(f"cannot decode trace clock: {error}") from error
    if len(counters) > FRAME_ENTRIES_MAX:
        raise ProtocolError(f"trace clock has too many entries: {len(counters)}")
    return counters
