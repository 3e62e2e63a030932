"""The times at which one client's requests are due, in a benchmark with a fixed rate.

Every request that is due during the measurement is accounted for. A client that has fallen behind
keeps sending after the end, so that a stall counts against every request that it delayed. That
could take forever at a rate that the store cannot sustain, so the client gives up after a short
time, and the remaining requests are reported as missed.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator

CATCH_UP_S_MAX = 1.0
"""How long a client that has fallen behind keeps sending after the end of the measurement.

The time counts from its first chance to send after the end, so a stall does not use it up.
"""


class Schedule:
    """The evenly spaced times at which requests are due.

    The measurement's requests are numbered from 0, and those of the warm-up have negative numbers.
    """

    def __init__(self, rate: float, from_s: float, seconds: float, *, phase: float) -> None:
        """`phase`, from 0 to 1, shifts the times by a share of their interval."""
        self._interval_s = 1 / rate
        self._from_s, self._until_s = from_s, from_s + seconds
        self._first_s = from_s + phase * self._interval_s
        self._catch_up_s = min(CATCH_UP_S_MAX, seconds)

    def due_before(self, time_s: float) -> int:
        """Return how many of the measurement's requests are due before `time_s`."""
        return max(0, self._next_number(min(time_s, self._until_s)))

    def times(self, clock: Callable[[], float], wait: Callable[[float], None]) -> Iterator[float]:
        """Yield the time at which each request is due, as soon as that time has come.

        `wait(seconds)` must handle responses for up to that many seconds.
        """
        warm_up_numbers = range(self._next_number(clock()), 0)
        for number in warm_up_numbers:
            if clock() >= self._from_s:
                break  # A backlog from the warm-up would delay the measured requests.
            yield _await(self._time_s(number), clock, wait)
        gives_up_s = math.inf
        for number in range(self.due_before(self._until_s)):
            now_s = clock()
            if now_s >= gives_up_s:
                return
            if now_s >= self._until_s:
                gives_up_s = min(gives_up_s, now_s + self._catch_up_s)
            due_s = self._time_s(number)
            yield due_s if due_s <= now_s else _await(due_s, clock, wait)
        _await(self._until_s, clock, wait)

    def _time_s(self, number: int) -> float:
        return self._first_s + number * self._interval_s

    def _next_number(self, time_s: float) -> int:
        return math.ceil((time_s - self._first_s) / self._interval_s)


def _await(time_s: float, clock: Callable[[], float], wait: Callable[[float], None]) -> float:
    """Return `time_s` once it has come."""
    if (left_s := time_s - clock()) > 0:
        wait(left_s)
        time.sleep(max(0.0, time_s - clock()))
    return time_s
