"""Tests that hinted handoff limits its batches by size and by rate."""

from collections import Counter

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import LimitsConfig
from kvctl_node.config.data_centers import ConsistencyLevel
from kvctl_node.protocol.repair_messages import HandoffPut


def count_deliveries(cluster):
    """Return a counter of the hints that n1 sends from now on, by time."""
    batches = Counter()

    def count(sender, _receiver, message):
        if sender == "n1" and isinstance(message, HandoffPut):
            batches[cluster.time_s] += 1
        return True

    cluster.tap = count
    return batches


def test_large_hints_are_delivered_a_few_at_a_time_with_short_pauses():
    cluster = SimulatedCluster(3, limits=LimitsConfig(handoff_per_s=100))
    cluster.kill("n3")
    cluster.run_for(0.1)
    for number in range(9):
        cluster.put("n1", f"k{number}", "x" * 2**20)
    batches = count_deliveries(cluster)
    cluster.start("n3")
    cluster.run_for(3)
    assert list(batches.values()) == [4, 4, 1]
    assert 8 / 100 <= max(batches) - min(batches) < 0.5


def test_batch_for_a_data_center_obeys_the_rate_limit():
    cluster = SimulatedCluster(dc="aaabbb", limits=LimitsConfig(handoff_per_s=4))
    cluster.isolate({"n1", "n2", "n3"})
    cluster.run_for(10)
    for number in range(6):
        cluster.put("n1", f"k{number}", "v", w=ConsistencyLevel.LOCAL)
    batches = count_deliveries(cluster)
    cluster.heal()
    assert cluster.run_until(lambda: batches.total() == 6, 20)
    assert list(batches.values()) == [4, 2]
