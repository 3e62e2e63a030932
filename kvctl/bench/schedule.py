"""The times at which one client's requests are due, in a benchmark with a fixed rate.

Every request that is due during the measurement is accounted for. A client that has fallen behind
keeps sending after the end, so that a stall counts against every request that it delayed. That
could take forever at a rate that the store cannot sustain, so the client gives up after a short
time, and the remaining requests are reported as missed.
"""

import math
import time
from collections.abc import Callable, Iterator
from itertools import count

CATCH_UP_S_MAX = 1.0
"""How long a client that has fallen behind keeps sending after the end of the measurement.

The time counts from its first chance to send after the end, so a stall does not use it up.
"""
_WAIT_S_MAX = 0.25
"""How long a waiting client can take to notice that the measurement was stopped."""
_BACKLOG_GROUPS_MAX = 1000


class Schedule:
    """The evenly spaced times at which requests are due.

    The measurement's requests are numbered from 0, and those of the warm-up have negative numbers.
    """

    def __init__(
        self, rate: float, from_s: float, until_s: Callable[[], float], *, phase: float
    ) -> None:
        """Create a schedule whose end, `until_s()`, moves up if the measurement is stopped.

        `phase`, from 0 to 1, shifts the times by a share of their interval.
        """
        self._interval_s = 1 / rate
        self._from_s, self._until_s = from_s, until_s
        self._first_s = from_s + phase * self._interval_s
        self._catch_up_s = min(CATCH_UP_S_MAX, until_s() - from_s)

    @property
    def total(self) -> int:
        """The number of requests that are due during the measurement."""
        return max(0, self._next_number(self._until_s()))

    def times(self, clock: Callable[[], float], wait: Callable[[float], None]) -> Iterator[float]:
        """Yield the time at which each request is due, as soon as that time has come.

        `wait(seconds)` must handle responses for up to that many seconds.
        """
        warm_up_numbers = range(self._next_number(clock()), 0)
        for due_s in map(self._time_s, warm_up_numbers):
            if clock() >= min(self._from_s, self._until_s()):
                break  # A backlog from the warm-up would delay the measured requests.
            self._await(due_s, clock, wait)
            yield due_s
        gives_up_s = math.inf
        for due_s in map(self._time_s, count()):
            now_s = clock()
            if due_s > now_s:
                self._await(due_s, clock, wait)
            until_s = self._until_s()
            if due_s >= until_s or now_s >= gives_up_s:
                return
            if now_s >= until_s:
                gives_up_s = min(gives_up_s, now_s + self._catch_up_s)
            yield due_s

    def backlog(self, sent: int, now_s: float) -> Iterator[tuple[float, int]]:
        """Yield the requests that are due but unsent, given how many of `total` have been sent.

        There can be millions, so they come in groups: the time at which the first request of a
        group was due, and the size of the group.
        """
        due = self._next_number(min(now_s, self._until_s()))
        size = max(1, math.ceil((due - sent) / _BACKLOG_GROUPS_MAX))
        for number in range(sent, due, size):
            yield self._time_s(number), min(size, due - number)

    def _await(
        self, time_s: float, clock: Callable[[], float], wait: Callable[[float], None]
    ) -> None:
        """Return once `time_s` or the end of the measurement has come."""
        wakes_s = clock()
        while wakes_s < (target_s := min(time_s, self._until_s())):
            wakes_s = min(target_s, wakes_s + _WAIT_S_MAX)
            wait(max(0.0, wakes_s - clock()))
            time.sleep(max(0.0, wakes_s - clock()))

    def _time_s(self, number: int) -> float:
        return self._first_s + number * self._interval_s

    def _next_number(self, time_s: float) -> int:
        return math.ceil((time_s - self._first_s) / self._interval_s)
