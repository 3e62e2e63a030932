"""Properties of replica placement in a new cluster and after each topology change."""

from collections import Counter
from collections.abc import Sequence
from fractions import Fraction

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from kvctl_node.errors import ConfigError
from kvctl_node.ring.claim import claim_partitions
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.ring.preference_list import assign_slots
from kvctl_node.ring.quota import compute_quotas
from tests.support.placing import first_ring
from tests.unit.node.ring.ring_strategies import (
    PROPERTY_SETTINGS,
    assert_valid_placement,
    capacities,
    clusters,
    equal_nodes,
    partition_counts,
    ring_node,
    zones,
)

FIVE_NODES = [
    ring_node("n1", 1, "a"),
    ring_node("n2", 2, "b"),
    ring_node("n3", 1, "c"),
    ring_node("n4", 1, "a"),
    ring_node("n5", 0.5, ""),
]


def reassign(
    rows: Sequence[ReplicaSet], nodes: Sequence[RingNode], n: int = 3
) -> tuple[ReplicaSet, ...]:
    """Return the replica sets after the membership changes to `nodes`."""
    return claim_partitions(nodes, {"": n}, partitions=len(rows), previous={"": rows})


def gains(before: Sequence[ReplicaSet], now: Sequence[ReplicaSet]) -> Counter[str]:
    """Return the number of token ranges that each node gained."""
    rows = zip(before, now, strict=True)
    return Counter(name for old, new in rows for name in new if name not in old)


def test_initial_placement_hash_is_stable() -> None:
    """A change in this hash would mean that nodes disagree with older releases about placement."""
    ring = first_ring(FIVE_NODES[::-1], partitions=1024, n=3)
    assert ring.hash.hex() == "f657f24bf000fe3188d90239655a04bb"


@st.composite
def changes(draw: st.DrawFn, servers: list[RingNode], n: int) -> tuple[list[RingNode], int]:
    """Draw a topology change: a join, leave or replacement, or a new capacity, zone or N."""
    kind = draw(st.sampled_from(["join", "leave", "replace", "capacity", "zone", "n"]))
    changed = list(servers)
    index = draw(st.integers(0, len(servers) - 1))
    if kind == "leave" and len(servers) > n:
        del changed[index]
    elif kind == "capacity":
        changed[index] = replace(changed[index], capacity=draw(capacities))
    elif kind == "zone":
        changed[index] = replace(changed[index], zone=draw(zones))
    elif kind == "n":
        n = draw(st.integers(1, len(servers)))
    else:
        if kind == "replace":
            del changed[index]
        taken = {node.name for node in servers}
        unused = draw(st.integers(100, 999).filter(lambda i: f"n{i}" not in taken))
        changed.append(ring_node(f"n{unused}", draw(capacities), draw(zones)))
    return changed, n


@pytest.mark.ci
@pytest.mark.slow
@PROPERTY_SETTINGS
@given(clusters(), partition_counts, st.data())
def test_placement_stays_valid_across_topology_changes(
    cluster: tuple[list[RingNode], int], partitions: int, data: st.DataObject
) -> None:
    nodes, n = cluster
    rows = first_ring(nodes, partitions=partitions, n=n).owners
    assert_valid_placement(rows, nodes, n)
    assert reassign(rows, nodes[::-1], n) == rows, "nothing moves when no node changes"
    for _ in range(4):
        nodes, n = data.draw(changes(nodes, n))
        rows = reassign(rows, nodes, n)
        assert_valid_placement(rows, nodes, n)


@pytest.mark.sample(every=9, ci="all")
@pytest.mark.slow
@pytest.mark.parametrize("zone_count", [0, 3, 5])
@pytest.mark.parametrize("count", [5, 10, 30])
def test_join_and_leave_move_near_minimum_of_ranges(count: int, zone_count: int) -> None:
    nodes = [
        ring_node(f"n{i}", 1.0, f"z{i % zone_count}" if zone_count else "") for i in range(count)
    ]
    first = first_ring(nodes, partitions=1024, n=3).owners
    joined = reassign(first, [*nodes, ring_node("joiner", 1.0, "z0" if zone_count else "")])
    minimum = gains(first, joined)["joiner"]
    # With zones, a quota may also shift by one between any two nodes in other zones.
    assert minimum <= gains(first, joined).total() <= minimum + count
    assert minimum <= gains(joined, reassign(joined, nodes)).total() <= minimum + count
    taken = [index for index, row in enumerate(joined) if "joiner" in row]
    eighths = {index // 128 for index in taken}
    assert len(eighths) == 8, "the gained ranges are spread around the ring"


def test_changing_replication_factor_moves_no_existing_replica() -> None:
    two = first_ring(equal_nodes(6), partitions=256, n=2).owners
    three = reassign(two, equal_nodes(6), 3)
    assert gains(two, three).total() == 256
    assert not gains(three, reassign(three, equal_nodes(6), 2))


def test_failed_node_load_spreads_over_all_other_nodes() -> None:
    ring = first_ring(equal_nodes(10), partitions=1024, n=3)
    fallbacks = Counter(
        slot.node
        for partition in range(1024)
        for slot in assign_slots(ring.preference_list(partition), {"n4"})
        if slot.hinted
    )
    assert len(fallbacks) == 9
    assert max(fallbacks.values()) < 2 * fallbacks.total() / 9


@pytest.mark.parametrize(
    ("servers", "n", "dues"),
    [
        ([ring_node(f"n{i}", i) for i in (1, 2, 3, 4)], 2, ["1/5", "2/5", "3/5", "4/5"]),
        (
            [ring_node("a", 100), ring_node("b"), ring_node("c"), ring_node("d", 2)],
            3,
            ["1", "1/2", "1/2", "1"],
        ),
        (
            [
                ring_node("a", 0.25, "x"),
                ring_node("b", 4, "y"),
                ring_node("c", 4, "y"),
                ring_node("d", 9),
            ],
            3,
            ["1", "1/2", "1/2", "1"],
        ),
        (
            [*(ring_node(f"a{i}", 1, "x") for i in range(4)), ring_node("b", 0.01, "y")],
            3,
            ["1/2"] * 4 + ["1"],
        ),
    ],
    ids=["by capacity", "at most one each", "as many zones as replicas", "fewer zones"],
)
def test_quota_shares(servers: list[RingNode], n: int, dues: list[str]) -> None:
    assert compute_quotas(servers, partitions=64, n=n).shares == tuple(map(Fraction, dues))


@pytest.mark.parametrize(
    ("servers", "n", "words"),
    [
        ([ring_node("n1", 0)], 1, "must be positive"),
        ([ring_node("n1", float("nan"))], 1, "must be positive"),
        (equal_nodes(2), 3, r"number of nodes \(2\)"),
    ],
)
def test_impossible_placement_is_rejected(servers: list[RingNode], n: int, words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        first_ring(servers, partitions=64, n=n)
