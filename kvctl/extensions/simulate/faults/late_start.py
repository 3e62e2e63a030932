"""The late start of one function, which lets a short function run at any point of a long one.

The late function waits until the others have taken a chosen number of steps. This is not a fault,
so the wait must be brief: tests order their functions with sleeps, and expect keys not to have
expired. The other functions therefore *hurry*, which means that they send their requests without a
delay, over a faster network. If they still cannot take those steps in time, the late function
starts anyway, and only a pause can delay it further.
"""

from collections.abc import Callable

from kvctl.extensions.simulated_cluster.clock import SimulatedClock
from kvctl.extensions.simulated_cluster.tasks import Signal

START_S_MAX = 0.1
"""The functions of one `sim.run` start within this time."""
HURRIED_LATENCY_S = (0.0002, 0.0006)
SLEEP_SHARE = 0.25
"""If another function sleeps, the late one starts before this share of the sleep has passed.

A test can therefore still use a sleep to make one function act after another.
"""


class StartGate:
    """A wait for a number of steps of the other functions."""

    def __init__(self, clock: SimulatedClock, hurry: Callable[[], Callable[[], object]]) -> None:
        """`hurry` lowers the network's latency, and returns a function that restores it."""
        self._clock, self._hurry = clock, hurry
        self._changed = Signal(clock)
        self._relax: Callable[[], object] = lambda: None
        self._steps_left = 0
        self._ends_s = 0.0
        self.is_closed = False

    def close(self, steps: int) -> None:
        """Make all functions hurry, until `await_start` returns."""
        self._steps_left = steps
        self.is_closed = True
        self._ends_s = self._clock.time_s + START_S_MAX - HURRIED_LATENCY_S[1]
        self._relax = self._hurry()

    def await_start(self) -> int:
        """Block until the late function must start. Return the steps that are still missing."""
        self._wait()
        self.is_closed = False
        self._relax()
        missing, self._steps_left = self._steps_left, 0
        return missing

    def await_steps(self, steps: int, timeout_s: float) -> None:
        """Block until the other functions have taken `steps` steps at their usual pace."""
        self._steps_left = steps
        self._ends_s = self._clock.time_s + timeout_s
        self._wait()
        self._steps_left = 0

    def on_step(self) -> None:
        """Count a request or a sleep."""
        if self._steps_left > 0:
            self._steps_left -= 1
            if not self._steps_left:
                self._changed.notify()

    def on_wait(self, seconds: float) -> None:
        """Note the start of a sleep or a timed wait."""
        if self.is_closed and seconds > 0:
            self._ends_s = min(self._ends_s, self._clock.time_s + SLEEP_SHARE * seconds)
            self._changed.notify()

    def _wait(self) -> None:
        while self._steps_left > 0:
            left_s = self._ends_s - self._clock.time_s
            if left_s <= 1e-6:  # The time is up, apart from a rounding error.
                return
            self._changed.wait(left_s)
