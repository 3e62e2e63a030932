"""Tests that stopping a real node leaves no write with an unknown outcome."""

from concurrent.futures import ThreadPoolExecutor
from itertools import count

from kvctl.api import Cluster

KEYS = [f"counter/{number}" for number in range(12)]
"""Enough keys for every node to coordinate some."""


def test_increments_survive_a_rolling_restart(three_nodes: Cluster) -> None:
    with three_nodes.client(timeout_s=60) as client, ThreadPoolExecutor(1) as executor:
        for key in KEYS:
            client.increment(key, 0)
        restart = executor.submit(three_nodes.restart, "n1", rolling=True)
        for done in count(1):
            client.increment(KEYS[done % len(KEYS)])
            if restart.done():
                break
        restart.result()
        assert sum(int(client.get(key, r="all").value) for key in KEYS) == done
