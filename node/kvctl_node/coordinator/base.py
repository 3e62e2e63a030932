"""The base class and shared dependencies of all request coordinators.

A coordinator is created for each client request, and stays in the node's in-flight table under its
`id` until it is `done`. The table notifies it of replies, lost links and its deadline. A
coordinator may keep collecting replies after it has `answered` the client, because read repair and
hinted handoff need the late ones.

All coordinators share one `CoordinatingNode`, which the code calls `here`.
"""

from abc import ABC, abstractmethod

import msgspec

from kvctl_node.config import ClusterConfig
from kvctl_node.coordinator.quorum import Quorum
from kvctl_node.coordinator.recent_operations import RequestSubject
from kvctl_node.coordinator.request_meter import RequestMeter, counted_operation
from kvctl_node.coordinator.scan_digests import DigestBackoff
from kvctl_node.coordinator.tracer import RequestTracer
from kvctl_node.errors import FailureKind, StoreError
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    TRACED,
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
from kvctl_node.protocol.register_messages import RegisterReply
from kvctl_node.protocol.request_facts import RequestFacts
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import MintedVersion, Replica
from kvctl_node.topology.active_ring import ActiveRing, QuorumDefaults


class Origin(msgspec.Struct, frozen=True, gc=False):
    """The destination of a response: a client's socket identity, or a forwarding node."""

    client: bytes
    request_id: int
    operation: str = ""
    """The operation that the response counts as, or "" if this node does not count it."""
    received_s: float = 0.0
    """Monotonic time at which the client's request arrived, which a restart does not reset."""
    forwarded_by: str = ""
    forward_id: int = 0
    stored: bool = False
    """Whether the request is a put that was stored and then restarted by a ring change.

    Such a put may become visible regardless of how the new attempt ends.
    """
    applied: tuple[MintedVersion, int] | None = None
    """If that put is an update, the version and the result that it produced."""


def client_origin(
    client: bytes, request: ClientPut | ClientGet | ClientScan, received: Instant
) -> Origin:
    """Return the origin of a request that came directly from a client. HOT PATH."""
    return Origin(client, request.id, counted_operation(request), received.monotonic_s)


Reply = (
    ReplicaPutAck
    | ReplicaPutReport
    | ReplicaSame
    | ReplicaGetReply
    | ReplicaScanReply
    | ReplicaRefused
    | ForwardReply
    | RegisterReply
)
"""A peer's reply to a coordinator. It carries the ID of the message that it responds to."""

UnfinishedRequest = tuple[ClientPut | ClientGet | ClientScan, Origin]
"""An unanswered request and the destination of its response."""


def _as_indeterminate(failed: Failed) -> Failed:
    """Convert a failure to `indeterminate`, because the put was stored before a ring change."""
    return Failed(
        failed.id,
        FailureKind.INDETERMINATE,
        "the key's replicas changed during the write; the write may still take effect",
        coordinator=failed.coordinator,
        silent=failed.silent,
        primary_quorums=failed.primary_quorums,
    )


def _name_slow_coordinator(here: CoordinatingNode, failed: Failed) -> Failed:
    """Say so if this node caused a timeout, for which its replicas would otherwise be blamed."""
    liveness = here.liveness
    late_peers = liveness.late & liveness.reachable
    if here.name in liveness.late:
        evidence = f"its commits take {min(here.storage.commit_durations_s):.1f}s"
    elif len(late_peers) > liveness.prompt_peers and liveness.has_better_connected(late_peers):
        shortest_ms = min(liveness.health[peer].round_trip_ms or 0 for peer in late_peers)
        evidence = f"its round trips take {shortest_ms / 1000:.1f}s"
    else:
        return failed
    message = f"coordinator {here.name} is slow ({evidence}): {failed.message}"
    return msgspec.structs.replace(failed, message=message)


def send_response(here: CoordinatingNode, origin: Origin, reply: ClientReply) -> None:
    """Send a response to the client and count it, or send it to the forwarding node."""
    if origin.stored and isinstance(reply, Failed):
        reply = _as_indeterminate(reply)
    if origin.forwarded_by:
        assert isinstance(reply, PutDone | GetDone | Failed)
        here.outbox.send(origin.forwarded_by, ForwardReply(origin.forward_id, reply))
        return
    here.outbox.reply(origin.client, reply)
    if not origin.operation:
        return
    if type(reply) is Failed:
        here.meter.on_failed(origin.operation, origin.received_s, reply)
    else:
        here.meter.on_served(origin.operation, origin.received_s)


