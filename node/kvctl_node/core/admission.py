"""What a node handles while it is not yet, or no longer, like the others.

    the sender acts by another ring     nothing that needs the same owners on both sides (`FENCED`)
    this node's disk may be an old one  only what needs no data (`WITHOUT_DATA`)
    this node is no member              the same

A request for data is refused meanwhile, so that its sender can ask another node at once.
"""

from __future__ import annotations

from collections.abc import Sequence

from kvctl_node.consensus.coordinator import Agreement
from kvctl_node.errors import FailureKind
from kvctl_node.protocol.client_messages import ClientGet, ClientPut, ClientScan, Failed
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.peer_messages import (
    Forward,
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
    ReplicaSame,
    ReplicaScan,
)
from kvctl_node.protocol.repair_messages import CoOwnerMessage, ScreenAnswer, ScreenQuestion
from kvctl_node.topology.active import RingInForce

ASKING = ReplicaPut | ReplicaPuts | ReplicaGet | ReplicaGets | ReplicaScan | Forward
"""Messages whose sender waits for an answer."""
FENCED = (
    ReplicaPut | ReplicaPuts | RelayedPut | ReplicaGet | ReplicaGets | ReplicaScan | CoOwnerMessage
)
"""Messages that mean something only between nodes that act by the same ring."""
OF_PUTS_AND_GETS = frozenset(
    {ReplicaPut, ReplicaPuts, ReplicaPutAck, ReplicaPutReport}
    | {ReplicaGet, ReplicaGets, ReplicaGetReply, ReplicaSame}
)
"""Messages that leave nothing to do but what they say."""
WITHOUT_DATA = (
    PingAck | GossipDigest | GossipReply | GossipDeltas | ScreenQuestion | ScreenAnswer | MapMessage
)
"""Messages that a node handles before it trusts its disk
(`kvctl_node.replication.bootstrap.stale_disk_scrub`). `Ping` is none of them: the node is to seem
down."""
EARLY_FRAMES_MAX = 1024
"""Frames that wait for a map which their senders have already."""
DATA_REQUESTS = ClientPut | ClientGet | ClientScan


class Fence:
    """Keeps back what needs the same ring on both sides, when the sender acts by another."""

    def __init__(self, ring: RingInForce, agreement: Agreement) -> None:
        self._ring = ring
        self._agreement = agreement
        self._early: list[PeerFrame] = []
        """Frames that need a newer ring than this node's."""

    def let_through(self, frame: PeerFrame) -> Sequence[PeerMessage]:
        """What may be handled all the same.

        The rest waits, if this node is behind; if the sender is, it is dropped: the sender asks
        again as soon as it has the new map, which it is sent.
        """
        is_behind = frame.ring_epoch > self._ring.map.epoch
        allowed: list[PeerMessage] = []
        fenced: list[PeerMessage] = []
        for message in frame.messages:
            needs_ring = isinstance(message, FENCED) or (is_behind and self._is_early(message))
            (fenced if needs_ring else allowed).append(message)
        if fenced and is_behind:
            self._agreement.on_link(frame.sender)
            if len(self._early) < EARLY_FRAMES_MAX:
                self._early.append(PeerFrame(frame.sender, frame.ring_epoch, fenced))
        elif fenced:
            self._agreement.push(frame.sender)
        return allowed

    def _is_early(self, message: PeerMessage) -> bool:
        """Whether a request was handed to a new owner, who does not know yet that it is one."""
        if not isinstance(message, Forward):
            return False
        return not self._ring.owns(self._ring.map.partition_of(message.request.key))

    def take_early(self) -> list[PeerFrame]:
        """The ring has changed: what waited for that."""
        early, self._early = self._early, []
        return early


def refusal(request: DATA_REQUESTS, name: str, *, knows_ring: bool, outside: str) -> Failed:
    """The answer to a client whose request needs the disk: definitely not applied.

    `outside`: why the node `name` is no member, "" if it is.
    """
    if outside:
        why, hint = f"{name} {outside}", "send the request to a current member of the cluster"
    else:
        first = "which keys were deleted" if knows_ring else "the current topology"
        why = f"{name} started from a stale disk and must first learn {first} from its peers"
        needed = "another replica of each key" if knows_ring else "a majority of the nodes"
        hint = f"run `kvctl status` to check for down nodes; {name} needs to reach {needed}"
    return Failed(request.id, FailureKind.UNAVAILABLE, why, hint)
