"""The node: routes messages and deadlines to the parts that understand them.

`Node` is a pure state machine. The process or simulation that runs it has these duties, in this
order, once per turn:

1. hand it what came in (`turn`);
2. commit the storage, through `observer.commit` while somebody asks what is done; if that fails,
   forget the outbox and stop for good;
3. only then send what is in the `outbox`, and clear it.

Its only sources of time and randomness are the `Instant` of each call and one `random.Random`.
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
    """One node of the cluster, without any I/O."""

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
        """Operators' commands; the runtime adds its own."""
        self.fill_in_runtime: Callable[[NodeSnapshot], None] = lambda _: None
        """Adds what only the runtime can see to a snapshot of this node."""
        self.refused_messages = 0
        """Messages from peers that were dropped: malformed inside, stale, or of unknown members."""
        self._config = config
        self._ring, self._agreement = parts.ring, parts.agreement
        self._handoff, self._screening = parts.handoff, parts.screening
        self._membership, self._liveness = parts.membership, parts.membership.liveness
        self._clock = parts.membership.clock
        self._routing, self._in_flight = parts.requests.routing, parts.requests.in_flight
        self.observer = parts.requests.observer
        """Notes what is done for requests, while it is `active`."""
        self._fence = Fence(parts.ring, parts.agreement)
        self.timers = Timers(parts, self._lose)
        # Once members have changed, a node with a new or restored disk has to ask who owns what.
        self.timers.knows_ring = (
            parts.agreement.chain.in_force is not None or not config.members_changed
        )
        self._outside = ""
        """Why this node is no member, "" if it is."""
        self._serves_data = True
        """Whether requests for data are handled in this turn, and probes answered."""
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
        """The part that got such a message may have a next step to take in this turn. What comes
        too late does not get to it."""
        is_over, service = self._config.timing.is_over, self.parts.replica_service

        def handle(sender: str, message: Any, now: Instant) -> None:
            self.timers.wanted = True
            if isinstance(message, RepairQuestion) and is_over(message.deadline_ms, now.wall_ms):
                service.stale_requests += 1
            else:
                handler(sender, message, now)

        return handle

    def _client_handlers(self) -> dict[type, Callable[[bytes, Any, Instant], None]]:
        parts = self.parts
        operators = OperatorRequests(
            self._config,
            parts.ring,
            parts.addresses,
            parts.quorum,
            parts.handoff,
            self.outbox,
            self.admin,
            self.snapshot,
        )
        operators.register()
        return {
            ClientScan: self._routing.on_client_scan,
            ClientDescribe: operators.on_client_describe,
            ClientStatus: operators.on_client_status,
            ClientSetQuorum: operators.on_client_set_quorum,
            ClientAdmin: operators.on_client_admin,
        }

    @property
    def ring_epoch(self) -> int:
        """The epoch of the ring in force."""
        return self._ring.map.epoch

    @property
    def knows_ring(self) -> bool:
        """Whether this node knows who owns what."""
        return self.timers.knows_ring

    def beliefs(self, now: Instant) -> dict[str, MemberBelief]:
        """What this node thinks of each member: one row of the belief matrix."""
        return belief_row(self._membership, now)

    # ------------------------------------------------------------ turns

    def start(self, now: Instant) -> None:
        """Begin to live: once, before anything else."""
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
        """Handle what came in, then what has fallen due. Returns the turn's time, by the clock of
        the cluster: all that is handled has it.

        What the turn before has committed takes force first. Links come next, since they tell whom
        to trust; then the frames of peers, which answer older requests; then new requests.
        """
        now = self._clock.read(now)
        chain = self._agreement.chain
        if chain.newest is not chain.in_force:
            self._take_force(now)
        served = self._serves_data
        self._serves_data = (
            self.timers.knows_ring and not self._outside and not self._screening.active
        )
        if self._serves_data and not served:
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
        """Act by the newest map from now on, if it is one to act by."""
        chain, before = self._agreement.chain, self._ring.map
        is_first = chain.in_force is None
        if chain.take_force():
            self.timers.knows_ring = True
            self._ring.follow(chain.newest)
            self.parts.quorum.follow(chain.newest.read)
            self.parts.addresses.follow(chain.newest)
            self._membership.refuse(self._ring.removed)
            self._find_own_place()
            # A new disk under an old name changes the map, and not the ring.
            if self._ring.map.hash != before.hash or (is_first and self._ring.moving):
                self._follow_ring(now)
            if is_first:
                self.parts.filling.on_first_map()

    def _find_own_place(self) -> None:
        """Whether the map in force lists this node.

        A disk that joined starts with actors of its own: its name may have been somebody's before.
        """
        identity, agreement = self.identity, self._agreement
        own = agreement.chain.newest.by_name.get(self._ring.name)
        if agreement.is_removed:
            self._outside = "was removed from the cluster"
        elif own is None:
            self._outside = "has not joined the cluster"
        else:
            self._outside = ""
            least_epoch = own.joined_epoch * EPOCHS_UNSEEN
            is_later_disk = own.uuid == identity.storage_uuid and own.joined_epoch > 1
            if is_later_disk and identity.actor_epoch < least_epoch:
                identity.raise_actor_epoch(self.parts.replica.storage, above=least_epoch - 1)

    def _follow_ring(self, now: Instant) -> None:
        """Owners have changed: whatever relied on them begins again."""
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
        """The connection to a peer was opened or lost."""
        self.timers.wanted = True
        if self._liveness.on_link(peer, connected, now):
            self._lose(peer, "connection closed", now)
        if connected:
            self._membership.on_link(peer, now)
            self._agreement.on_link(peer)

    def on_peer_frame(self, frame: PeerFrame, now: Instant) -> None:
        """Handle every message of a peer's frame, whose sender may act by another ring."""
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
        if len(messages) > 1:  # they may be handled in any order
            puts = [message for message in messages if type(message) is ReplicaPuts]
            if len(puts) > 1:
                messages = [message for message in messages if type(message) is not ReplicaPuts]
                self._handle_puts(sender, puts, now)
        self._handle(sender, messages, now)

    def _handle(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Handle them one by one; a bad one does not take those behind it along."""
        handlers = self._on_peer
        for message in messages:
            try:
                handlers[type(message)](sender, message, now)
            except ProtocolError as error:
                self._refuse_message(sender, error)

    def _handle_puts(self, sender: str, messages: Sequence[ReplicaPuts], now: Instant) -> None:
        """Handle the puts of a frame together."""
        try:
            self.parts.replica_service.on_many_puts(sender, messages, now)
        except ProtocolError as error:
            self._refuse_message(sender, error)

    def _hear_stranger(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Whoever joins, was removed or is far behind may ask for the map, and tell it."""
        of_maps = [message for message in messages if isinstance(message, MapMessage)]
        self.refused_messages += len(messages) - len(of_maps)
        self._handle(sender, of_maps, now)

    def _refuse_message(self, sender: str, error: ProtocolError) -> None:
        self.refused_messages += 1
        self.outbox.record("message_refused", peer=sender, reason=error.message)

    def on_gossip_digest(self, sender: str, message: GossipDigest, now: Instant) -> None:
        """What a peer knows of everybody, and so of an earlier life of this node too."""
        if self._membership.on_gossip_digest(sender, message, now):
            self.parts.filling.rebuild("its peers remember a later disk")
            self._agreement.read_again()
            self._screening.begin()

    def on_ping_ack(self, sender: str, message: PingAck, now: Instant) -> None:
        """A direct answer: whatever waits for this peer may go on."""
        if self._membership.on_ping_ack(sender, message, now):
            self.outbox.record("peer_reachable", peer=sender)
            self._routing.on_peer_reachable(now)
            self._handoff.wake()
            self._screening.wake()

    def _lose(self, peer: str, reason: str, now: Instant) -> None:
        """Requests that wait for a peer that is gone need not wait for their deadline."""
        self.outbox.record("peer_unreachable", peer=peer, reason=reason)
        self._in_flight.on_link_lost(peer, now)
        self._handoff.on_link_lost(peer)
        self._membership.on_lost(peer, now)

    def _serve_no_data(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Until it trusts its disk, the node is out of reach: it answers no probe either."""
        self.timers.wanted = True
        for message in messages:
            if isinstance(message, ASKING):
                self.parts.replica_service.refuse(
                    sender, message.id, FailureKind.UNAVAILABLE, "stale-disk check in progress"
                )
        self._handle(sender, [one for one in messages if isinstance(one, WITHOUT_DATA)], now)

    # ------------------------------------------------------------ clients

    def on_client_requests(
        self, client: bytes, requests: list[ClientRequest], now: Instant
    ) -> None:
        """Handle every request of a client's frame: its puts together, and then its gets."""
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
        """Refuse what needs the disk, definitely; the other requests."""
        others: list[ClientRequest] = []
        for request in requests:
            if isinstance(request, DATA_REQUESTS):
                refused = refusal(
                    request, self._ring.name, knows_ring=self.knows_ring, outside=self._outside
                )
                self.outbox.reply(client, refused)
            else:
                others.append(request)
        return others

    def snapshot(self, now: Instant) -> NodeSnapshot:
        """What this node says of itself."""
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
        """Assert what must hold between turns; for tests and simulation."""
        self.outbox.trace.check_invariants()
        self._membership.check_invariants()
        self._in_flight.check_invariants()
        self._handoff.check_invariants()
        self.parts.anti_entropy.check_invariants()
        self.parts.reaping.check_invariants()
        self._screening.check_invariants()
        self._agreement.check_invariants()
