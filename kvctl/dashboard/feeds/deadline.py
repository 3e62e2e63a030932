"""A deadline for a poll that does not count the dashboard's own lag against the node.

A dashboard that is suspended, busy or starved of CPU sends and receives late, so elapsed time says
nothing about a node. The wait is therefore divided into steps. A step that ends late shows that the
dashboard was not watching, and uses up only a little of the deadline.

The steps start short and double, which bounds the lag that can hide in a round-trip time.
"""

import asyncio
from types import TracebackType
from typing import Self

FIRST_STEP_S = 0.01
STEPS_MIN = 7
"""The deadline is at least this many steps long."""
LATE_STEP_WEIGHT = 0.25
"""The share of a late step that counts, so that a slow dashboard still detects a hung node."""


class PollDeadline:
    """An asynchronous context manager that raises `TimeoutError`, as `asyncio.timeout` does."""

    def __init__(self, seconds: float) -> None:
        self.rtt_ms: float | None = None
        """The duration of the block, or None if the dashboard's lag has distorted it."""
        self._loop = asyncio.get_running_loop()
        self._timeout = asyncio.timeout(None)
        self._left_s = seconds
        self._step_s = FIRST_STEP_S
        self._step_max_s = seconds / STEPS_MIN
        self._has_lagged = False

    async def __aenter__(self) -> Self:
        await self._timeout.__aenter__()
        self._started_s = self._loop.time()
        self._timer = self._loop.call_later(self._step_s, self._end_step)
        return self

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._timer.cancel()
        if not (self._has_lagged or self._is_late()):
            self.rtt_ms = round((self._loop.time() - self._started_s) * 1000, 3)
        await self._timeout.__aexit__(kind, error, traceback)

    def _is_late(self) -> bool:
        return self._loop.time() - self._timer.when() > self._step_s / 2

    def _end_step(self) -> None:
        is_late = self._is_late()
        self._has_lagged |= is_late
        self._left_s -= self._step_s * (LATE_STEP_WEIGHT if is_late else 1)
        if self._left_s <= 0:
            self._timeout.reschedule(self._loop.time())
        else:
            self._step_s = min(2 * self._step_s, self._step_max_s)
            self._timer = self._loop.call_later(self._step_s, self._end_step)
