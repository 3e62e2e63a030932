"""Tests that the background traffic leaves siblings after a network partition, on real nodes."""

from functools import partial

import pytest

from kvctl.api import Cluster
from kvctl.dashboard.traffic import generator
from kvctl.dashboard.traffic.control import TrafficRun
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from tests.support.waiting import DEADLINE_S, wait_until

SIDES = {"A": frozenset(("n1", "n2")), "B": frozenset(("n3", "n4"))}
"""Each side has a replica of every key, and enough nodes for a sloppy quorum."""


@pytest.mark.slow
def test_shared_keys_keep_their_siblings_until_resolved_and_are_deleted_at_the_end(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(generator, "KEY_COUNT", 4)
    monkeypatch.setattr(generator, "REQUEST_INTERVAL_S", 0.01)
    with Cluster(nodes=4) as cluster, cluster.client() as client:
        run = TrafficRun(partial(open_engine, EngineOptions(cluster.name, home=cluster.home)))

        def conflicts() -> dict[bytes, set[bytes]]:
            found = client.scan(run.prefix, conflicts_only=True)
            return {result.key: set(result.values) for result in found}

        def send_without_a_partition() -> None:
            run.route({})
            wanted = run.meter.snapshot().writes + 15
            wait_until(lambda: run.meter.snapshot().writes > wanted)

        try:
            send_without_a_partition()
            assert not conflicts()
            cluster.partition("n1,n2")
            run.route(SIDES)
            wait_until(lambda: not any(tally.shared_keys_due for tally in run.tallies.values()))
            cluster.heal()
            send_without_a_partition()
            both = {b"written on side A", b"written on side B"}
            expected = {f"{run.prefix}s{number}".encode(): both for number in range(3)}
            wait_until(lambda: conflicts() == expected, lambda: f"siblings: {conflicts()}")
            resolved = min(expected)
            client.put(resolved, "merged", context=client.get(resolved, r=3).context, w=3)
            send_without_a_partition()
            assert conflicts().keys() == expected.keys() - {resolved}
        finally:
            run.stop()
            run.join(DEADLINE_S)
        cluster.wait("converged")
        assert (run.keys_left, list(client.scan(run.prefix))) == (0, [])