class CoordinatingNode:
    """The local node's state and services that coordinators depend on.

    These include the local replica, the outbox and hinted handoff. A single instance is shared by
    all requests for the lifetime of the process.
    """

    def __init__(
        self,
        config: ClusterConfig,
        ring: ActiveRing,
        quorum: QuorumDefaults,
        liveness: PeerLiveness,
        replica: Replica,
        handoff: HintedHandoff,
        outbox: Outbox,
        tracer: RequestTracer,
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
        self.tracer = tracer
        """The request tracer. Coordinators notify it only while it is active."""
        self.meter = RequestMeter(outbox)
        self.digest_backoff = DigestBackoff()


class RequestCoordinator(ABC):
    """Base class for the state machine that coordinates a client request or a batch."""

    size = 1
    """The number of client requests that this coordinator represents."""
    timed_out = False
    """Whether the coordinator has stopped waiting for replies because its deadline passed."""
    reserve_ms = 0
    """The time before the deadline at which fallback nodes start to count in place of silent
    primaries (see `primary_preference`), or 0 if they already do or the plan has none."""

    def __init__(
        self, here: CoordinatingNode, origin: Origin, deadline_ms: int, now: Instant
    ) -> None:
        self.here = here
        self.origin = origin
        self.id = here.outbox.next_id()
        if origin.request_id >= TRACED and here.tracer.is_watched:
            self.id += TRACED
            here.tracer.on_begin(self)
        latest_ms = now.wall_ms + here.timing.replica_timeout_ms
        self.deadline_ms = deadline_ms if deadline_ms < latest_ms else latest_ms
        """The wall-clock deadline, as sent to other nodes."""
        self.began = now
        self.answered = False
        self.done = False

    @property
    def due_ms(self) -> int:
        """The deadline on the monotonic clock, which is immune to wall-clock jumps."""
        return int(self.began.monotonic_s * 1000) + self.deadline_ms - self.began.wall_ms

    def awaits_primary(self, quorum: Quorum) -> bool:
        """Return whether to keep waiting for a primary, although `quorum` is reached."""
        return bool(self.reserve_ms) and quorum.awaits_primary

    def on_timer(self, now: Instant) -> None:
        """Handle the start of the reserve, or else the deadline."""
        if not self.reserve_ms:
            self.on_deadline(now)
            return
        self.reserve_ms = 0
        if not self.answered:
            self.on_primaries_overdue(now)

    def on_primaries_overdue(self, now: Instant) -> None:  # noqa: B027 - only some have a reserve
        """Take any step that was waiting only for a primary."""

    def is_expired(self, now: Instant) -> bool:
        """Return whether the deadline has passed."""
        return now.monotonic_s * 1000 > self.due_ms

    @abstractmethod
    def start(self, now: Instant) -> None:
        """Check the request's preconditions, then perform its first writes and sends."""

    @abstractmethod
    def on_reply(self, sender: str, message: Reply, now: Instant) -> None:
        """Handle a peer's reply to this request, ignoring unexpected messages."""

    @abstractmethod
    def on_link_lost(self, peer: str, now: Instant) -> None:
        """Stop waiting for any outstanding reply from `peer`."""

    @abstractmethod
    def on_deadline(self, now: Instant) -> None:
        """Respond with what is known so far, then either finish or set a later deadline."""

    @abstractmethod
    def unfinished_requests(self) -> list[UnfinishedRequest] | None:
        """Return the requests to restart after a ring change, or None to stay in flight."""

    def subject(self) -> RequestSubject | None:
        """Return the request's operation, key and replica plan, or None if it has no such plan."""
        return None

    def facts(self) -> RequestFacts | None:
        """Return what `--explain` reports about the request, or None if it has no replica plan.

        The tracer calls this method when a traced request is answered. Subclasses add their
        quorums and their own read, and the `FactRecorder` adds the other exchanges.
        """
        if (subject := self.subject()) is None:
            return None
        here, plan = self.here, subject.plan
        preference = here.ring.map.preference_list(subject.partition)
        unreachable = [node for node in preference.fallbacks if not here.liveness.can_reach(node)]
        return RequestFacts(
            coordinator=here.name,
            forwarder=self.origin.forwarded_by,
            began_s=self.began.monotonic_s,
            wall_ms=self.began.wall_ms,
            partition=subject.partition,
            primaries=list(preference.primaries),
            others=list(preference.fallbacks),
            planned=list(plan.by_node),
            stand_ins=dict(plan.fallbacks),
            unreachable=sorted({*plan.unreachable, *unreachable} - {*plan.by_node}),
            timed_out=self.timed_out,
            transitional=sorted(here.ring.transitional),
            old_and_new=here.ring.old_and_new(subject.partition),
        )

    @property
    def client_request_id(self) -> int:
        """The ID that the client gave the request, which all its attempts share."""
        return self.origin.request_id

    @property
    def current_quorum(self) -> Quorum | None:
        """The quorum that is currently collecting replies, or None if it is not exposed."""
        return None

    @property
    def requester(self) -> tuple[str, int]:
        """The (sender, ID) pair under which this node received the request.

        The sender is "" if the request came from a client.
        """
        origin = self.origin
        return origin.forwarded_by, origin.forward_id or origin.request_id

    @property
    def is_operation(self) -> bool:
        """Whether this is a standalone client operation, as opposed to part of a key listing."""
        return True

    def respond(self, reply: ClientReply) -> None:
        """Send the response. This method must be called at most once."""
        assert not self.answered, "a request must be answered only once"
        self.answered = True
        here = self.here
        if self.timed_out and type(reply) is Failed:
            reply = _name_slow_coordinator(here, reply)
        send_response(here, self.origin, reply)
        if here.tracer.active:
            here.tracer.on_response(self, reply)

    def fail(self, kind: FailureKind, message: str, hint: str = "", *, cause: int = 0) -> None:
        """Finish the request with a failure of the given kind and `FailureCause`."""
        self.reject(Failed(self.origin.request_id, kind, message, hint, cause=cause))

    def reject(self, failed: Failed) -> None:
        """Finish the request with `failed` as its response."""
        self.done = True
        self.respond(failed)

    def fail_with(self, error: StoreError, kind: FailureKind) -> None:
        """Finish the request with a failure that carries the message, hint and cause of `error`."""
        self.fail(kind, error.message, error.hint, cause=error.cause)
