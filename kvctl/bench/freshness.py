"""The rule that decides whether a stale response is wrong or permitted.

A linearizable key must never be stale. Other keys must be fresh if R + W > N, unless a sloppy
quorum marks the response as `degraded`. R and W are the run's own, or else the cluster's settings
at the start of the run.

`kvctl config set` can weaken the quorums during a run. The change reaches each node at a different
time, and a write at W = 1 can still be missed after the old settings are restored. The current
settings therefore cannot decide. Instead, the built-in engine's responses name the replicas that
took part, which shows the quorums that applied to each request. The exception is the read inside
an increment, so lowering only R during an `incr` workload can still yield wrong totals.
"""

from typing import NamedTuple

from kvctl_node.config import QuorumConfig
from kvctl_node.protocol.client_messages import GetDone, PutDone


class Freshness(NamedTuple):
    """What a store guarantees about the benchmark's keys."""

    quorum: QuorumConfig
    """The settings at the start of the run, with the run's own R and W if it has them."""
    is_linearizable: bool

    def is_guaranteed(self, degraded: bool) -> bool:
        """Return whether the initial settings require a response to reflect every write."""
        quorum = self.quorum
        return self.is_linearizable or (
            quorum.r + quorum.w > quorum.n and not (degraded and quorum.mode == "sloppy")
        )

    def must_see(self, read: GetDone, write: object) -> bool:
        """Return whether a read must reflect the earlier write whose raw reply is `write`."""
        if not self.is_guaranteed(read.degraded):
            return False
        if self.is_linearizable or not isinstance(write, PutDone):
            return True  # An external store's quorums are fixed for the whole run.
        holders = set(write.acked) - write.hinted.keys()
        if holders.intersection(read.replied):
            return True
        # Quorums that are large enough can be disjoint if the key has moved to other replicas.
        return not read.degraded and len(holders) + len(read.replied) > self.quorum.n

    def was_weakened(self, write: PutDone, previous: object) -> bool:
        """Return whether a write had a weaker quorum than the previous write to its key."""
        if self.is_linearizable or not isinstance(previous, PutDone):
            return False
        return len(write.acked) - len(write.hinted) < min(len(previous.acked), self.quorum.w)
