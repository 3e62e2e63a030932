"""What the lab does while nobody takes a step, so that no key has to wait for it.

It prepares the next steps back. That makes a dozen clusters, and Python's collector of garbage
would stop everything for a tenth of a second to go through them, at moments of its own choice. So
they are hidden from it, until nobody has done anything for a while.
"""

from __future__ import annotations

import asyncio
import gc
import time

from kvctl.lab.steps.session import Run

DRAWN_AFTER_S = 0.1
"""By then the last step is on the screen."""
BETWEEN_KEYS_S = 0.5
"""Who takes steps in a row has pressed the next key by then."""
COLLECT_AFTER_S = 3.0


class IdleWork:
    """Works on one run, in small pieces."""

    def __init__(self, run: Run) -> None:
        """Prepares one step back at once: that may be the first key."""
        self._run = run
        self._steps = len(run.taken)
        self._stepped_s = time.monotonic()
        self._pause_s = DRAWN_AFTER_S
        self._hides_garbage = False
        while run.prepare(steps_back=1):
            pass

    def on_step(self) -> None:
        """A step was taken, or taken back. A key that takes the next one back would have to wait
        for the same work anyway; no other key should."""
        self._stepped_s = time.monotonic()
        before, self._steps = self._steps, len(self._run.taken)
        self._pause_s = BETWEEN_KEYS_S if self._steps > before else DRAWN_AFTER_S

    async def run(self) -> None:
        """Work until cancelled."""
        while True:
            idle_s = time.monotonic() - self._stepped_s
            has_prepared = idle_s > self._pause_s and self._run.prepare()
            if has_prepared:
                gc.freeze()
                self._hides_garbage = True
            elif idle_s > COLLECT_AFTER_S and self._hides_garbage:
                gc.unfreeze()
                gc.collect()
                gc.freeze()
                self._hides_garbage = False
            await asyncio.sleep(0 if has_prepared else DRAWN_AFTER_S)
