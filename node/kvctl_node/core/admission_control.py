"""Admission control: the messages that a node handles when it is not in normal service.

A node restricts the messages that it handles in three cases:

* If the sender's ring epoch differs, the node handles only messages that do not depend on the ring
  (see `FENCED`).
* If the node's disk may be stale, it handles only messages that need no data (`WITHOUT_DATA`).
* If the node is not a member, or its force-removal has begun, it also handles only messages that
  need no data.

In the last two cases, data requests are rejected so that the sender can immediately try another
node. Backpressure under overload is applied separately, in `kvctl_node.coordinator.validation`.

A node whose clock is disputed (`kvctl_node.membership.cluster_clock`) rejects the data requests of
clients, but still serves its peers, because only coordinators decide what has expired.
"""

from collections.abc import Sequence
from typing import get_args

from kvctl_node.config.forced_removals import describe_block
from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientScan,
    Failed,
    FailureCause,
)
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.peer_messages import (
    Forward,
    ForwardReply,
    GossipDeltas,
    GossipDigest,
    GossipReply,
    PeerFrame,
    PeerMessage,
    PingAck,
    RelayedPut,
    ReplicaGet,
    ReplicaGetReply,
    ReplicaGets,
    ReplicaPut,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaPuts,
    ReplicaRefused,
    ReplicaSame,
    ReplicaScan,
)
from kvctl_node.protocol.register_messages import RegisterReply, RegisterRequest
from kvctl_node.protocol.repair_messages import CoOwnerMessage, WitnessQuery, WitnessReply
from kvctl_node.replication.replica.authority import Refusal
from kvctl_node.topology.active_ring import ActiveRing

PEER_REQUESTS = (
    ReplicaPut | ReplicaPuts | ReplicaGet | ReplicaGets | ReplicaScan | Forward | RegisterRequest
)
"""Messages whose sender waits for a response."""
FENCED = (
    ReplicaPut
    | ReplicaPuts
    | RelayedPut
    | ReplicaGet
    | ReplicaGets
    | ReplicaScan
    | RegisterRequest
    | CoOwnerMessage
)
"""Messages that are valid only between nodes on the same ring epoch."""
DATA_PATH_MESSAGES = frozenset(
    {ReplicaPut, ReplicaPuts, ReplicaPutAck, ReplicaPutReport}
    | {ReplicaGet, ReplicaGets, ReplicaGetReply, ReplicaSame}
    | {*get_args(RegisterRequest), *get_args(RegisterReply)}
)
"""Put and get messages, which create no follow-up work for the timers."""
WITHOUT_DATA = (
    PingAck
    | GossipDigest
    | GossipReply
    | GossipDeltas
    | WitnessQuery
    | WitnessReply
    | MapMessage
    | ForwardReply
    | ReplicaRefused
)
"""Messages that a node handles before it trusts its disk.

`Ping` is excluded so that the node appears to be down during the stale-disk check
(`kvctl_node.replication.bootstrap.stale_disk_check`). The replies are included so that a node that
has just been removed can relay the outcome of the requests that it forwarded.
"""
DEFERRED_FRAMES_MAX = 1024
"""Maximum number of frames buffered until this node catches up with the sender's topology."""
DATA_REQUESTS = ClientPut | ClientGet | ClientScan


class EpochFence:
    """A filter that holds back ring-dependent messages from peers on a different ring epoch."""

    def __init__(self, ring: ActiveRing, consensus: ConsensusCoordinator) -> None:
        self._ring = ring
        self._agreement = consensus
        self._deferred: list[PeerFrame] = []
        """Frames that require a newer ring than this node has."""

    def admit(self, frame: PeerFrame) -> Sequence[PeerMessage]:
        """Return the messages in `frame` that can be handled despite the epoch mismatch.

        If this node is behind, the other messages are deferred. If the sender is behind, they are
        dropped and the sender is sent the newer topology, after which it retries.
        """
        is_behind = frame.ring_epoch > self._ring.map.epoch
        allowed: list[PeerMessage] = []
        fenced: list[PeerMessage] = []
        for message in frame.messages:
            needs_ring = isinstance(message, FENCED) or (
                is_behind and self._is_premature_forward(message)
            )
            (fenced if needs_ring else allowed).append(message)
        if fenced and is_behind:
            self._agreement.on_link(frame.sender)
            if len(self._deferred) < DEFERRED_FRAMES_MAX:
                self._deferred.append(PeerFrame(frame.sender, frame.ring_epoch, fenced))
        elif fenced:
            self._agreement.push(frame.sender)
        return allowed

    def _is_premature_forward(self, message: PeerMessage) -> bool:
        """Return whether `message` was forwarded for a range that this node does not own yet."""
        if not isinstance(message, Forward):
            return False
        return not self._ring.owns(self._ring.map.partition_of(message.request.key))

    def take_deferred(self) -> list[PeerFrame]:
        """Remove and return the frames that were waiting for a ring change."""
        deferred, self._deferred = self._deferred, []
        return deferred


def admission_rejection(
    request: DATA_REQUESTS, name: str, refusal: Refusal, block_hint: str = ""
) -> Failed:
    """Return the definite failure for a data request that node `name` cannot serve."""
    cause = FailureCause.NOT_SERVING
    if refusal is Refusal.BLOCKED:
        message, hint = describe_block(name), block_hint
    elif refusal in (Refusal.REMOVED, Refusal.NOT_JOINED):
        standing = "was removed from" if refusal is Refusal.REMOVED else "has not joined"
        message = f"{name} {standing} the cluster"
        hint = "send the request to a current member of the cluster"
    elif refusal is Refusal.DISPUTED_CLOCK:
        cause = FailureCause.CLOCK_SKEW
        message = f"{name}'s clock differs from its peers', and no majority has agreed on the time"
        hint = "correct the clocks, or run `kvctl status` and start the nodes that are down"
    else:
        knows_ring = refusal is not Refusal.UNKNOWN_RING
        missing = "which keys were deleted" if knows_ring else "the current topology"
        message = f"{name} started from a stale disk and must first learn {missing} from its peers"
        needed = "another replica of each key" if knows_ring else "a majority of the nodes"
        hint = (
            "send the request through another node, or run `kvctl status` to check for down "
            f"nodes; {name} needs to reach {needed}"
        )
    return Failed(request.id, FailureKind.UNAVAILABLE, message, hint, cause=cause)
