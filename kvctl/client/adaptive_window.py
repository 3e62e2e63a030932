"""Congestion control for a bulk operation: its bytes in flight follow the latency of its writes.

On a slow disk, throughput is proportional to the writes in flight. But a node commits only so many
bytes at once, and the excess waits in its queues until it times out. A bulk operation therefore
starts with a window that fits in one commit. It doubles the window after two round trips in which
even twice the latency would have met a target, and halves it as soon as a write misses the target.

The initial window is also the smallest, because a smaller one would lower only the throughput. The
window grows only while it is the limit, so small records cannot open it for large ones that follow.

Only successful writes are measured. A timeout can also mean an outage, which a smaller window would
merely take longer to detect. A caller that knows better calls `shrink`.
"""

from dataclasses import dataclass
from math import inf

from kvctl.client.read_window import WINDOW_BYTES
from kvctl.client.request import Pending

WINDOW_BYTES_MIN = WINDOW_BYTES // 4
TARGET_SHARE = 0.45
"""The target latency, as a share of the timeout. After half of the timeout, a write is retried."""


@dataclass(slots=True)
class _Round:
    """The requests that have succeeded since the window was last reconsidered."""

    began_at: float = 0.0
    size_bytes: int = 0
    slowest_s: float = 0.0
    target_s: float = 0.0


class AdaptiveWindow:
    """The byte limit of the batches that one bulk operation sends, one after another."""

    def __init__(self, replica_timeout_s: float) -> None:
        """`replica_timeout_s` limits the target, because a coordinator waits no longer."""
        self.bytes_max = WINDOW_BYTES_MIN
        """The limit on the keys and values in flight."""
        self.succeeded_at = -inf
        """The monotonic time at which the latest request succeeded."""
        self._target_max_s = replica_timeout_s
        self._shrank_at = -inf
        self._round = _Round()

    def observe(self, request: Pending) -> None:
        """Learn from a completed request. HOT PATH."""
        if request.failure is not None:
            return
        started_at, current = request.started_at, self._round
        now = self.succeeded_at = request.finished_at
        if started_at < self._shrank_at:
            return  # It measures the window before the last reduction.
        if not current.size_bytes:
            current.began_at = started_at
        current.size_bytes += request.content_bytes
        if now - started_at > current.slowest_s:
            current.slowest_s = now - started_at
            timeout_s = request.deadline - started_at
            current.target_s = min(TARGET_SHARE * timeout_s, self._target_max_s)
        if current.slowest_s > current.target_s:
            self.shrink(now)
        elif now - current.began_at >= 2 * current.slowest_s:
            if 2 * current.slowest_s <= current.target_s and current.size_bytes >= self.bytes_max:
                self.bytes_max = min(2 * self.bytes_max, WINDOW_BYTES)
            self._round = _Round()

    def shrink(self, now: float) -> None:
        """Halve the window, and disregard the requests that have already been sent."""
        self.bytes_max = max(self.bytes_max // 2, WINDOW_BYTES_MIN)
        self._shrank_at = now
        self._round = _Round()
