"""Tests for the order of steps in a turn and for throttled timer polling."""

import math
from unittest.mock import Mock

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.core.timers import INTERVAL_S, Timers
from kvctl_node.ports import Arrivals, Instant
from kvctl_node.protocol.peer_messages import PeerFrame


class TimedPart:
    """A runtime component with its own timer."""

    def __init__(self) -> None:
        self.due_s = math.inf
        self.ticks = 0

    def on_tick(self, now: Instant) -> None:
        self.ticks += 1

    def next_s(self) -> float:
        return self.due_s


def tick_polls(timers: Timers, at_s: float) -> bool:
    """Tick the timers at `at_s` and return True if they were polled."""
    timers.on_tick(Instant(at_s, 0))
    return timers.has_polled


@pytest.fixture
def part() -> TimedPart:
    return TimedPart()


@pytest.fixture
def timers(part: TimedPart) -> Timers:
    """Return the timers of an idle node that last polled them at 100 s."""
    cluster = SimulatedCluster(1)
    timers = cluster.node("n1").timers
    timers.runtime_timers = (part,)
    timers.on_tick(Instant(100.0, 0), woken=True)
    timers.on_tick(Instant(100.0, 0), woken=True)
    part.ticks = 0
    return timers


def test_turn_handles_links_then_frames_then_requests_then_timers() -> None:
    cluster, steps = SimulatedCluster(1), Mock()
    node = cluster.node("n1")
    node.on_link, node.on_peer_frame = steps.link, steps.frame
    node.on_client_requests, node.timers.on_tick = steps.requests, steps.timers
    node.turn(Arrivals([("n2", True)], [PeerFrame("n2", 1, [])], [(b"c", [])]), cluster.now)
    assert [name for name, _, _ in steps.mock_calls] == ["link", "frame", "requests", "timers"]


def test_timers_are_polled_at_intervals_under_plain_traffic(
    timers: Timers, part: TimedPart
) -> None:
    assert not tick_polls(timers, 100.0 + INTERVAL_S / 2)
    assert part.ticks == 0
    assert tick_polls(timers, 100.0 + INTERVAL_S)
    assert part.ticks == 1


def test_timer_due_before_next_interval_is_polled_on_time(timers: Timers, part: TimedPart) -> None:
    part.due_s = 100.0 + INTERVAL_S / 4
    assert timers.next_s() == part.due_s
    assert not tick_polls(timers, 100.0 + INTERVAL_S / 5)
    assert tick_polls(timers, 100.0 + INTERVAL_S / 4)


def test_poll_request_triggers_one_immediate_poll(timers: Timers, part: TimedPart) -> None:
    timers.poll_requested = True
    assert tick_polls(timers, 100.0)
    assert not tick_polls(timers, 100.0), "a request triggers only one poll"
    assert part.ticks == 1
