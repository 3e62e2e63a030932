"""Tests that streaming and cleanup give way to clients, and still finish in time."""

from collections import Counter
from collections.abc import Callable
from itertools import pairwise

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import RepairConfig
from kvctl_node.protocol.peer_messages import ReplicaGet
from kvctl_node.protocol.repair_messages import HomeCopies, MerkleKeys
from kvctl_node.replication.handoff.stray_cleanup import PACING_PAUSE_MAX_S
from tests.scenarios.repair.helpers import events, fill, non_replica_for, store, version, wipe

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


def clean_up(via: str, latency_s: float) -> float:
    """Give n4 several batches of strays, and return the shortest time between two of them."""
    cluster = SimulatedCluster(4, partitions=4, latency_s=(latency_s, latency_s))
    keys = (f"key{number}" for number in range(2 * KEYS))
    for key in (key for key in keys if non_replica_for(cluster, key) == "n4"):
        store(cluster, "n4", key, version(b"v"))
    offered_s: list[float] = []

    def tap(sender, receiver, message):
        if isinstance(message, HomeCopies) and receiver == "n1" and not message.copies[0][2]:
            offered_s.append(cluster.time_s)
        return True

    cluster.tap, cleanup = tap, cluster.node("n4").parts.stray_cleanup
    cleanup.on_new_ring()
    run_with_gets(cluster, lambda: cleanup.is_clean, via)
    assert not cluster.node("n4").parts.replica.merkle.count_keys(
        set(range(4)).difference(cluster.ring.partitions_of("n4"))
    )
    return min(later - earlier for earlier, later in pairwise(offered_s))


def test_cleanup_starts_its_batches_a_third_as_often_for_clients():
    assert clean_up("n4", 0.005) == pytest.approx(3 * clean_up("", 0.005), rel=0.1)


def test_cleanup_on_a_slow_link_waits_only_a_little_longer():
    expected_s = clean_up("", 0.1) + PACING_PAUSE_MAX_S
    assert clean_up("n4", 0.1) == pytest.approx(expected_s, rel=0.1)
