"""The parameters, states and rate limit of an anti-entropy exchange.

Repair is limited in keys and bytes per second so that it never crowds out client requests. Each
step is charged after it completes, against whichever limit is tighter, and the charge delays the
next step.

A host's spare capacity is not known in advance, but a busy peer responds slowly. Each response is
therefore followed by a pause as long as the response took, which applies backpressure in proportion
to the peer's load.
"""

from enum import Enum

import msgspec

from kvctl_node.config import ClusterConfig
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports.outbox import Outbox
from kvctl_node.ports.pacing import ClientActivity
from kvctl_node.replication.anti_entropy.pacing import ExchangePacing
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active_ring import ActiveRing

BURST_S = 0.05
"""The most unused budget that can accumulate, so that small steps can run back to back."""


class RepairRateLimiter:
    """The rate limiter shared by all exchanges of a node."""

    def __init__(self, *, keys_per_s: int, bytes_per_s: int) -> None:
        self._seconds_per_key = 1 / keys_per_s
        self._seconds_per_byte = 1 / bytes_per_s
        self.next_allowed_s = 0.0
        """The monotonic time at which the next step may start."""

    def spend(self, now_s: float, *, keys: int, size_bytes: int, waited_s: float) -> None:
        """Charge for a completed step whose response took `waited_s` to arrive."""
        cost_s = max(keys * self._seconds_per_key, size_bytes * self._seconds_per_byte)
        self.next_allowed_s = max(self.next_allowed_s, now_s - BURST_S) + cost_s
        self.next_allowed_s = max(self.next_allowed_s, now_s + waited_s)


class ExchangeMode(Enum):
    """What an exchange does with the keys that differ."""

    READ_ONLY = "compare"
    REPAIR = "repair"
    BACKGROUND = "background"


class ExchangeState(Enum):
    """The state of an exchange. The last four states are final."""

    COMPARING = "comparing"
    REPAIRING = "repairing"
    EQUAL = "equal"
    DIFFERENT = "different"
    REPAIRED = "repaired"
    INTERRUPTED = "interrupted"


class ExchangePlan(msgspec.Struct, frozen=True):
    """The peer, mode, trigger and scope of an exchange."""

    peer: str
    mode: ExchangeMode
    trigger: str
    """The cause: `background`, `command`, or a value of `StreamingTracker.trigger`."""
    partition: int | None = None
    """The only partition to compare, or None for all shared partitions."""

    @property
    def is_streaming(self) -> bool:
        """Whether the purpose is to fetch the peer's data, rather than to repair both sides."""
        return self.trigger not in ("background", "command")


class ExchangeContext(msgspec.Struct, frozen=True):
    """The node components that all exchanges use."""

    config: ClusterConfig
    ring: ActiveRing
    replica: Replica
    liveness: PeerLiveness
    outbox: Outbox
    rate: RepairRateLimiter
    pacing: ExchangePacing
    clients: ClientActivity
