"""What every coordinated request has in common.

A coordinator is created for one client request. It stays in the node's table of requests in flight,
under its `id`, until it is `done`. Meanwhile it is told about answers, lost links and its deadline.
After it has answered its client (`answered`), it may go on collecting, because repair and handoff
need the late answers.

All coordinators work with the same `CoordinatingNode`.
"""

from __future__ import annotations

from abc import ABC, abstractmethod

import msgspec

from kvctl_node.config import ClusterConfig
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.recent_operations import Subject
from kvctl_node.coordinator.tracer import Observer
from kvctl_node.errors import FailureKind, StoreError
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    ClientReply,
    ClientScan,
    Failed,
    GetDone,
    PutDone,
)
from kvctl_node.protocol.peer_messages import (
    ForwardReply,
    ReplicaGetReply,
    ReplicaPutAck,
    ReplicaPutReport,
    ReplicaRefused,
    ReplicaSame,
    ReplicaScanReply,
)
from kvctl_node.protocol.trace_messages import TRACED
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active import QuorumDefaults, RingInForce


class Origin(msgspec.Struct, frozen=True, gc=False):
    """Where an answer goes: to a client (by socket identity), or back to a forwarding node."""

    client: bytes
    request_id: int
    forwarded_by: str = ""
    forward_id: int = 0
    stored: bool = False
    """The request is a put that was stored before the ring changed under it, and is coordinated
    anew: whatever becomes of it now, it may be read later."""


Reply = (
    ReplicaPutAck
    | ReplicaPutReport
    | ReplicaSame
    | ReplicaGetReply
    | ReplicaScanReply
    | ReplicaRefused
    | ForwardReply
)
"""What other nodes say to a request. It carries the id under which they were asked."""

Unfinished = tuple[ClientPut | ClientGet | ClientScan, Origin]
"""A request that has no answer yet, and where that is to go."""


def _stored_before_the_change(failed: Failed) -> Failed:
    """The failure of a put that had been stored when other nodes became the owners of its key."""
    return Failed(
        failed.id,
        FailureKind.INDETERMINATE,
        "the key's replicas changed during the write; the write may still take effect",
    )


def send_answer(outbox: Outbox, origin: Origin, reply: ClientReply) -> None:
    """Answer the client, or the node that handed the request on."""
    if origin.stored and isinstance(reply, Failed):
        reply = _stored_before_the_change(reply)
    if origin.forwarded_by:
        assert isinstance(reply, PutDone | GetDone | Failed)
        outbox.send(origin.forwarded_by, ForwardReply(origin.forward_id, reply))
    else:
        outbox.reply(origin.client, reply)


class CoordinatingNode:
    """The node that coordinates a request, as the request sees it: its tools.

    These are the copies stored here, messages to the other replicas, hints for those that are away,
    and answers to clients. There is one for all requests; it lives as long as the process.
    """

    def __init__(
        self,
        config: ClusterConfig,
        ring: RingInForce,
        quorum: QuorumDefaults,
        liveness: PeerLiveness,
        replica: Replica,
        handoff: HintedHandoff,
        outbox: Outbox,
        observer: Observer,
    ) -> None:
        self.name = ring.name
        self.cluster_id = config.cluster_id
        self.limits, self.timing = config.limits, config.timing
        self.ring = ring
        self.quorum = quorum
        self.liveness = liveness
        self.replica, self.storage = replica, replica.storage
        self.handoff = handoff
        self.outbox = outbox
        self.observer = observer
        """Is told what is done, while somebody asks."""


class RequestCoordinator(ABC):
    """A client request, or several alike, in flight at the node that coordinates it."""

    size = 1
    """How many client requests this stands for."""
    is_elsewhere = False
    """Whether another node coordinates it: then it goes on when the ring changes."""

    def __init__(
        self, here: CoordinatingNode, origin: Origin, deadline_ms: int, now: Instant
    ) -> None:
        self.here = here
        self.origin = origin
        self.id = here.outbox.next_id()
        if origin.request_id >= TRACED and here.observer.watched:
            self.id += TRACED
            here.observer.on_begin(self)
        latest_ms = now.wall_ms + here.timing.replica_timeout_ms
        self.deadline_ms = deadline_ms if deadline_ms < latest_ms else latest_ms
        """On the wall clock, as the other nodes are told."""
        self.began = now
        self.answered = False
        self.done = False

    @property
    def due_ms(self) -> int:
        """The deadline on the monotonic clock, which no step of the wall clock moves."""
        return int(self.began.monotonic_s * 1000) + self.deadline_ms - self.began.wall_ms

    def is_over(self, now: Instant) -> bool:
        """Whether the deadline has passed."""
        return now.monotonic_s * 1000 > self.due_ms

    @abstractmethod
    def start(self, now: Instant) -> None:
        """Check, then store and send what the first step needs."""

    @abstractmethod
    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        """A node answers what this request asked of it. Anything else is ignored."""

    @abstractmethod
    def on_link_lost(self, peer: str, now: Instant) -> None:
        """The peer's answer, if outstanding, cannot be counted on any more."""

    @abstractmethod
    def on_deadline(self, now: Instant) -> None:
        """The deadline has passed: answer with what is known. Then be done, or set a later
        deadline."""

    @abstractmethod
    def unfinished(self) -> list[Unfinished]:
        """What is to be taken up again when the ring has changed under it."""

    def subject(self) -> Subject | None:
        """What this is about, and who was asked; None for a range of keys."""
        return None

    @property
    def counted(self) -> Quorum | None:
        """Whose answers count at the moment; None if that is not told."""
        return None

    @property
    def asker(self) -> tuple[str, int]:
        """Who asked this node for it, and by which id; "" is the client."""
        origin = self.origin
        return origin.forwarded_by, origin.forward_id or origin.request_id

    @property
    def is_operation(self) -> bool:
        """Whether a client asked for this by itself, and not for a list of keys."""
        return True

    def answer(self, reply: ClientReply) -> None:
        """Answer the client, once."""
        assert not self.answered, "a request must be answered only once"
        self.answered = True
        here = self.here
        send_answer(here.outbox, self.origin, reply)
        if here.observer.active:
            here.observer.on_answer(self, reply)

    def fail(self, kind: FailureKind, message: str, hint: str = "") -> None:
        """Answer with a failure and be done."""
        self.refuse(Failed(self.origin.request_id, kind, message, hint))

    def refuse(self, failed: Failed) -> None:
        """Answer with this failure and be done."""
        self.done = True
        self.answer(failed)

    def fail_with(self, error: StoreError, kind: FailureKind) -> None:
        """Answer with the failure that an error describes."""
        self.fail(kind, error.message, error.hint)
