"""Selection of the peers to gossip with and to probe in each round.

A node gossips with `timing.gossip_fanout` random live peers, or with a seed if no peer is live. It
sometimes also gossips with an unreachable peer, with a probability that grows with their number (as
Cassandra's gossiper does). These attempts never stop, so that the two sides of a network partition
find each other again.

Probes go round-robin through a shuffled list, as in SWIM, which guarantees that every peer is
probed within a bounded number of rounds (Das, Gupta, Motivala, "SWIM", DSN 2002, §4.3).
"""

import random
from collections.abc import Sequence

ALL_PROBED_MAX = 9
"""With at most this many peers, every peer is probed in every round."""
PROBES_PER_ROUND = 4
"""The probes per round in larger clusters, where gossip carries most updates.

Each probe costs both nodes a turn, and turns are the main cost of an idle node.
"""
SEEDS = 3
"""The number of seed nodes. The seeds are the first members in the configuration."""


def choose_gossip_targets(
    live: Sequence[str],
    unreachable: Sequence[str],
    seeds: Sequence[str],
    rng: random.Random,
    *,
    fanout: int,
) -> list[str]:
    """Choose distinct peers to gossip with. The result is empty only if there are no peers."""
    targets = rng.sample(live, min(fanout, len(live)))
    if unreachable and rng.random() < len(unreachable) / (len(live) + 1):
        targets.append(rng.choice(unreachable))
    if not live and seeds:
        targets.append(rng.choice(seeds))
    return list(dict.fromkeys(targets))


class ProbeOrder:
    """A shuffled round-robin order of the peers to probe."""

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._peers: list[str] = []
        self._next = 0

    def set_peers(self, peers: Sequence[str]) -> None:
        """Restart the rotation with these peers, in a new random order."""
        self._peers = list(peers)
        self._rng.shuffle(self._peers)
        self._next = 0

    def take(self) -> list[str]:
        """Return the peers to probe in this round, and reshuffle after each full pass."""
        count = ALL_PROBED_MAX if len(self._peers) <= ALL_PROBED_MAX else PROBES_PER_ROUND
        taken = self._peers[self._next : self._next + count]
        self._next += count
        if self._next >= len(self._peers):
            self.set_peers(self._peers)
        return taken
