"""The late start of one function, which lets a short function run at any point of a long one.

Tests use sleeps to order their functions, and to make them overlap. The late function therefore
waits only while the others are busy.
"""

from __future__ import annotations

from kvctl.sim.clock import SimulatedClock
from kvctl.sim.tasks import Signal

LONG_WAIT_S = 0.3
"""A sleep of this length orders functions, because the delays before requests are shorter."""


class StartGate:
    """A wait for a number of steps of other functions."""

    def __init__(self, clock: SimulatedClock) -> None:
        self._clock, self._has_step = clock, Signal(clock)
        self._steps_left = 0

    def wait(self, steps: int) -> None:
        """Block until the other functions have taken `steps` steps, or one waits for long."""
        self._steps_left = steps
        while (before := self._steps_left) > 0:
            self._has_step.wait(LONG_WAIT_S)
            if self._steps_left == before:
                self._steps_left = 0

    def on_step(self, wait_s: float) -> None:
        """Count a request, or a sleep of `wait_s`."""
        if self._steps_left > 0:
            self._steps_left = 0 if wait_s >= LONG_WAIT_S else self._steps_left - 1
            self._has_step.notify()
