"""Tests for token assignment and replica placement of local Cassandra clusters."""

import pytest

pytest.importorskip("cassandra", reason="the Cassandra driver is not installed")

from cassandra.metadata import Murmur3Token, NetworkTopologyStrategy, SimpleStrategy
from cassandra.policies import SimpleConvictionPolicy
from cassandra.pool import Host
from msgspec.structs import replace

from kvctl.engine.up_config import new_config
from kvctl.engine.up_options import UpOptions
from kvctl.extensions.cassandra.local.tokens import (
    ANY_DC,
    initial_tokens,
    replica_sets,
    shares,
    tokens_for_new_node,
)
from kvctl_node.config import NodeSpec

SHAPES = [
    UpOptions(nodes=1),
    UpOptions(nodes=5),
    UpOptions(dc={"a": 4, "b": 2}, dc_replicas={"a": 2, "b": 1}),
    UpOptions(nodes=5, zone={"n1": "x", "n2": "x", "n3": "x", "n4": "y", "n5": "y"}),
]


def test_a_new_cluster_is_balanced() -> None:
    config, _ = new_config("c", UpOptions(dc={"a": 4, "b": 4}))
    owned = shares(config, initial_tokens(config.nodes))
    assert owned == pytest.approx(dict.fromkeys(config.names, 1 / 8))


@pytest.mark.parametrize("options", SHAPES)
def test_replicas_match_the_driver_after_nodes_are_added(options: UpOptions) -> None:
    config, _ = new_config("c", options)
    tokens, first = initial_tokens(config.nodes), config.nodes[0]
    for name in ("new1", "new2"):
        config = replace(
            config, nodes=(*config.nodes, NodeSpec(name, dc=first.dc, zone=first.zone))
        )
        tokens[name] = tokens_for_new_node(config, tokens, first.dc)
    owners = {}
    for spec in config.nodes:
        host = Host(
            spec.name, SimpleConvictionPolicy, spec.dc or "datacenter1", spec.zone or "rack"
        )
        owners |= {Murmur3Token(token): host for token in tokens[spec.name]}
    assert len(owners) == sum(map(len, tokens.values()))
    assert all(-(2**63) < token.value < 2**63 for token in owners)

    ring = sorted(owners)
    strategies = [
        (NetworkTopologyStrategy(config.replicas or {"datacenter1": config.quorum.n}), None)
    ]
    for factor in (1, 2, 4, 9):
        strategies.append((SimpleStrategy({"replication_factor": factor}), {ANY_DC: factor}))
        factors = {first.dc or "datacenter1": factor, "absent": 1}
        strategies.append((NetworkTopologyStrategy(factors), factors))
    for strategy, replication in strategies:
        expected = strategy.make_token_replica_map(owners, ring)
        assert [replicas for _, replicas in replica_sets(config, tokens, (), replication)] == [
            {host.address for host in expected[token]} for token in ring
        ]


def test_a_new_node_takes_a_fair_share() -> None:
    config, _ = new_config("c", UpOptions(nodes=3))
    tokens = initial_tokens(config.nodes)
    config = replace(config, nodes=(*config.nodes, NodeSpec("n4")))
    tokens["n4"] = tokens_for_new_node(config, tokens, "")
    assert shares(config, tokens) == pytest.approx(dict.fromkeys(config.names, 0.25), abs=0.06)
