"""Hypothesis strategies that generate clusters, and assertions about replica placement."""

from collections import Counter
from collections.abc import Sequence

from hypothesis import settings
from hypothesis import strategies as st

from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.ring.quota import compute_quotas
from tests.support.long_tests import example_count

PROPERTY_SETTINGS = settings(
    max_examples=example_count(25, long=80), deadline=None, derandomize=True
)

capacities = st.sampled_from([0.01, 0.3, 0.5, 1.0, 1.0, 1.0, 2.0, 3.7, 8.0, 1000.0])
zones = st.sampled_from(["", "", "a", "b", "c", "d"])
partition_counts = st.sampled_from([8, 16, 64, 128])


def ring_node(name: str, capacity: float = 1.0, zone: str = "") -> RingNode:
    return RingNode(name, capacity=capacity, zone=zone)


@st.composite
def clusters(draw: st.DrawFn) -> tuple[list[RingNode], int]:
    """Draw nodes with any capacity and zone, and a replication factor that they can satisfy."""
    count = draw(st.integers(1, 10))
    nodes = [ring_node(f"n{i}", draw(capacities), draw(zones)) for i in range(1, count + 1)]
    return nodes, draw(st.integers(1, min(count, 5)))


def equal_nodes(count: int) -> list[RingNode]:
    return [RingNode(f"n{number}") for number in range(1, count + 1)]


def assert_valid_placement(rows: Sequence[ReplicaSet], nodes: Sequence[RingNode], n: int) -> None:
    """Assert distinct replicas, zone bounds, node quotas and balanced primaries."""
    quotas = compute_quotas(nodes, partitions=len(rows), n=n)
    zone_of = dict(zip(quotas.names, quotas.zone_of, strict=True))
    for row in rows:
        assert len(row) == len(set(row)) == n
        in_zone = Counter(zone_of[name] for name in row)
        for zone, (low, high) in enumerate(quotas.bounds):
            assert low <= in_zone[zone] <= high
    replicas = Counter(name for row in rows for name in row)
    primaries = Counter(row[0] for row in rows)
    for name, exact in zip(quotas.names, quotas.shares, strict=True):
        assert abs(replicas[name] - exact * len(rows)) < 1
        assert replicas[name] // n <= primaries[name] <= -(-replicas[name] // n)
