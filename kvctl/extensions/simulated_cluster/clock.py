"""Simulated time: a queue of scheduled actions and a clock that jumps from one to the next.

Nothing sleeps, so a simulated minute takes only as long as the work in it. Actions due at the same
instant run in the order they were scheduled, which makes a run a function of its seed.
"""

import heapq
import math
from collections.abc import Callable
from itertools import count


class SimulatedClock:
    """A discrete-event scheduler. Times are in seconds since the start of the run."""

    def __init__(self) -> None:
        self.time_s = 0.0
        self._queue: list[tuple[float, int, Callable[[], None]]] = []
        self._order = count()

    @property
    def next_s(self) -> float:
        """The time of the earliest scheduled action, or infinity if there is none."""
        return self._queue[0][0] if self._queue else math.inf

    def at(self, at_s: float, action: Callable[[], None]) -> None:
        """Schedule `action` for the time `at_s`."""
        heapq.heappush(self._queue, (at_s, next(self._order), action))

    def after(self, delay_s: float, action: Callable[[], None]) -> None:
        """Schedule `action` to run in `delay_s` seconds."""
        self.at(self.time_s + delay_s, action)

    def run_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Run actions until `condition` holds. Return False if `seconds` elapse first."""
        end_s = self.time_s + seconds
        while not condition():
            if not self._queue or self._queue[0][0] > end_s:
                self.time_s = end_s
                return condition()
            at_s, _, action = heapq.heappop(self._queue)
            self.time_s = max(self.time_s, at_s)
            action()
        return True
