"""The pauses between the steps of a flush or a compaction (see `kvctl_node.ports.pacing`).

A thread that never pauses competes with the event loop for the GIL, which a turn must win several
times, and with the other nodes for the cores. A lower thread priority solves neither problem,
because the thread then loses its core while it holds the GIL.
"""

import math
import time

from kvctl_node.ports.pacing import SLOWDOWN

PAUSE_MAX_S = 0.05
"""The longest pause, so that a job soon notices that it has become urgent or must stop."""


class StepPacer:
    """The pace of one job at a time. The event loop sets `until_s`, and the job calls the rest."""

    def __init__(self) -> None:
        self.until_s = -math.inf
        """The monotonic time until which the job pauses after each step."""
        self._step_began_s = self._overslept_s = 0.0

    def begin(self) -> None:
        """Start timing the first step of a job."""
        self._step_began_s, self._overslept_s = time.monotonic(), 0.0

    def after_step(self) -> None:
        """Pause if the job is paced. A sleep that lasts too long shortens the following ones."""
        now_s = time.monotonic()
        if now_s < self.until_s:
            pause_s = min((SLOWDOWN - 1) * (now_s - self._step_began_s), PAUSE_MAX_S)
            if pause_s > self._overslept_s:
                time.sleep(pause_s - self._overslept_s)
            paused_s, now_s = now_s, time.monotonic()
            self._overslept_s += now_s - paused_s - pause_s
        self._step_began_s = now_s
