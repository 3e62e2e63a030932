"""Tests that a poll's deadline and round-trip time exclude the dashboard's own lag."""

import asyncio
from collections.abc import Sequence
from contextlib import suppress

import pytest

from kvctl.dashboard.feeds.deadline import PollDeadline
from tests.support.stalling_loop import StallingLoop


def poll(steps_s: Sequence[float], stalls_s: Sequence[float] = ()) -> tuple[bool, float | None]:
    """Return whether an exchange that takes these waits met a deadline of 0.7 s, and its RTT."""

    async def run() -> tuple[bool, float | None]:
        deadline = PollDeadline(0.7)
        with suppress(TimeoutError):
            async with deadline:
                for step_s in steps_s:
                    await asyncio.sleep(step_s)
            return True, deadline.rtt_ms
        return False, None

    with asyncio.Runner(loop_factory=lambda: StallingLoop(stalls_s)) as runner:
        return runner.run(run())


@pytest.mark.parametrize("rtt_s", [0.002, 0.05, 0.6])
def test_a_punctual_dashboard_measures_the_node(rtt_s: float) -> None:
    assert poll([rtt_s]) == (True, pytest.approx(rtt_s * 1000))


@pytest.mark.parametrize("stalls_s", [[0.8], [60.0], [0.0, 2.0], [2.0] * 4])
def test_a_stall_neither_misses_the_deadline_nor_counts_as_rtt(stalls_s: list[float]) -> None:
    assert poll([0.001] * 4, stalls_s) == (True, None)


@pytest.mark.parametrize("stalls_s", [[], [0.5] * 100])
def test_a_hung_node_misses_the_deadline_however_slow_the_dashboard(stalls_s: list[float]) -> None:
    assert poll([30.0 if stalls_s else 0.9], stalls_s) == (False, None)
