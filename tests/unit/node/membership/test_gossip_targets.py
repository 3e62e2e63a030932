"""Tests for the choice of gossip and probe targets."""

import random

from kvctl_node.membership.gossip_targets import PROBES_PER_ROUND, ProbeOrder, choose_gossip_targets


def test_round_picks_one_peer_when_all_are_live() -> None:
    targets = choose_gossip_targets(["n2", "n3"], [], ["n2"], random.Random(1))
    assert len(targets) == 1 and targets[0] in ("n2", "n3")


def test_unreachable_members_are_picked_occasionally() -> None:
    rng = random.Random(1)
    hits = sum(
        "n9" in choose_gossip_targets(["n2", "n3", "n4"], ["n9"], [], rng) for _ in range(1000)
    )
    assert 200 < hits < 300, "one in (live + 1)"


def test_isolated_node_picks_a_seed() -> None:
    rng = random.Random(1)
    peers = [f"n{index}" for index in range(2, 30)]
    for _ in range(20):
        assert set(choose_gossip_targets([], peers, ["n2", "n3"], rng)) & {"n2", "n3"}


def test_single_node_has_no_targets() -> None:
    assert choose_gossip_targets([], [], [], random.Random(1)) == []


def test_every_peer_is_probed_once_per_cycle() -> None:
    order = ProbeOrder(random.Random(1))
    for count, rounds in ((9, 1), (32, 32 // PROBES_PER_ROUND)):
        peers = [f"n{index}" for index in range(count)]
        order.set_peers(peers)
        for _ in range(3):
            assert sorted(peer for _ in range(rounds) for peer in order.take()) == sorted(peers)
