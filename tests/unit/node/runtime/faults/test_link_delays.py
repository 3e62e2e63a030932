"""Tests for the ordering, timing and memory limit of the delayed-frame queue."""

import math

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.runtime.faults.link_delays import FRAME_OVERHEAD_BYTES, DelayedFrame, LinkDelays


@given(st.lists(st.integers(0, 20), max_size=60), st.integers(0, 25))
def test_frames_are_released_by_due_time_then_insertion_order(
    dues_s: list[int], now_s: int
) -> None:
    delays = LinkDelays()
    for number, due_s in enumerate(dues_s):
        assert delays.hold(DelayedFrame("n2", b"x", number), due_s)
    released = [frame.messages for frame in delays.take_due(now_s)]
    due = [number for number, due_s in enumerate(dues_s) if due_s <= now_s]
    assert released == sorted(due, key=lambda number: (dues_s[number], number))
    waiting = [due_s for due_s in dues_s if due_s > now_s]
    assert delays.next_s() == min(waiting, default=math.inf)
    assert delays.bytes == len(waiting) * (1 + FRAME_OVERHEAD_BYTES)


def test_full_queue_rejects_frames_until_drained() -> None:
    first, second, third = (DelayedFrame("n2", b"x" * 100, number) for number in (1, 2, 3))
    delays = LinkDelays(bytes_max=2 * (100 + FRAME_OVERHEAD_BYTES))
    assert delays.hold(first, 1.0)
    assert delays.hold(second, 2.0)
    assert not delays.hold(third, 1.5)
    assert list(delays.take_due(1.0)) == [first]
    assert delays.hold(third, 3.0)
    assert list(delays.take_due(9.0)) == [second, third]
