"""What a comparison of two nodes is to do, with what, and how fast.

Repair has a rate, in keys and bytes per second, so that it never crowds out clients. A step is
charged after it was done, by the limit that it is nearer to: it delays the start of the next step.

How much a machine can do besides is not known beforehand. But a busy peer answers late. So there is
a pause after each answer, as long as that took: whoever has much to do is asked less often.
"""

from __future__ import annotations

from enum import Enum

import msgspec

from kvctl_node.config import ClusterConfig
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports.outbox import Outbox
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active import RingInForce

BURST_S = 0.05
"""Maximum unused time that is saved, so that small steps can follow each other at once."""


class RepairRate:
    """One budget for all comparisons of a node."""

    def __init__(self, *, keys_per_s: int, bytes_per_s: int) -> None:
        self._seconds_per_key = 1 / keys_per_s
        self._seconds_per_byte = 1 / bytes_per_s
        self.free_s = 0.0
        """When the next step may begin, on the monotonic clock."""

    def spend(self, now_s: float, *, keys: int, size_bytes: int, waited_s: float) -> None:
        """Account for a step just made, whose answer took this long."""
        cost_s = max(keys * self._seconds_per_key, size_bytes * self._seconds_per_byte)
        self.free_s = max(self.free_s, now_s - BURST_S) + cost_s
        self.free_s = max(self.free_s, now_s + waited_s)


class CompareMode(Enum):
    """What becomes of the keys that differ."""

    READ_ONLY = "compare"
    REPAIR = "repair"
    BACKGROUND = "background"


class CompareState(Enum):
    """How far a comparison is; the last four are final."""

    COMPARING = "comparing"
    REPAIRING = "repairing"
    EQUAL = "equal"
    DIFFERENT = "different"
    REPAIRED = "repaired"
    INTERRUPTED = "interrupted"


class ComparisonPlan(msgspec.Struct, frozen=True):
    """With whom to compare what, and why."""

    peer: str
    mode: CompareMode
    trigger: str
    """`background`, `command`, or why partitions fill (`Filling.trigger`)."""
    partition: int | None = None
    """The only partition to compare, None for all that are shared."""


class ComparingNode(msgspec.Struct, frozen=True):
    """What all comparisons of a node use."""

    config: ClusterConfig
    ring: RingInForce
    replica: Replica
    liveness: PeerLiveness
    outbox: Outbox
    rate: RepairRate
