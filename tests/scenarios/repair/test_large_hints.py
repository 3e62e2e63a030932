"""Tests that hinted handoff limits its batches by size."""

from collections import Counter

from kvctl_node.protocol.repair_messages import HandoffPut


def test_large_hints_are_delivered_a_few_at_a_time(cluster):
    cluster.kill("n3")
    cluster.run_for(0.1)
    for number in range(9):
        cluster.put("n1", f"k{number}", "x" * 2**20)
    batches = Counter()

    def count(_sender, _receiver, message):
        batches[cluster.time_s] += isinstance(message, HandoffPut)
        return True

    cluster.tap = count
    cluster.start("n3")
    cluster.run_for(3)
    assert list((+batches).values()) == [4, 4, 1]
