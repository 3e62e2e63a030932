"""Real processes."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator

import pytest

from kvctl.api import Cluster

DEADLINE_S = 60.0


@pytest.fixture(scope="module")
def two_nodes() -> Iterator[Cluster]:
    """As `three_nodes`, where a node needs only one beside it. Each request needs both."""
    with Cluster(nodes=2) as cluster:
        yield cluster


@pytest.fixture
def eventually() -> Callable[[Callable[[], object]], None]:
    """Waits for a condition, with a deadline: `eventually(lambda: state() == "up")`.

    A look at all processes takes long: most of the time is left to those that are waited for.
    """

    def wait(condition: Callable[[], object]) -> None:
        deadline_s = time.monotonic() + DEADLINE_S
        began_s = time.monotonic()
        while not condition():
            assert time.monotonic() < deadline_s, "the condition did not come true in time"
            time.sleep(max(0.02, 3 * (time.monotonic() - began_s)))
            began_s = time.monotonic()

    return wait
