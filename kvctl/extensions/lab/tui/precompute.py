"""Idle-time work that keeps the lab responsive to key presses.

While the user is idle, the lab replays steps on a dozen spare clusters to make undo fast. Python's
garbage collector would pause noticeably at unpredictable times to traverse them, so they are frozen
with `gc.freeze` and collected only after a longer idle period.
"""

import asyncio
import gc
import time

from kvctl.extensions.lab.steps.session import Run

REDRAW_DELAY_S = 0.1
"""Enough time for the last step to be drawn."""
BETWEEN_KEYS_S = 0.5
"""The longest expected gap between keys when the user takes several steps in a row."""
COLLECT_AFTER_S = 3.0
SLOW_STEP_S = 0.01
"""A replayed step that takes longer than this is followed by a pause of the same length.

Handling a key takes dozens of event loop iterations, and each would otherwise wait for a step.
"""


class UndoPrecomputer:
    """A background worker that prepares a run's undo states in small increments."""

    def __init__(self, run: Run) -> None:
        """Prepare one undo immediately, since undo may be the user's first action."""
        self._run = run
        self._steps = len(run.history)
        self._stepped_s = time.monotonic()
        self._pause_s = REDRAW_DELAY_S
        self._has_frozen_garbage = False
        while run.prepare_undo(steps_back=1):
            pass

    def on_step(self) -> None:
        """Restart the idle timer after a step or an undo.

        The timer is shorter after an undo, because a further undo needs the background work anyway.
        After a step it is longer, so that the work does not delay the next key press.
        """
        self._stepped_s = time.monotonic()
        before, self._steps = self._steps, len(self._run.history)
        self._pause_s = BETWEEN_KEYS_S if self._steps > before else REDRAW_DELAY_S

    async def run(self) -> None:
        """Prepare undo states and collect garbage whenever the user is idle, until canceled."""
        while True:
            started_s = time.monotonic()
            sleep_s = REDRAW_DELAY_S
            idle_s = started_s - self._stepped_s
            if idle_s > self._pause_s and self._run.prepare_undo():
                gc.freeze()
                self._has_frozen_garbage = True
                took_s = time.monotonic() - started_s
                sleep_s = took_s if took_s > SLOW_STEP_S else 0
            elif idle_s > COLLECT_AFTER_S and self._has_frozen_garbage:
                gc.unfreeze()
                gc.collect()
                gc.freeze()
                self._has_frozen_garbage = False
            await asyncio.sleep(sleep_s)
