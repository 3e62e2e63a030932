"""An estimate of the cluster time, for programs that report or change the expiry of existing keys.

Nodes compare an expiry with the cluster time, which a clock fault can move away from this
machine's. A client's own clock learns of that only from a rejected request, and no read is rejected
for being ahead. Each read reports its cluster time, so the estimate is current after a read, or
after a `PendingTime`.
"""

from kvctl.client import clock

TOLERANCE_S = 0.05
"""A smaller difference is noise: a node reads its clock once for all requests of a turn."""


class ClusterTime:
    """The offset of the cluster time from this machine's clock, as of the latest read."""

    ahead_ms = 0

    def now_ms(self) -> int:
        """Return the cluster time in Unix milliseconds."""
        return int(clock.wall() * 1000) + self.ahead_ms

    def observe(self, read_ms: int | None, elapsed_s: float) -> None:
        """Follow the `GetResult.read_ms` of a read that began `elapsed_s` ago. HOT PATH."""
        if read_ms is not None:
            age_s = clock.wall() - read_ms / 1000
            agrees = -TOLERANCE_S <= age_s <= elapsed_s + TOLERANCE_S
            self.ahead_ms = 0 if agrees else round(-age_s * 1000)
