"""Tests that the live feed polls often while the cluster is busy and rarely while it is idle."""

from typing import Any

import msgspec
import pytest

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.dashboard.feeds.polling_rate import (
    BUSY_INTERVAL_MS,
    IDLE_AFTER_MS,
    IDLE_INTERVAL_MS,
    POLL_GAP_MIN_MS,
    PollSchedule,
    next_paint_delay_s,
)
from tests.support.events import typed_event

BEGAN_MS = 1_700_000_000_000
QUIET_MS = BEGAN_MS + IDLE_AFTER_MS


def test_polls_align_to_the_clock_and_slow_down_when_idle() -> None:
    schedule = PollSchedule(BEGAN_MS)
    almost_due_ms = BEGAN_MS + BUSY_INTERVAL_MS - POLL_GAP_MIN_MS + 1
    for now_ms, wait_ms in (
        (BEGAN_MS, BUSY_INTERVAL_MS),
        (BEGAN_MS + 400, 600),
        (almost_due_ms, POLL_GAP_MIN_MS - 1 + BUSY_INTERVAL_MS),
        (QUIET_MS, IDLE_INTERVAL_MS),
        (QUIET_MS + 500, IDLE_INTERVAL_MS - 500),
    ):
        assert schedule.next_poll_delay_s(now_ms) == pytest.approx(wait_ms / 1000)


def test_repaints_are_scheduled_between_polling_rounds() -> None:
    for began_ms in range(BEGAN_MS, BEGAN_MS + 1000):
        paint_ms = began_ms + 1000 * next_paint_delay_s(began_ms, 3)
        assert 0 < paint_ms - began_ms < 334
        assert round(paint_ms) % 1000 in (167, 500, 833)


@pytest.mark.parametrize(
    ("kind", "said", "is_news"),
    [
        ("member_down", {}, True),
        ("merkle_built", {"damaged": 0, "drifted": 0}, False),
        ("merkle_built", {"damaged": 1, "drifted": 0}, True),
        ("merkle_built", {"damaged": 0, "drifted": 1}, True),
        ("merkle_round", {"trigger": "background", "state": "equal"}, False),
        ("merkle_round", {"trigger": "background", "state": "repaired"}, True),
        ("merkle_round", {"trigger": "command", "state": "equal"}, True),
    ],
)
def test_only_significant_events_end_the_idle_state(
    kind: str, said: dict[str, Any], is_news: bool
) -> None:
    schedule, event = PollSchedule(BEGAN_MS), typed_event(BEGAN_MS, "n1", 1, 1, kind, said)
    assert schedule.on_event(event, QUIET_MS) is is_news
    assert schedule.is_idle(QUIET_MS) is not is_news
    assert not schedule.on_event(event, QUIET_MS + 1) or not is_news


@pytest.mark.parametrize(
    ("said", "is_quiet"),
    [
        ({"operations": ({"op": "put", "at_ms": BEGAN_MS, "key": "k"},)}, False),
        ({"faults": ({"id": "f1", "kind": "link", "links": ()},)}, False),
        ({"repair": ({"a": "n1", "b": "n2", "state": "comparing", "finished": False},)}, False),
        ({"snapshot": {"hints": 3}}, False),
        ({"snapshot": {"in_flight": 1}}, False),
        ({"repair": ({"a": "n1", "b": "n2", "state": "equal", "finished": True},)}, True),
    ],
)
def test_response_showing_activity_ends_the_idle_state(
    said: dict[str, Any], is_quiet: bool
) -> None:
    schedule = PollSchedule(BEGAN_MS)
    response = {"at_ms": BEGAN_MS, "node": "n1", "rtt_ms": 1.0, "snapshot": {}, **said}
    schedule.on_response(msgspec.convert(response, NodeResponse), QUIET_MS)
    assert schedule.is_idle(QUIET_MS) is is_quiet


@pytest.mark.parametrize(("nodes", "interval_s"), [(5, 1), (50, 1), (100, 4)])
def test_large_cluster_is_polled_less_often(nodes: int, interval_s: int) -> None:
    assert PollSchedule(0, nodes).next_poll_delay_s(0) == interval_s
