"""Tests that streaming gives way to clients, and still finishes in time."""

from collections import Counter
from collections.abc import Callable

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.peer_messages import ReplicaGet
from kvctl_node.protocol.repair_messages import MerkleKeys
from tests.scenarios.repair.helpers import events, fill, wipe

pytestmark = pytest.mark.slow

KEYS = 1500
FULL_STEP_KEYS, PACED_STEP_KEYS = 512, 192


def run_with_gets(cluster: SimulatedCluster, is_done: Callable[[], object], via: str) -> float:
    """Send 50 gets per second through a node, unless `via` is empty. Return the time taken."""
    began_s = cluster.time_s
    while not is_done():
        assert cluster.time_s - began_s < 60
        if via:
            cluster.send(via, cluster.get_request("k"))
        cluster.run_for(0.02)
    return cluster.time_s - began_s


def watch_steps(cluster: SimulatedCluster) -> Counter[float]:
    """Return a counter of the keys that the listings of each step may examine."""
    steps: Counter[float] = Counter()

    def tap(sender, receiver, message):
        if isinstance(message, MerkleKeys):
            steps[cluster.time_s] += message.keys_max
        return True

    cluster.tap = tap
    return steps


def rebuild(via: str, *, latency_s=0.001, keys_per_s=20_000, is_slow_motion=False):
    """Wipe n2, and return the size of the largest step and the duration of the rebuild."""
    repair = RepairConfig(keys_per_s=keys_per_s, compare_interval_ms=0)
    cluster = SimulatedCluster(3, repair=repair, latency_s=(latency_s, latency_s))
    fill(cluster, KEYS)
    cluster.set_slow_motion(is_slow_motion)
    steps = watch_steps(cluster)
    wipe(cluster, "n2")
    duration_s = run_with_gets(cluster, lambda: events(cluster, "rebuild_finished"), via)
    assert cluster.node("n2").parts.replica.merkle.key_count() == KEYS
    return max(steps.values()), duration_s


@pytest.mark.parametrize(("latency_s", "keys_per_s"), [(0.001, 20_000), (0.009, 10**6), (0, 500)])
def test_a_rebuild_takes_small_steps_only_for_clients(latency_s, keys_per_s):
    idle_step, idle_s = rebuild("", latency_s=latency_s, keys_per_s=keys_per_s)
    paced_step, paced_s = rebuild("n1", latency_s=latency_s, keys_per_s=keys_per_s)
    assert (idle_step, paced_step) == (FULL_STEP_KEYS, PACED_STEP_KEYS)
    assert (KEYS - FULL_STEP_KEYS) / keys_per_s <= paced_s <= 3 * idle_s


@pytest.mark.parametrize("options", [{"latency_s": 0.05}, {"is_slow_motion": True}])
def test_a_slow_link_and_slow_motion_keep_full_steps(options):
    assert rebuild("n1", **options)[0] == FULL_STEP_KEYS


def test_a_node_without_clients_takes_small_steps_for_those_of_its_source():
    cluster = SimulatedCluster(3, repair=RepairConfig(compare_interval_ms=0))
    fill(cluster, KEYS)
    steps = watch_steps(cluster)
    count_step = cluster.tap
    cluster.tap = lambda sender, receiver, message: (
        count_step(sender, receiver, message) and (receiver, type(message)) != ("n2", ReplicaGet)
    )
    wipe(cluster, "n2")
    run_with_gets(cluster, lambda: events(cluster, "rebuild_finished"), "n1")
    first, *later = steps.values()
    assert (first, max(later)) == (FULL_STEP_KEYS, PACED_STEP_KEYS)
