"""The clock of one client. It follows the cluster's clock, and tests cannot freeze it.

Deadlines are sent as wall-clock times. If a client's clock is wrong, nodes refuse its requests, or
carry them out long after it gave up. So a node that refuses such a request also sends its own time
(`Failed.wall_ms`), and the client corrects its clock.

Test libraries replace `time.time` and `time.monotonic` by clocks that stand still. A client that
waited by those would wait for ever. So this module reads the system's monotonic clock directly. It
computes the wall-clock time from that and a difference, which it determines once.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial

_gettime = time.clock_gettime

monotonic: Callable[[], float] = partial(_gettime, time.CLOCK_MONOTONIC)
"""Seconds on a clock that neither jumps nor stands still."""


class ClientClock:
    """Wall-clock time for the stamps of one client's requests."""

    def __init__(self, *, skew_s: float) -> None:
        """`skew_s`: how far apart clocks may be without harm."""
        self.ahead_s = _gettime(time.CLOCK_REALTIME) - monotonic()
        """How far the wall clock is ahead of the monotonic one."""
        self._tolerance_s = skew_s / 2

    def wall_s(self) -> float:
        """Seconds since the Unix epoch."""
        return monotonic() + self.ahead_s

    def learn(self, wall_ms: int) -> float:
        """A node has just said what time it is: by how many seconds the own clock was wrong.

        0.0 if it was right; what then was wrong with the request's times was its age.
        """
        wrong_s = wall_ms / 1000 - self.wall_s()
        if abs(wrong_s) <= self._tolerance_s:
            return 0.0
        self.ahead_s += wrong_s
        return wrong_s
