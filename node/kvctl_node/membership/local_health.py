"""Local health: a node that is running late is slower to suspect its peers.

The nodes share a machine, so when one of them is short of CPU time, its peers are too, and their
silence says little. Probing every silent peer and pushing every new suspicion would then add load
that grows with the square of the cluster's size.

A node therefore scores itself by whether its gossip rounds start on time, and multiplies its
timeouts by that score, like the local health multiplier of Lifeguard in HashiCorp's memberlist. The
score rises quickly and falls by one for each punctual round. One late round has no effect, because
the local-pause check covers a single stall.

A large cluster is also overloaded while it starts, when every pair of nodes connects. The round
trips of that time say nothing about any one peer, so a node ignores them until it has met no new
peer for `WARM_UP_ROUNDS` punctual rounds.
"""

FIXED_TIMING_MEMBERS_MAX = 20
"""Clusters up to this size cannot overload themselves, and always use the configured timeouts."""
LATE_FRACTION = 0.1
"""A round is late if it starts this fraction of the gossip interval after it was due."""
MULTIPLIER_MAX = 4
WARM_UP_ROUNDS = 3


class LocalHealth:
    """A measure of how late this node's recent gossip rounds were."""

    def __init__(self, interval_s: float) -> None:
        self._late_s = interval_s * LATE_FRACTION
        self._score = 0
        self.multiplier = 1
        """The factor for the failure detection timeouts, which is 1 on a healthy node."""
        self.warm_up_rounds = 0
        """The rounds until round trips are measured, or 0 if they are."""
        self._met: set[str] = set()

    def on_peer_reachable(self, peer: str, members: int) -> None:
        """Extend the warm-up if this is the first response of a peer in a large cluster."""
        if members > FIXED_TIMING_MEMBERS_MAX and peer not in self._met:
            self._met.add(peer)
            self.warm_up_rounds = WARM_UP_ROUNDS

    def on_round(self, late_s: float, members: int) -> None:
        """Update the multiplier for a round that starts `late_s` after it was due."""
        if late_s > self._late_s and members > FIXED_TIMING_MEMBERS_MAX:
            self._score = min(2 * self._score + 1, MULTIPLIER_MAX)
        else:
            self._score = max(self._score - 1, 0)
            self.warm_up_rounds = max(self.warm_up_rounds - 1, 0)
        self.multiplier = max(self._score, 1)
