"""The late start of one function, which lets a short function run at any point of a long one.

Tests use sleeps to order their functions, and to make them overlap. The late function therefore
waits out another's sleep only if a pause could have delayed it for as long.
"""

from __future__ import annotations

from kvctl.sim.clock import SimulatedClock
from kvctl.sim.tasks import Signal

LONG_WAIT_S = 0.3
"""A sleep of this length orders functions, because the delays before requests are shorter."""


class StartGate:
    """A wait for a number of steps of other functions."""

    def __init__(self, clock: SimulatedClock, pause_max_s: float) -> None:
        self._clock, self._pause_max_s, self._has_step = clock, pause_max_s, Signal(clock)
        self._steps_left = 0
        self._pause_ends_s = self._sleep_ends_s = 0.0

    def wait(self, steps: int) -> None:
        """Block until the other functions have taken `steps` steps, or one waits for too long."""
        self._steps_left, self._pause_ends_s = steps, self._clock.time_s + self._pause_max_s
        while (before := self._steps_left) > 0:
            self._has_step.wait(max(self._sleep_ends_s - self._clock.time_s, 0) + LONG_WAIT_S)
            if self._steps_left == before:
                self._steps_left = 0

    def on_step(self, wait_s: float) -> None:
        """Count a request, or a sleep of `wait_s`."""
        if self._steps_left > 0:
            self._steps_left -= 1
            if (ends_s := self._clock.time_s + wait_s) < self._pause_ends_s:
                self._sleep_ends_s = max(self._sleep_ends_s, ends_s)
            elif wait_s >= LONG_WAIT_S:
                self._steps_left = 0
            self._has_step.notify()
