"""The client's clock, which follows the cluster's time and which test libraries cannot freeze.

Deadlines are sent as wall-clock times. If a client's clock is wrong, nodes either reject its
requests or execute them long after the client has given up. A node that rejects a request for this
reason includes its own time (`Failed.wall_ms`), and the client corrects its clock.

Some test libraries replace `time.time` and `time.monotonic` with frozen clocks, which would make
the client wait forever. This module therefore reads the system's monotonic clock directly, and
derives wall-clock time from it with an offset.

The offset also follows forward steps of the system's wall clock, which is how a laptop's sleep or a
virtual machine's pause appears to a process. It ignores backward steps, and so frozen clocks too.
Being ahead is the safer error: nodes reject a write that is ahead by more than the skew bound, but
accept one that is behind by up to its timeout, unless it has a TTL (`ClientPut.checks_ttl`).
"""

import time
from collections.abc import Callable
from functools import partial

_gettime = time.clock_gettime
_MONOTONIC_CLOCK = getattr(time, "CLOCK_UPTIME_RAW", time.CLOCK_MONOTONIC)
"""The clock that `time.monotonic` reads. On macOS, that is `CLOCK_UPTIME_RAW`, which stops while
the machine sleeps, whereas `CLOCK_MONOTONIC` continues.
"""

monotonic: Callable[[], float] = partial(_gettime, _MONOTONIC_CLOCK)
"""Return the time of `time.monotonic`, even if that function has been patched."""
wall: Callable[[], float] = partial(_gettime, time.CLOCK_REALTIME)
"""Return Unix time in seconds, even if `time.time` has been patched."""

STEP_MIN_S = 0.1
"""The smallest step of the system's wall clock that the client follows."""


class ClientClock:
    """The source of wall-clock timestamps for one client's requests."""

    def __init__(
        self, monotonic: Callable[[], float], wall: Callable[[], float], *, skew_s: float
    ) -> None:
        """Create a clock that starts at the time of `wall`. The cluster tolerates `skew_s`."""
        self._monotonic = monotonic
        self._wall = wall
        self.ahead_s = wall() - monotonic()
        """Offset of wall-clock time from monotonic time."""
        self._system_ahead_s = self.ahead_s
        """The offset of the system's own wall clock, from which its steps are measured."""
        self._tolerance_s = skew_s / 2

    def wall_s(self) -> float:
        """Return the number of seconds since the Unix epoch."""
        return self._monotonic() + self.ahead_s

    def follow_system(self, system_wall_s: float, now: float) -> bool:
        """Follow a forward step of the system's wall clock, and return whether there was one.

        `system_wall_s` must be read before the monotonic time `now`, so that a delay between the
        two readings cannot look like a forward step. HOT PATH.
        """
        step_s = system_wall_s - now - self._system_ahead_s
        if step_s < STEP_MIN_S:
            if step_s < -STEP_MIN_S and self._system_ahead_s > self.ahead_s:
                # The system's clock was ahead of the cluster's, and has been set back. Measuring
                # from its old offset would hide any sleep that is shorter than that error.
                self._system_ahead_s = max(system_wall_s - now, self.ahead_s)
            return False
        self._system_ahead_s += step_s
        self.ahead_s += step_s
        return True

    def synchronize(self, wall_ms: int) -> float:
        """Adopt the time that a node reported in a rejection, and return the correction in seconds.

        Returns 0.0 if the clock was already within tolerance. In that case, the request was
        rejected because it had expired, not because of clock skew.
        """
        system_wall_s, now = self._wall(), self._monotonic()
        offset_s = wall_ms / 1000 - (now + self.ahead_s)
        if abs(offset_s) <= self._tolerance_s:
            return 0.0
        self.ahead_s += offset_s
        self._system_ahead_s = system_wall_s - now  # The node's time includes any step until now.
        return offset_s
