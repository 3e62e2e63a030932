"""The node state machine, which dispatches messages and timer ticks to its components.

`Node` performs no I/O. Once per turn, the process or simulation that drives it must:

1. Pass the input to `turn`.
2. Commit the storage, through `tracer.commit` while tracing is active. If the commit fails, discard
   the outbox and stop permanently.
3. Send the contents of `outbox`, and clear it.

The node's only sources of time and randomness are the `Instant` passed to each call and a single
`random.Random`.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from typing import Any

from kvctl_node.config import ClusterConfig
from kvctl_node.core.admin.handlers import OperatorRequests
from kvctl_node.core.admin.status import belief_row, snapshot_of
from kvctl_node.core.admission import (
    ASKING,
    DATA_REQUESTS,
    OF_PUTS_AND_GETS,
    WITHOUT_DATA,
    Fence,
    refusal,
)
from kvctl_node.core.timers import Timers
from kvctl_node.core.wiring import NodeParts, offer_commands
from kvctl_node.errors import FailureKind, ProtocolError
from kvctl_node.membership.identity import EPOCHS_UNSEEN, NodeIdentity
from kvctl_node.ports import Arrivals, Instant, StorageEngine
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    ClientAdmin,
    ClientDescribe,
    ClientGet,
    ClientPut,
    ClientRequest,
    ClientScan,
    ClientSetQuorum,
    ClientStatus,
)
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.peer_messages import (
    GossipDeltas,
    GossipDigest,
    GossipReply,
    PeerFrame,
    PeerMessage,
    Ping,
    PingAck,
    ReplicaPuts,
)
from kvctl_node.protocol.repair_messages import RepairQuestion
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot


class Node:
    """A cluster node, implemented as a state machine without I/O."""

    def __init__(
        self,
        config: ClusterConfig,
        identity: NodeIdentity,
        storage: StorageEngine,
        rng: random.Random,
    ) -> None:
        self.parts = parts = NodeParts(config, identity, storage, rng)
        self.identity = identity
        self.outbox: Outbox = parts.outbox
        self.admin = AdminCommands()
        """The registry of admin commands, to which the runtime adds its own."""
        self.fill_in_runtime: Callable[[NodeSnapshot], None] = lambda _: None
        """Callback that fills in the snapshot fields that only the runtime knows."""
        self.refused_messages = 0
        """Number of peer messages dropped as malformed, stale or sent by an unknown member."""
        self._config = config
        self._ring, self._agreement = parts.ring, parts.agreement
        self._handoff, self._screening = parts.handoff, parts.screening
        self._membership, self._liveness = parts.membership, parts.membership.liveness
        self._clock = parts.membership.clock
        self._routing, self._in_flight = parts.requests.routing, parts.requests.in_flight
        self.observer = parts.requests.observer
        """The request tracer, which records spans while it is `active`."""
        self._fence = Fence(parts.ring, parts.agreement)
        self.timers = Timers(parts, self._lose)
        # After any membership change, a node with a new or restored disk must fetch the topology
        # from its peers.
        self.timers.knows_ring = (
            parts.agreement.chain.in_force is not None or not config.members_changed
        )
        self._outside = ""
        """The reason why this node is not a member, or "" if it is one."""
        self._serves_data = True
        """Whether the node handles data requests and responds to probes in this turn."""
        self._on_peer = self._peer_handlers()
        self._on_client = self._client_handlers()
        offer_commands(parts, self.admin)

    def _peer_handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        parts, membership = self.parts, self._membership
        handlers: dict[type, Callable[[str, Any, Instant], None]] = {
            Ping: membership.on_ping,
            PingAck: self.on_ping_ack,
            GossipDigest: self.on_gossip_digest,
            GossipReply: membership.on_gossip_reply,
            GossipDeltas: membership.on_gossip_deltas,
            **parts.requests.routing.handlers(),
            **parts.requests.in_flight.handlers(),
            **parts.replica_service.handlers(),
            **parts.anti_entropy.handlers(),
            **parts.reaping.handlers(),
            **parts.strays.handlers(),
            **parts.screening.handlers(),
            **parts.agreement.handlers(),
        }
        return {
            kind: handler if kind in OF_PUTS_AND_GETS else self._with_timers(handler)
            for kind, handler in handlers.items()
        }

    def _with_timers(
        self, handler: Callable[[str, Any, Instant], None]
    ) -> Callable[[str, Any, Instant], None]:
        """Wrap `handler` to run the timers in the same turn and to drop expired repair requests.

        The component that handles the message may have follow-up work that is due immediately.
        """
        is_expired, service = self._config.timing.is_over, self.parts.replica_service

        def handle(sender: str, message: Any, now: Instant) -> None:
            self.timers.wanted = True
            if isinstance(message, RepairQuestion) and is_expired(message.deadline_ms, now.wall_ms):
                service.stale_requests += 1
            else:
                handler(sender, message, now)

        return handle

    def _client_handlers(self) -> dict[type, Callable[[bytes, Any, Instant], None]]:
        parts = self.parts
        handlers = OperatorRequests(
            self._config,
            parts.ring,
            parts.addresses,
            parts.quorum,
            parts.handoff,
            self.outbox,
            self.admin,
            self.snapshot,
        )
        handlers.register()
        return {
            ClientScan: self._routing.on_client_scan,
            ClientDescribe: handlers.on_client_describe,
            ClientStatus: handlers.on_client_status,
            ClientSetQuorum: handlers.on_client_set_quorum,
            ClientAdmin: handlers.on_client_admin,
        }

    @property
    def ring_epoch(self) -> int:
        """The epoch of the active ring."""
        return self._ring.map.epoch

    @property
    def knows_ring(self) -> bool:
        """Whether this node knows the cluster's current ring."""
        return self.timers.knows_ring

    def beliefs(self, now: Instant) -> dict[str, MemberBelief]:
        """Return this node's view of each member's liveness."""
        return belief_row(self._membership, now)

    # ------------------------------------------------------------ turns

    def start(self, now: Instant) -> None:
        """Start the node. Call this method once, before the first turn."""
        now = self._clock.read(now)
        identity = self.identity
        self.outbox.record(
            "node_started",
            generation=identity.generation,
            actor_epoch=identity.actor_epoch,
            storage_uuid=identity.storage_uuid,
        )
        self._membership.start(now)
        if self._screening.active:
            self._screening.begin()
        self.parts.anti_entropy.start(now)
        self.timers.on_tick(now)

    def turn(self, arrivals: Arrivals, now: Instant) -> Instant:
        """Handle the input, run any due timers, and return the turn's time on the cluster clock.

        A topology committed in the previous turn is activated first. Link changes come next,
        because they determine which peers are reachable, then peer frames, which complete older
        requests, and finally new client requests. All handlers see the same time.
        """
        now = self._clock.read(now)
        chain = self._agreement.chain
        if chain.newest is not chain.in_force:
            self._take_force(now)
        was_serving = self._serves_data
        self._serves_data = (
            self.timers.knows_ring and not self._outside and not self._screening.active
        )
        if self._serves_data and not was_serving:
            self._membership.ask_all(now)
        for peer, connected in arrivals.links:
            self.on_link(peer, connected, now)
        for frame in arrivals.frames:
            self.on_peer_frame(frame, now)
        for client, requests in arrivals.requests:
            self.on_client_requests(client, requests, now)
        self.timers.on_tick(now, woken=not any(arrivals))
        return now

    def _take_force(self, now: Instant) -> None:
        """Activate the newest topology, if it is safe to use."""
        chain, before = self._agreement.chain, self._ring.map
        is_first = chain.in_force is None
        if chain.take_force():
            self.timers.knows_ring = True
            self._ring.follow(chain.newest)
            self.parts.quorum.follow(chain.newest.read)
            self.parts.addresses.follow(chain.newest)
            self._membership.refuse(self._ring.removed)
            self._find_own_place()
            # Replacing a member's disk changes the topology but not the ring.
            if self._ring.map.hash != before.hash or (is_first and self._ring.moving):
                self._follow_ring(now)
            if is_first:
                self.parts.filling.on_first_map()

    def _find_own_place(self) -> None:
        """Check whether the active topology lists this node as a member.

        A node that joined after the cluster was created starts with fresh actors, because an
        earlier member may have used the same name.
        """
        identity, consensus = self.identity, self._agreement
        own = consensus.chain.newest.by_name.get(self._ring.name)
        if consensus.is_removed:
            self._outside = "was removed from the cluster"
        elif own is None:
            self._outside = "has not joined the cluster"
        else:
            self._outside = ""
            min_epoch = own.joined_epoch * EPOCHS_UNSEEN
            joined_later = own.uuid == identity.storage_uuid and own.joined_epoch > 1
            if joined_later and identity.actor_epoch < min_epoch:
                identity.raise_actor_epoch(self.parts.replica.storage, above=min_epoch - 1)

    def _follow_ring(self, now: Instant) -> None:
        """Restart all work that depended on the previous replica placement."""
        self.timers.wanted = True
        parts = self.parts
        self._membership.follow_ring(now)
        self.outbox.ring_epoch = self._ring.map.epoch
        self.outbox.share_telling(len(self._ring.map.members))
        parts.filling.on_new_ring()
        parts.strays.on_new_ring()
        parts.handoff.on_new_ring()
        parts.reaping.on_new_ring()
        parts.replica.shared.forget_all()
        parts.anti_entropy.on_new_ring(now)
        for request, origin in self._in_flight.take_back(now):
            self._routing.take_up(request, origin, now)
        for frame in self._fence.take_early():
            self.on_peer_frame(frame, now)

    # ------------------------------------------------------------ peers

    def on_link(self, peer: str, connected: bool, now: Instant) -> None:
        """Handle the opening or loss of the connection to a peer."""
        self.timers.wanted = True
        if self._liveness.on_link(peer, connected, now):
            self._lose(peer, "connection closed", now)
        if connected:
            self._membership.on_link(peer, now)
            self._agreement.on_link(peer)

    def on_peer_frame(self, frame: PeerFrame, now: Instant) -> None:
        """Handle the messages in a peer's frame, fencing them if the ring epochs differ."""
        sender = frame.sender
        messages: Sequence[PeerMessage] = frame.messages
        if sender == self._ring.name:
            self.refused_messages += len(messages)
            return
        try:
            self.outbox.trace.merge(sender, frame.clock)
        except ProtocolError as error:
            self._refuse_message(sender, error)
        ring, liveness = self._ring.map, self._liveness
        if sender not in ring.members:
            self._hear_stranger(sender, messages, now)
            return
        liveness.heard_s[sender] = now.monotonic_s
        if sender not in liveness.reachable:
            self._membership.on_unproven(sender, now)
        if not self._serves_data:
            self._serve_no_data(sender, messages, now)
            return
        if frame.ring_epoch != ring.epoch:
            messages = self._fence.let_through(frame)
        if self.observer.active:
            self.observer.on_messages(sender, messages, now)
        if len(messages) > 1:  # Messages in a frame may be handled in any order.
            puts = [message for message in messages if type(message) is ReplicaPuts]
            if len(puts) > 1:
                messages = [message for message in messages if type(message) is not ReplicaPuts]
                self._handle_puts(sender, puts, now)
        self._handle(sender, messages, now)

    def _handle(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Dispatch each message to its handler. A malformed message does not affect the rest."""
        handlers = self._on_peer
        for message in messages:
            try:
                handlers[type(message)](sender, message, now)
            except ProtocolError as error:
                self._refuse_message(sender, error)

    def _handle_puts(self, sender: str, messages: Sequence[ReplicaPuts], now: Instant) -> None:
        """Apply all batched puts from one frame together."""
        try:
            self.parts.replica_service.on_many_puts(sender, messages, now)
        except ProtocolError as error:
            self._refuse_message(sender, error)

    def _hear_stranger(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Accept only topology messages from a node that is joining, removed or far behind."""
        topology_messages = [message for message in messages if isinstance(message, MapMessage)]
        self.refused_messages += len(messages) - len(topology_messages)
        self._handle(sender, topology_messages, now)

    def _refuse_message(self, sender: str, error: ProtocolError) -> None:
        self.refused_messages += 1
        self.outbox.record("message_refused", peer=sender, reason=error.message)

    def on_gossip_digest(self, sender: str, message: GossipDigest, now: Instant) -> None:
        """Handle a gossip digest, and start a rebuild if it shows that this disk is outdated."""
        if self._membership.on_gossip_digest(sender, message, now):
            self.parts.filling.rebuild("its peers remember a later disk")
            self._agreement.read_again()
            self._screening.begin()

    def on_ping_ack(self, sender: str, message: PingAck, now: Instant) -> None:
        """Handle a probe response, and resume waiting work if the peer has become reachable."""
        if self._membership.on_ping_ack(sender, message, now):
            self.outbox.record("peer_reachable", peer=sender)
            self._routing.on_peer_reachable(now)
            self._handoff.wake()
            self._screening.wake()

    def _lose(self, peer: str, reason: str, now: Instant) -> None:
        """Notify the components that `peer` is unreachable, so that they stop waiting for it."""
        self.outbox.record("peer_unreachable", peer=peer, reason=reason)
        self._in_flight.on_link_lost(peer, now)
        self._handoff.on_link_lost(peer)
        self._membership.on_lost(peer, now)

    def _serve_no_data(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Reject a peer's data requests and ignore its probes, so that the node appears down."""
        self.timers.wanted = True
        for message in messages:
            if isinstance(message, ASKING):
                self.parts.replica_service.refuse(
                    sender, message.id, FailureKind.UNAVAILABLE, "stale-disk check in progress"
                )
        self._handle(
            sender, [message for message in messages if isinstance(message, WITHOUT_DATA)], now
        )

    # ------------------------------------------------------------ clients

    def on_client_requests(
        self, client: bytes, requests: list[ClientRequest], now: Instant
    ) -> None:
        """Handle the requests in a client's frame, with puts and then gets processed as groups."""
        if not self._serves_data:
            requests = self._refuse_data(client, requests)
        puts: list[ClientPut] = []
        gets: list[ClientGet] = []
        for request in requests:
            if type(request) is ClientPut:
                puts.append(request)
            elif type(request) is ClientGet:
                gets.append(request)
            else:
                self.timers.wanted = True
                self._on_client[type(request)](client, request, now)
        if puts:
            self._routing.on_client_requests(client, puts, now)
        if gets:
            self._routing.on_client_requests(client, gets, now)

    def _refuse_data(self, client: bytes, requests: list[ClientRequest]) -> list[ClientRequest]:
        """Reject the requests that need the node's data, and return the remaining requests."""
        others: list[ClientRequest] = []
        for request in requests:
            if isinstance(request, DATA_REQUESTS):
                rejection = refusal(
                    request, self._ring.name, knows_ring=self.knows_ring, outside=self._outside
                )
                self.outbox.reply(client, rejection)
            else:
                others.append(request)
        return others

    def snapshot(self, now: Instant) -> NodeSnapshot:
        """Return a snapshot of this node's status."""
        parts = self.parts
        snapshot = snapshot_of(
            parts.ring,
            parts.quorum,
            parts.membership,
            parts.replica,
            parts.handoff,
            now,
            in_flight=self._in_flight.unanswered,
            stale_requests=parts.replica_service.stale_requests,
        )
        snapshot.refused_messages = self.refused_messages
        snapshot.members = self.beliefs(now)
        parts.anti_entropy.fill_in(snapshot)
        self._screening.fill_in(snapshot)
        if snapshot.state == "ok":
            snapshot.state = self._agreement.coming_or_going or snapshot.state
        self.fill_in_runtime(snapshot)
        return snapshot

    def check_invariants(self) -> None:
        """Assert the invariants that hold between turns. Used by tests and the simulation."""
        self.outbox.trace.check_invariants()
        self._membership.check_invariants()
        self._in_flight.check_invariants()
        self._handoff.check_invariants()
        self.parts.anti_entropy.check_invariants()
        self.parts.reaping.check_invariants()
        self._screening.check_invariants()
        self._agreement.check_invariants()
