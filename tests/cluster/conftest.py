"""Fixtures for tests that use real node processes."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

import pytest

from kvctl.api import Cluster

DEADLINE_S = 60.0


@pytest.fixture(scope="module")
def two_nodes() -> Iterator[Cluster]:
    """Like `three_nodes`, for tests that need only one peer. Every request needs both nodes."""
    with Cluster(nodes=2) as cluster:
        yield cluster


@pytest.fixture
def eventually() -> Callable[[Callable[[], object]], None]:
    """A function that polls until a condition holds: `eventually(lambda: state() == "up")`.

    Scanning all processes is slow, so it sleeps three times as long as each poll took. That leaves
    most of the CPU to the processes under test.
    """

    def wait(condition: Callable[[], object]) -> None:
        deadline_s = time.monotonic() + DEADLINE_S
        poll_started_s = time.monotonic()
        while not condition():
            assert time.monotonic() < deadline_s, "the condition was not met in time"
            time.sleep(max(0.02, 3 * (time.monotonic() - poll_started_s)))
            poll_started_s = time.monotonic()

    return wait
