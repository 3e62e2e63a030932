"""Tests for the totals of the background traffic."""

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from types import SimpleNamespace

import pytest

from kvctl.bench.progress import Outcome, Phase, Snapshot
from kvctl.dashboard.traffic import meter as meter_module
from kvctl.dashboard.traffic.meter import TrafficMeter


class Clock:
    """A clock that only the test advances."""

    now_s = 100.0

    def respond(self, seconds: float, outcome: Outcome) -> Outcome:
        self.now_s += seconds
        return outcome


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(meter_module, "time", SimpleNamespace(monotonic=lambda: clock.now_s))
    return clock


def test_every_outcome_is_counted_but_only_successes_have_a_latency(clock: Clock) -> None:
    meter = TrafficMeter()
    for operation, outcome, count, seconds in (
        ("get", Outcome.OK, 5, 0.2),
        ("put", Outcome.OK, 4, 0.5),
        ("get", Outcome.REJECTED, 1, 1),
        ("put", Outcome.REJECTED, 2, 1),
        ("put", Outcome.INDETERMINATE, 6, 1),
    ):
        for _ in range(count):
            assert meter.measure(operation, partial(clock.respond, seconds, outcome)) is outcome
    totals = meter.snapshot().since(Snapshot())
    assert (totals.reads, totals.writes, totals.rejected, totals.indeterminate) == (5, 4, 3, 6)
    assert meter.snapshot().failed_writes == 8
    assert (totals.p50_ms, totals.max_ms) == pytest.approx((200, 500), rel=0.05)
    assert (meter.snapshot().phase, totals.elapsed_s, totals.waiting) == (Phase.MEASURING, 12, 0)


def test_the_measurement_ends_at_the_first_stop(clock: Clock) -> None:
    meter = TrafficMeter()
    for _ in range(2):
        clock.now_s += 3
        meter.stop()
    assert meter.snapshot() == Snapshot(Phase.ENDED, elapsed_s=3)


def test_a_request_in_flight_is_waiting_and_delays_the_end(clock: Clock) -> None:
    meter = TrafficMeter()

    def request() -> Outcome:
        meter.stop()
        clock.now_s += 2
        during = meter.snapshot()
        totals = during.since(Snapshot())
        assert (during.phase, totals.elapsed_s, totals.waiting) == (Phase.MEASURING, 2, 1)
        assert totals.oldest_waiting_ms == pytest.approx(2000, rel=0.05)
        return clock.respond(1, Outcome.OK)

    meter.measure("get", request)
    clock.now_s += 10
    after = meter.snapshot()
    assert (after.phase, after.elapsed_s, after.reads) == (Phase.ENDED, 3, 1)


def test_each_thread_times_its_own_request(clock: Clock) -> None:
    meter = TrafficMeter()

    def slow_request() -> Outcome:
        clock.now_s += 2
        with ThreadPoolExecutor(1) as executor:
            other = executor.submit(meter.measure, "get", partial(clock.respond, 1, Outcome.OK))
        return other.result()

    meter.measure("put", slow_request)
    totals = meter.snapshot().since(Snapshot())
    assert (totals.p50_ms, totals.max_ms) == pytest.approx((1000, 3000), rel=0.05)
