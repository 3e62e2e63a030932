"""Tests for the initial topology and ring ownership, with one or several data centers."""

import pytest

from kvctl_node.config.loader import parse_config
from kvctl_node.errors import ConfigError
from kvctl_node.ring.node_spec import RingNode
from kvctl_node.ring.ownership import OwnerShare, ownership
from kvctl_node.ring.partition_map import NO_PREVIOUS, PartitionMap
from kvctl_node.topology.initial import initial_topology
from tests.support.placing import first_ring
from tests.unit.node.ring.ring_strategies import equal_nodes, ring_node


def test_each_dc_is_placed_independently() -> None:
    nodes = "".join(
        f'[[nodes]]\nname = "n{index}"\ndc = "{dc}"\n' for index, dc in enumerate("aaaabbb")
    )
    toml = f"{nodes}[replicas]\na = 3\nb = 2\n"
    config = parse_config(toml.encode(), toml=True, source="shop.toml")
    founding = initial_topology(config)
    ring = founding.ring
    assert ring.n == config.quorum.n == 5
    single_dc = first_ring([RingNode(f"n{number}") for number in range(4)], partitions=1024, n=3)
    assert tuple(row[:3] for row in ring.owners) == single_dc.owners
    assert all(config.centers[name] == "b" for row in ring.owners for name in row[3:])
    for owner in ownership(ring, founding.members):
        assert owner.share == pytest.approx(owner.target, abs=0.001)
        assert owner.primaries == pytest.approx(1024 / (4 if owner.node < "n4" else 3), abs=1)


def test_ownership_counts_replicas_primaries_and_shares() -> None:
    rows = (("n1", "n2"), ("n1", "n3"))
    ring = PartitionMap(1, NO_PREVIOUS, ("n1", "n2", "n3", "n4"), rows)
    nodes = [
        ring_node("n4"),
        ring_node("n3"),
        ring_node("n2", 2),
        ring_node("n1", 4),
        ring_node("x", 9),
    ]
    assert ownership(ring, nodes) == [
        OwnerShare("n1", 2, 2, 0.5, 0.5),
        OwnerShare("n2", 1, 0, 0.25, 0.25),
        OwnerShare("n3", 1, 0, 0.25, 0.125),
        OwnerShare("n4", 0, 0, 0.0, 0.125),
    ]
    with pytest.raises(ConfigError, match="unknown capacity: n4"):
        ownership(ring, equal_nodes(3))
