"""Tests of how a bulk operation's window follows the latency of its writes."""

from types import SimpleNamespace

import pytest

from kvctl.client.adaptive_window import AdaptiveWindow
from kvctl.client.read_window import WINDOW_BYTES
from kvctl_node.errors import IndeterminateError

DEPTH, SMALL, LARGE = 1024, 100, 8192
REPLICA_TIMEOUT_S = 2.0


class Pipeline:
    """A bulk operation that sends a full window at a time."""

    def __init__(self, timeout_s=5.0):
        self.window = AdaptiveWindow(REPLICA_TIMEOUT_S)
        self.now = 0.0
        self.timeout_s = timeout_s

    def depth(self, size):
        return min(DEPTH, self.window.bytes_max // size)

    def run(self, size, latency_s, *, rounds=20, failure=None):
        """Return each round's latency, which `latency_s` computes from the requests in flight."""
        latencies_s = []
        for _ in range(rounds):
            depth = self.depth(size)
            latencies_s.append(latency_s(depth))
            request = SimpleNamespace(
                started_at=self.now,
                finished_at=self.now + latencies_s[-1],
                deadline=self.now + self.timeout_s,
                content_bytes=size,
                failure=failure,
            )
            for _ in range(depth):
                self.window.observe(request)
            self.now = request.finished_at
        return latencies_s


def test_a_fast_disk_soon_gets_the_full_window():
    pipeline = Pipeline()
    assert (pipeline.depth(SMALL), pipeline.depth(LARGE)) == (DEPTH, 256)
    pipeline.run(LARGE, lambda depth: 1 / 64, rounds=4)
    assert pipeline.window.bytes_max == WINDOW_BYTES
    pipeline.run(LARGE, lambda depth: 1 / 64)
    assert pipeline.window.bytes_max == WINDOW_BYTES


@pytest.mark.parametrize("timeout_s", [2.0, 5.0, 60.0])
def test_a_slow_disk_stays_busy_without_causing_a_retry(timeout_s):
    retry_s = min(timeout_s / 2, REPLICA_TIMEOUT_S)
    latencies_s = Pipeline(timeout_s).run(LARGE, lambda depth: retry_s * depth / 800)
    assert retry_s / 2 < latencies_s[-1] <= max(latencies_s) < retry_s


def test_one_late_round_halves_the_window_once():
    pipeline = Pipeline()
    pipeline.run(LARGE, lambda depth: 1 / 64)
    pipeline.run(LARGE, lambda depth: 4.9, rounds=1)
    assert pipeline.window.bytes_max == WINDOW_BYTES // 2


def test_the_window_has_a_floor_and_recovers():
    pipeline = Pipeline()
    pipeline.run(LARGE, lambda depth: 4.0)
    assert (pipeline.depth(SMALL), pipeline.depth(LARGE)) == (DEPTH, 256)
    pipeline.run(LARGE, lambda depth: 1 / 64)
    assert pipeline.depth(LARGE) == DEPTH


def test_small_records_do_not_open_the_window_for_large_ones():
    pipeline = Pipeline()
    pipeline.run(SMALL, lambda depth: 1 / 64)
    assert pipeline.depth(LARGE) == 256


def test_an_outage_leaves_the_window_unchanged():
    pipeline = Pipeline()
    pipeline.run(LARGE, lambda depth: 1 / 64)
    pipeline.run(LARGE, lambda depth: 5.0, failure=IndeterminateError("timed out"))
    assert pipeline.depth(LARGE) == DEPTH
