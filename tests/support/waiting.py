"""Waiting for a condition in real time, with one deadline for all tests.

The deadline only ends a test that is going to fail, so it is long enough for a starved machine. It
is shorter than pytest-timeout's limit, because a failed wait can say more than a stack dump.

The clock is bound at import, so that a test that replaces `time.monotonic` cannot stop it.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Iterator
from time import monotonic, sleep

DEADLINE_S = 180.0

Description = str | Callable[[], str]
"""What a test is waiting for. A function is called on failure, to describe the final state."""


def _pauses(what: Description, deadline_s: float) -> Iterator[float]:
    """Yield the pause before each attempt, and raise `AssertionError` at the deadline.

    Pauses grow with the time waited and with the cost of an attempt, so that a short wait ends
    promptly and a long one leaves most of the CPU to the processes under test.
    """
    __tracebackhide__ = True
    started_s, pause_s = monotonic(), 0.0
    while True:
        resumed_s = monotonic() + pause_s
        yield pause_s
        now_s = monotonic()
        if resumed_s - started_s > deadline_s:
            description = what() if callable(what) else what
            raise AssertionError(f"timed out after {deadline_s:g} s waiting for {description}")
        backoff_s = min(max((now_s - started_s) / 10, 0.001), 0.1)
        pause_s = max(backoff_s, min(3 * (now_s - resumed_s), 0.5))


def attempts(
    what: Description = "a condition",
    *,
    pause: Callable[[float], object] = sleep,
    deadline_s: float = DEADLINE_S,
) -> Iterator[None]:
    """Drive a polling loop until it breaks, and fail the test at the deadline.

    `pause` replaces the sleep between attempts, for a test that must do work while it waits.
    """
    __tracebackhide__ = True
    for pause_s in _pauses(what, deadline_s):
        if pause_s:
            pause(pause_s)
        yield


async def async_attempts(what: Description = "a condition") -> AsyncIterator[None]:
    """Like `attempts`, but let the event loop run between attempts."""
    __tracebackhide__ = True
    for pause_s in _pauses(what, DEADLINE_S):
        if pause_s:
            await asyncio.sleep(pause_s)
        yield


def wait_until[Result](
    condition: Callable[[], Result],
    what: Description = "a condition",
    *,
    pause: Callable[[float], object] = sleep,
    deadline_s: float = DEADLINE_S,
) -> Result:
    """Call `condition` until it returns a true value, and return that value."""
    __tracebackhide__ = True
    polling = attempts(what, pause=pause, deadline_s=deadline_s)
    while True:
        next(polling)
        if result := condition():
            return result


async def until(condition: Callable[[], object], what: Description = "a condition") -> None:
    """Like `wait_until`, but let the event loop run between attempts."""
    __tracebackhide__ = True
    async for _ in async_attempts(what):
        if condition():
            return
