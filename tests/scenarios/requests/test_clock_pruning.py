"""Tests that a vector clock is not pruned while a record from before a delete may exist."""

from kvctl.sim.cluster import SimulatedCluster
from kvctl_node.causality.dvvset import decode_object
from kvctl_node.config import LimitsConfig, TimingConfig
from kvctl_node.protocol.client_messages import PutDone
from tests.scenarios.repair.helpers import events
from tests.scenarios.responses import values

CLOCK_ENTRIES = 10


def make_pruning_cluster(nodes):
    # Use a short retry window so that the old put's idempotency record does not affect the result.
    return SimulatedCluster(
        nodes,
        mode="sloppy",
        limits=LimitsConfig(clock_entries=CLOCK_ENTRIES),
        timing=TimingConfig(retry_window_ms=1_000),
    )


def put_by_many_actors(cluster, key, count, primaries):
    """Overwrite a key `count` times on all primaries, each time under a new actor."""
    for number in range(count):
        via = primaries[number % len(primaries)]
        node = cluster.node(via)
        node.identity.retire_actors(node.parts.replica.storage, above=0)
        assert isinstance(cluster.put(via, key, f"new{number}", w=3), PutDone)
        cluster.run_for(0.1)


def clock_length(cluster, key, node):
    return len(decode_object(cluster.primary_records(key)[node]).context.vector)


def test_clock_is_not_pruned_while_hint_may_hold_covered_version():
    cluster = make_pruning_cluster(5)
    primaries = list(cluster.primary_records("k"))
    down = primaries[2]
    cluster.kill(down)
    cluster.run_for(6)
    cluster.put(primaries[0], "k", "old")
    for name in cluster.running():
        cluster.node(name).parts.handoff.set_paused(True)
    cluster.start(down)
    cluster.run_for(6)
    cluster.put(primaries[0], "k", None, w=3)
    put_by_many_actors(cluster, "k", 2 * CLOCK_ENTRIES, primaries[:1])
    assert not events(cluster, "clock_truncated")
    for name in cluster.hosts:
        cluster.node(name).parts.handoff.set_paused(False)
    cluster.run_for(10)
    assert not any(b"k" in host.storage.hints.by_key() for host in cluster.hosts.values())
    for name in primaries:
        assert values(cluster.get(name, "k", r=3)) == [f"new{2 * CLOCK_ENTRIES - 1}"]
    put_by_many_actors(cluster, "k", 3, primaries[:1])
    assert all(not fields["forced"] for fields in events(cluster, "clock_truncated"))
    assert min(clock_length(cluster, "k", name) for name in primaries) <= CLOCK_ENTRIES


def test_clock_is_pruned_at_hard_cap_even_with_replica_down():
    cluster = make_pruning_cluster(3)
    cluster.kill("n3")
    cluster.run_for(6)
    for number in range(4 * CLOCK_ENTRIES + 2):
        node = cluster.node("n1")
        node.identity.retire_actors(node.parts.replica.storage, above=0)
        cluster.put("n1", "k", f"v{number}")
    assert [fields["forced"] for fields in events(cluster, "clock_truncated")] == [True]
    assert values(cluster.get("n1", "k")) == [f"v{4 * CLOCK_ENTRIES + 1}"]
