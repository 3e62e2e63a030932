"""Tests for the choice of gossip and probe targets."""

import random
from collections import Counter
from itertools import combinations

import pytest

from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl_node.config import ClusterConfig, NodeSpec, TimingConfig
from kvctl_node.errors import ConfigError
from kvctl_node.membership.gossip_targets import PROBES_PER_ROUND, ProbeOrder, choose_gossip_targets
from kvctl_node.protocol.peer_messages import GossipDigest


@pytest.mark.parametrize(("fanout", "count"), [(1, 1), (2, 2), (3, 3), (9, 3)])
def test_round_picks_a_random_set_of_live_peers(fanout: int, count: int) -> None:
    rng, live = random.Random(1), ["n2", "n3", "n4"]
    rounds = [choose_gossip_targets(live, [], ["n2"], rng, fanout=fanout) for _ in range(50)]
    assert set(map(frozenset, rounds)) == set(map(frozenset, combinations(live, count)))


@pytest.mark.parametrize("fanout", [1, 3])
def test_each_node_sends_as_many_digests_per_round_as_its_fanout(fanout: int) -> None:
    nodes = tuple(NodeSpec(f"n{number}") for number in range(1, 6))
    timing = TimingConfig(gossip_fanout=fanout)
    cluster = SimulatedCluster(config=ClusterConfig(nodes=nodes, timing=timing, partitions=8))
    cluster.run_for(2)
    digests = Counter[str]()

    def count(sender: str, _: str, message: object) -> bool:
        digests[sender] += isinstance(message, GossipDigest)
        return True

    cluster.tap = count
    cluster.run_for(4)
    assert digests == dict.fromkeys(cluster.hosts, 4 * fanout)


def test_the_fanout_must_be_positive() -> None:
    with pytest.raises(ConfigError, match="gossip_fanout"):
        TimingConfig(gossip_fanout=0).validate()


def test_unreachable_members_are_picked_occasionally() -> None:
    rng = random.Random(1)
    hits = sum(
        "n9" in choose_gossip_targets(["n2", "n3", "n4"], ["n9"], [], rng, fanout=1)
        for _ in range(1000)
    )
    assert 200 < hits < 300, "one in (live + 1)"


def test_isolated_node_picks_a_seed() -> None:
    rng = random.Random(1)
    peers = [f"n{index}" for index in range(2, 30)]
    for _ in range(20):
        assert set(choose_gossip_targets([], peers, ["n2", "n3"], rng, fanout=1)) & {"n2", "n3"}


def test_single_node_has_no_targets() -> None:
    assert choose_gossip_targets([], [], [], random.Random(1), fanout=2) == []


def test_every_peer_is_probed_once_per_cycle() -> None:
    order = ProbeOrder(random.Random(1))
    for count, rounds in ((9, 1), (32, 32 // PROBES_PER_ROUND)):
        peers = [f"n{index}" for index in range(count)]
        order.set_peers(peers)
        for _ in range(3):
            assert sorted(peer for _ in range(rounds) for peer in order.take()) == sorted(peers)
