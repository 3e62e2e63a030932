"""The client's clock, which follows the cluster's time and which test libraries cannot freeze.

Deadlines are sent as wall-clock times. If a client's clock is wrong, nodes either reject its
requests or execute them long after the client has given up. A node that rejects a request for this
reason includes its own time (`Failed.wall_ms`), and the client corrects its clock.

Some test libraries replace `time.time` and `time.monotonic` with frozen clocks, which would make
the client wait forever. This module therefore reads the system's monotonic clock directly, and
derives wall-clock time from it with an offset that is measured once.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

_gettime = time.clock_gettime

monotonic: Callable[[], float] = partial(_gettime, time.CLOCK_MONOTONIC)
"""Return monotonic time in seconds, even if `time.monotonic` has been patched."""
wall: Callable[[], float] = partial(_gettime, time.CLOCK_REALTIME)
"""Return Unix time in seconds, even if `time.time` has been patched."""


class ClientClock:
    """The source of wall-clock timestamps for one client's requests."""

    def __init__(self, monotonic: Callable[[], float], wall_s: float, *, skew_s: float) -> None:
        """Create a clock that reads `wall_s` now. The cluster tolerates a skew of `skew_s`."""
        self._monotonic = monotonic
        self.ahead_s = wall_s - monotonic()
        """Offset of wall-clock time from monotonic time."""
        self._tolerance_s = skew_s / 2

    def wall_s(self) -> float:
        """Return the number of seconds since the Unix epoch."""
        return self._monotonic() + self.ahead_s

    def synchronize(self, wall_ms: int) -> float:
        """Adopt the time that a node reported in a rejection, and return the correction in seconds.

        Returns 0.0 if the clock was already within tolerance. In that case, the request was
        rejected because it had expired, not because of clock skew.
        """
        offset_s = wall_ms / 1000 - self.wall_s()
        if abs(offset_s) <= self._tolerance_s:
            return 0.0
        self.ahead_s += offset_s
        return offset_s
