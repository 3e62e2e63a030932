"""Tests that in-flight requests time out exactly once, never early and with bounded delay."""

from hypothesis import given
from hypothesis import strategies as st

from kvctl_node.coordinator import in_flight
from kvctl_node.coordinator.in_flight import RESOLUTION_MS, RequestsInFlight
from kvctl_node.ports import Instant


class IdleRequest:
    """A request that only waits for its deadline."""

    size, answered, reserve_ms = 1, False, 0

    def __init__(self, number: int, due_ms: int) -> None:
        self.id, self.due_ms = number, due_ms
        self.done = False

    def on_timer(self, now: Instant) -> None:
        assert not self.done, "the deadline fired twice"
        assert self.due_ms < now.monotonic_s * 1000, "the deadline fired early"
        self.done = True


@given(st.lists(st.integers(0, 5000), max_size=50), st.lists(st.integers(1, 400), max_size=60))
def test_every_deadline_fires_once_and_on_time(deadlines, steps):
    table = RequestsInFlight(backpressure_limit=100)
    requests = [IdleRequest(number, due_ms) for number, due_ms in enumerate(deadlines)]
    for request in requests:
        table.adopt(request)
    now_ms = 0
    for step_ms in [*steps, 10_000]:
        now_ms += step_ms
        if now_ms / 1000 >= table.next_s():
            table.on_tick(Instant(now_ms / 1000, 0))
        late = [
            request
            for request in requests
            if not request.done and request.due_ms + RESOLUTION_MS < now_ms
        ]
        assert not late
    assert not table.coordinated


def test_oldest_answered_requests_are_evicted_over_limit(monkeypatch):
    monkeypatch.setattr(in_flight, "COLLECTING_MAX", 2)
    table = RequestsInFlight(backpressure_limit=1)
    for number in range(5):
        request = IdleRequest(number, 1000)
        request.answered = number > 0
        table.adopt(request)
    assert list(table.coordinated) == [0, 3, 4]
