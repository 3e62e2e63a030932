"""The times of successful writes, from which the longest time without one is derived.

One client's longest gap says little if other clients wrote meanwhile, so each client reports all
its times. One bit per millisecond bounds their size to 11 MB per day, whatever the throughput. The
monotonic clock is the same in every process, so the bitmaps of several clients can be overlaid.
"""

from collections.abc import Sequence

import msgspec


class WriteTimes(msgspec.Struct):
    """The milliseconds in which one client's writes were acknowledged."""

    from_ms: int
    """The start of the measurement, on the monotonic clock."""
    bitmap: bytearray = msgspec.field(default_factory=bytearray)

    def record(self, time_s: float) -> float:
        """Record a write, and return the time until which further writes change nothing."""
        time_ms = int(time_s * 1000)
        index, bit = divmod(time_ms - self.from_ms, 8)
        if index >= len(self.bitmap):
            self.bitmap.extend(bytes(index + 1 - len(self.bitmap)))
        self.bitmap[index] |= 1 << bit
        return (time_ms + 1) / 1000


def longest_gap_ms(clients: Sequence[WriteTimes], seconds: float) -> int:
    """Return the longest time without a write by any client, in a measurement of `seconds`.

    A gap that spans the end of the measurement lasts until the next write, if there is one.
    """
    from_ms = min(client.from_ms for client in clients)
    merged = 0
    for client in clients:
        merged |= int.from_bytes(client.bitmap, "little") << (client.from_ms - from_ms)
    bits = f"1{merged:0{round(seconds * 1000)}b}1"
    longest = end = 0
    while (start := bits.find("0" * (longest + 1), end)) >= 0:
        end = bits.index("1", start)
        longest = end - start
    return longest
