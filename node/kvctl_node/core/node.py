"""The node state machine, which dispatches messages and timer ticks to its components.

`Node` performs no I/O. Once per turn, the process or simulation that drives it must:

1. Pass the input to `turn`.
2. Commit the storage, through `tracer.commit` while tracing is active. The `early_writes` may be
   sent before the commit's sync. If the commit fails, discard the outbox and stop permanently.
3. Call `meter.end_turn` if `meter.has_work`.
4. Send the contents of `outbox`, and clear it.

The node's only sources of time and randomness are the `Instant` passed to each call and a single
`random.Random`.
"""

import random
from collections.abc import Callable, Sequence
from typing import Any

from kvctl_node.config import ClusterConfig
from kvctl_node.config.forced_removals import Removals, block_hint, describe_block
from kvctl_node.core.admin.handlers import AdminHandlers
from kvctl_node.core.admin.status import build_liveness_view, build_snapshot
from kvctl_node.core.admission_control import (
    DATA_PATH_MESSAGES,
    DATA_REQUESTS,
    PEER_REQUESTS,
    WITHOUT_DATA,
    EpochFence,
    admission_rejection,
)
from kvctl_node.core.drain import Drain
from kvctl_node.core.timers import Timers
from kvctl_node.core.wiring import NodeParts, register_admin_commands
from kvctl_node.errors import FailureKind, ProtocolError
from kvctl_node.membership.identity import ACTOR_EPOCH_GAP, NodeIdentity
from kvctl_node.membership.rebuild_reason import RebuildReason
from kvctl_node.ports import Arrivals, Instant, StorageEngine
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.client_messages import (
    ClientAdmin,
    ClientConditionalPut,
    ClientDescribe,
    ClientExpiringPut,
    ClientGet,
    ClientPut,
    ClientRequest,
    ClientScan,
    ClientSetQuorum,
    ClientStatus,
    ClientUpdate,
)
from kvctl_node.protocol.consensus_messages import MapMessage
from kvctl_node.protocol.events import MessageRefused, NodeStarted, PeerReachable, PeerUnreachable
from kvctl_node.protocol.peer_messages import (
    Forward,
    GossipDeltas,
    GossipDigest,
    GossipReply,
    PeerFrame,
    PeerMessage,
    Ping,
    PingAck,
    RelayedPut,
    ReplicaPuts,
)
from kvctl_node.protocol.repair_messages import ExpiringRepairMessage
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot
from kvctl_node.replication.replica.authority import MemberStatus, Refusal

_KEY_REQUESTS = (ClientGet, ClientPut)
_CLIENT_WORK = DATA_PATH_MESSAGES | {Forward, RelayedPut}
"""The peer messages that show that a client is waiting."""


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
        self.add_runtime_stats: Callable[[NodeSnapshot], None] = lambda _: None
        """Callback that fills in the snapshot fields that only the runtime knows."""
        self.rejected_messages = 0
        """Number of peer messages dropped as malformed, stale or sent by an unknown member."""
        self._config = config
        self._ring, self._consensus = parts.ring, parts.consensus
        self._handoff, self._disk_check = parts.handoff, parts.stale_disk_check
        self._membership, self._liveness = parts.membership, parts.membership.liveness
        self._clock = parts.membership.clock
        self._router, self._in_flight = parts.requests.router, parts.requests.in_flight
        self._key_queues = parts.requests.proposers.queues
        self.tracer = parts.requests.tracer
        """The request tracer, which records spans while it is `active`."""
        self.meter = parts.requests.meter
        """The counts of the responses to clients."""
        self.clients = parts.clients
        """Whether the node has clients, to which its background work gives way."""
        self._fence = EpochFence(parts.ring, parts.consensus)
        self.timers = Timers(parts, self._on_peer_lost)
        self.drain = Drain(parts)
        self._stopping_peers: set[str] = set()
        """The peers that have announced their stop, and may still respond to earlier requests."""
        self._authority = parts.authority
        self._refusal: Refusal | None = None
        """Why the node rejects data requests and ignores probes in this turn, or None."""
        self._removals: Removals = {}
        self._on_peer = self._peer_handlers()
        self._on_client = self._client_handlers()
        register_admin_commands(parts, self.admin)

    def _peer_handlers(self) -> dict[type, Callable[[str, Any, Instant], None]]:
        parts, membership = self.parts, self._membership
        handlers: dict[type, Callable[[str, Any, Instant], None]] = {
            Ping: self.on_ping,
            PingAck: self.on_ping_ack,
            GossipDigest: self.on_gossip_digest,
            GossipReply: membership.on_gossip_reply,
            GossipDeltas: membership.on_gossip_deltas,
            **parts.requests.router.handlers(),
            **parts.requests.in_flight.handlers(),
            **parts.requests.proposers.handlers(),
            **parts.acceptor.handlers(),
            **parts.replica_service.handlers(),
            **parts.anti_entropy.handlers(),
            **parts.tombstone_gc.handlers(),
            **parts.clock_gc.handlers(),
            **parts.stray_cleanup.handlers(),
            **parts.stale_disk_check.handlers(),
            **parts.witness.handlers(),
            **parts.consensus.handlers(),
        }
        return {
            kind: handler if kind in DATA_PATH_MESSAGES else self._with_timers(handler)
            for kind, handler in handlers.items()
        }

    def _with_timers(
        self, handler: Callable[[str, Any, Instant], None]
    ) -> Callable[[str, Any, Instant], None]:
        """Wrap `handler` so that expired repair requests are dropped and timers run in the same
        turn.

        The timers must run because the message may create follow-up work that is due immediately.
        """
        is_expired, service = self._config.timing.is_over, self.parts.replica_service

        def handle(sender: str, message: Any, now: Instant) -> None:
            self.timers.poll_requested = True
            if isinstance(message, ExpiringRepairMessage) and is_expired(
                message.deadline_ms, now.wall_ms
            ):
                service.stale_requests += 1
            else:
                handler(sender, message, now)

        return handle

    def _client_handlers(self) -> dict[type, Callable[[bytes, Any, Instant], None]]:
        parts = self.parts
        handlers = AdminHandlers(
            self._config,
            parts.ring,
            parts.authority,
            parts.addresses,
            parts.quorum,
            parts.handoff,
            self.outbox,
            self.admin,
            self.snapshot,
        )
        handlers.register()
        return {
            ClientConditionalPut: self._router.on_unbatched_put,
            ClientUpdate: self._router.on_unbatched_put,
            ClientScan: self._router.on_client_scan,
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
        return self._authority.knows_ring

    def liveness_view(self, now: Instant) -> dict[str, MemberBelief]:
        """Return this node's view of each member's liveness."""
        return build_liveness_view(self._membership, now)

    # ------------------------------------------------------------ turns

    def start(self, now: Instant) -> None:
        """Start the node. Call this method once, before the first turn."""
        now = self._clock.read(now)
        identity = self.identity
        self.outbox.record(
            NodeStarted(
                actor_epoch=identity.actor_epoch,
                storage_uuid=identity.storage_uuid,
            )
        )
        self._membership.start(now)
        self.parts.replica.on_tick(now.wall_ms)
        if self._authority.needs_disk_check:
            self._disk_check.begin()
        self.parts.anti_entropy.start(now)
        self.timers.on_tick(now)

    def on_removals(self, removals: Removals) -> None:
        """Handle the record of force-removals: before `start`, and if it changes while blocked."""
        self._removals = removals
        self._update_block()

    def _update_block(self) -> None:
        """Block this node if its removal is recorded, unless it has been readmitted since."""
        removal = self._removals.get(self._ring.name)
        own = self._consensus.topology_log.newest.by_name.get(self._ring.name)
        is_admitted = own is not None and not own.lost and self._consensus.is_member
        if removal and own and is_admitted and own.joined_epoch > removal.epoch:
            self._removals, removal = {}, None
        self._authority.set_blocked(blocked=removal is not None)

    def turn(self, arrivals: Arrivals, now: Instant) -> Instant:
        """Handle the input, run any due timers, and return the turn's time on the cluster clock.

        All handlers see the same time. The input is handled in this order:

        1. A topology committed in the previous turn is activated.
        2. Link changes are applied, because they determine which peers are reachable.
        3. Peer frames are handled, because they complete older requests.
        4. New client requests are started, and then those that waited for a linearizable key.
        """
        now = self._clock.read(now)
        chain = self._consensus.topology_log
        if chain.newest is not chain.active:
            self._activate_topology(now)
        previous, self._refusal = self._refusal, self._authority.refusal
        if previous is not None and self._refusal is None:
            self._membership.probe_all(now)
        for peer, connected in arrivals.links:
            self.on_link(peer, connected, now)
        for frame in arrivals.frames:
            self.on_peer_frame(frame, now)
        for client, requests in arrivals.requests:
            self.on_client_requests(client, requests, now)
        self.timers.on_tick(now, woken=not any(arrivals))
        if self._key_queues.released:
            self._key_queues.start_next(now)
        return now

    def _activate_topology(self, now: Instant) -> None:
        """Activate the newest topology, if it is safe to use."""
        chain, before = self._consensus.topology_log, self._ring.map
        is_first = chain.active is None
        if chain.activate_newest():
            newly_lost = chain.newest.lost - self._ring.lost
            for peer in sorted(newly_lost):
                if self._liveness.mark_unreachable(peer):
                    self._on_peer_lost(peer, "declared lost", now)
            is_lost = self._ring.name in chain.newest.lost and self._consensus.is_member
            stays = self._ring.name in chain.newest.by_name and not self._consensus.is_removed
            must_rebuild = is_lost or (stays and chain.is_disregarded)
            if must_rebuild:  # The new ring may assign ranges that this disk has never held.
                self._authority.begin_disk_check()
            self._ring.activate(chain.newest)
            self.parts.quorum.adopt_placement(chain.newest.read_placement)
            self.parts.addresses.update(chain.newest)
            self._membership.ban_disks(self._ring.removed)
            self._update_own_membership()
            self._update_block()
            # Replacing a member's disk changes the topology but not the ring.
            if self._ring.map.hash != before.hash or (is_first and self._ring.moving):
                self._on_ring_change(now)
            if newly_lost:
                self.parts.streaming_tracker.restart_streaming()
            if is_first:
                self.parts.streaming_tracker.on_first_topology()
            if is_lost:
                self._membership.retire_lost_disk()
            if must_rebuild:
                chain.set_disregarded(disregarded=False)
                self._distrust_disk(RebuildReason.DECLARED_LOST)

    def _is_fenced(self, name: str) -> bool:
        """Return whether a member is marked as lost, and must not count toward any quorum.

        Rebuilds skip such a member, so a write that it acknowledged could be lost. If it does come
        back, it rejoins like a node with a restored disk: under a new UUID, whose admission clears
        the mark.
        """
        return name in self._ring.lost

    def _distrust_disk(self, reason: RebuildReason) -> None:
        """Catch up with the topology, check the disk and rebuild, as after a restore."""
        self.parts.streaming_tracker.rebuild(reason)
        self._consensus.on_stale_disk()
        self._disk_check.begin(is_rolled_back=reason is RebuildReason.ROLLED_BACK)

    def _update_own_membership(self) -> None:
        """Check whether the active topology lists this node as a member.

        A node that joined after the cluster was created starts with fresh actors, because an
        earlier member may have used the same name.
        """
        identity, consensus = self.identity, self._consensus
        own = consensus.topology_log.newest.by_name.get(self._ring.name)
        if consensus.is_removed:
            self._authority.on_topology(MemberStatus.REMOVED)
        elif own is None:
            self._authority.on_topology(MemberStatus.NOT_JOINED)
        else:
            self._authority.on_topology(MemberStatus.MEMBER)
            min_epoch = own.joined_epoch * ACTOR_EPOCH_GAP
            joined_later = own.uuid == identity.storage_uuid and own.joined_epoch > 1
            if joined_later and identity.actor_epoch < min_epoch:
                identity.raise_actor_epoch(self.parts.replica.storage, above=min_epoch - 1)

    def _on_ring_change(self, now: Instant) -> None:
        """Restart all work that depended on the previous replica placement."""
        self.timers.poll_requested = True
        parts = self.parts
        self._membership.sync_with_ring(now)
        self.outbox.ring_epoch = self._ring.map.epoch
        self.outbox.scale_event_rate(len(self._ring.map.members))
        parts.streaming_tracker.on_new_ring()
        parts.stray_cleanup.on_new_ring()
        parts.handoff.on_new_ring()
        parts.tombstone_gc.on_new_ring()
        parts.replica.stability.clear()
        parts.anti_entropy.on_new_ring(now)
        parts.acceptor.on_new_ring()
        self._key_queues.clear()
        for request, origin in self._in_flight.take_unfinished(now):
            self._router.resume(request, origin, now)
        for frame in self._fence.take_deferred():
            self.on_peer_frame(frame, now)

    # ------------------------------------------------------------ peers

    def on_link(self, peer: str, connected: bool, now: Instant) -> None:
        """Handle the opening or loss of the connection to a peer."""
        self.timers.poll_requested = True
        if self._liveness.on_link(peer, connected, now):
            self._on_peer_lost(peer, "connection closed", now)
        elif peer in self._stopping_peers:
            self._stop_waiting_for(peer, now)
        self._stopping_peers.discard(peer)
        if connected:
            self._membership.on_link(peer, now)
            self._consensus.on_link(peer)
        else:
            self._membership.on_disconnected(peer)

    def on_peer_frame(self, frame: PeerFrame, now: Instant) -> None:
        """Handle the messages in a peer's frame, fencing them if the ring epochs differ."""
        sender = frame.sender
        messages: Sequence[PeerMessage] = frame.messages
        if sender == self._ring.name:
            self.rejected_messages += len(messages)
            return
        try:
            self.outbox.event_clock.merge(sender, frame.clock)
        except ProtocolError as error:
            self._reject_message(sender, error)
        ring, liveness = self._ring.map, self._liveness
        if sender not in ring.members:
            self._handle_non_member(sender, messages, now)
            return
        liveness.health[sender].received_s = now.monotonic_s
        if self._ring.lost and self._is_fenced(sender):
            if any(type(message) is Ping for message in messages):
                self._consensus.on_link(sender)  # One of the two has an outdated topology.
            self._handle_non_member(sender, messages, now)
            return
        if sender not in liveness.reachable:
            self._membership.on_message_from_unreachable(sender, now)
        if self._refusal is not None:
            self._handle_without_data(sender, messages, now)
            return
        if frame.ring_epoch != ring.epoch:
            messages = self._fence.admit(frame)
        if messages and type(messages[0]) in _CLIENT_WORK:
            self.clients.latest_s = now.monotonic_s
        if self.tracer.active:
            messages = self.tracer.on_messages(sender, messages, now, self._dispatch)
        if len(messages) > 1:  # Messages in a frame may be handled in any order.
            puts = [message for message in messages if type(message) is ReplicaPuts]
            if len(puts) > 1:
                messages = [message for message in messages if type(message) is not ReplicaPuts]
                self._handle_puts(sender, puts, now)
        self._dispatch(sender, messages, now)

    def _dispatch(self, sender: str, messages: Sequence[PeerMessage], now: Instant) -> None:
        """Dispatch each message to its handler. A malformed message does not affect the rest."""
        handlers = self._on_peer
        for message in messages:
            try:
                handlers[type(message)](sender, message, now)
            except ProtocolError as error:
                self._reject_message(sender, error)

    def _handle_puts(self, sender: str, messages: Sequence[ReplicaPuts], now: Instant) -> None:
        """Apply all batched puts from one frame together."""
        try:
            self.parts.replica_service.on_put_batches(sender, messages, now)
        except ProtocolError as error:
            self._reject_message(sender, error)

    def _handle_non_member(
        self, sender: str, messages: Sequence[PeerMessage], now: Instant
    ) -> None:
        """Accept only topology messages from a node that is joining, removed, lost or behind.

        A forwarded request is rejected, because the sender may not know of its own removal yet.
        """
        for message in messages:
            if type(message) is Forward and self._router.forward_filter.admit(sender, message):
                self.parts.replica_service.reject(
                    sender, message.id, FailureKind.UNAVAILABLE, "the forwarder is not a member"
                )
        topology_messages = [message for message in messages if isinstance(message, MapMessage)]
        self.rejected_messages += len(messages) - len(topology_messages)
        self._dispatch(sender, topology_messages, now)

    def _reject_message(self, sender: str, error: ProtocolError) -> None:
        self.rejected_messages += 1
        self.outbox.record(MessageRefused(peer=sender, reason=error.message))

    def on_gossip_digest(self, sender: str, message: GossipDigest, now: Instant) -> None:
        """Handle a gossip digest, and start a rebuild if it shows that this disk is outdated."""
        if self._membership.on_gossip_digest(sender, message, now):
            self._distrust_disk(RebuildReason.ROLLED_BACK)

    def on_ping(self, sender: str, message: Ping, now: Instant) -> None:
        """Respond to a probe, or stop routing new requests to a peer that is stopping."""
        if self.drain.is_active:
            return  # A response would make this node reachable again.
        if not message.stopping:
            self._membership.on_ping(sender, message, now)
        elif self._liveness.mark_unreachable(sender):
            self._stopping_peers.add(sender)
            self.outbox.record(PeerUnreachable(peer=sender, reason="stopping"))
            self._membership.on_link_lost(sender, now)

    def on_ping_ack(self, sender: str, message: PingAck, now: Instant) -> None:
        """Handle a probe response, and resume waiting work if the peer has become reachable."""
        if self._membership.on_ping_ack(sender, message, now):
            self.outbox.record(PeerReachable(peer=sender))
            self._router.on_peer_reachable(now)
            self._handoff.wake()
            self._disk_check.on_peer_reachable()
            self.parts.anti_entropy.on_peer_reachable()

    def _on_peer_lost(self, peer: str, reason: str, now: Instant) -> None:
        """Notify the components that `peer` is unreachable, so that they stop waiting for it."""
        self.outbox.record(PeerUnreachable(peer=peer, reason=reason))
        self._stop_waiting_for(peer, now)
        self._membership.on_link_lost(peer, now)

    def _stop_waiting_for(self, peer: str, now: Instant) -> None:
        self._in_flight.on_link_lost(peer, now)
        self._handoff.on_link_lost(peer)

    def _handle_without_data(
        self, sender: str, messages: Sequence[PeerMessage], now: Instant
    ) -> None:
        """Reject a peer's data requests and ignore its probes, so that the node appears down."""
        self.timers.poll_requested = True
        is_blocked = self._refusal is Refusal.BLOCKED
        reason = "force-removal in progress" if is_blocked else "stale-disk check in progress"
        for message in messages:
            if type(message) is Forward and not self._router.forward_filter.admit(sender, message):
                continue
            if isinstance(message, PEER_REQUESTS):
                self.parts.replica_service.reject(
                    sender, message.id, FailureKind.UNAVAILABLE, reason
                )
        self._dispatch(
            sender, [message for message in messages if isinstance(message, WITHOUT_DATA)], now
        )

    # ------------------------------------------------------------ clients

    def on_client_requests(
        self, client: bytes, requests: list[ClientRequest], now: Instant
    ) -> None:
        """Handle the requests in a client's frame, with puts and then gets processed as groups."""
        if self.drain.is_active:
            self.drain.reject(client, requests)
            return
        if self._refusal is not None:
            requests = self._reject_data_requests(client, requests, self._refusal, now)
        elif self._clock.is_disputed:
            requests = self._reject_data_requests(client, requests, Refusal.DISPUTED_CLOCK, now)
        if requests and isinstance(requests[0], _KEY_REQUESTS):
            self.clients.latest_s = now.monotonic_s
        puts: list[ClientPut] = []
        gets: list[ClientGet] = []
        for request in requests:
            if type(request) is ClientPut:
                puts.append(request)
            elif type(request) is ClientGet:
                gets.append(request)
            elif type(request) is ClientExpiringPut:
                puts.append(request)
            else:
                self.timers.poll_requested = True
                self._on_client[type(request)](client, request, now)
        if puts:
            self._router.on_client_requests(client, puts, now)
        if gets:
            self._router.on_client_requests(client, gets, now)

    def _reject_data_requests(
        self, client: bytes, requests: list[ClientRequest], refusal: Refusal, now: Instant
    ) -> list[ClientRequest]:
        """Reject the requests that need the node's data, and return the remaining requests."""
        others: list[ClientRequest] = []
        name = self._ring.name
        hint = ""
        if refusal is Refusal.BLOCKED:
            running = {name, *self._liveness.connected}  # A blocked peer is never reachable.
            hint = str(block_hint(self._config.names, self._removals, running))
        for request in requests:
            if isinstance(request, DATA_REQUESTS):
                failed = admission_rejection(request, name, refusal, hint)
                self._router.reject(client, request, failed, now)
            else:
                others.append(request)
        return others

    def snapshot(self, now: Instant) -> NodeSnapshot:
        """Return a snapshot of this node's status."""
        parts = self.parts
        snapshot = build_snapshot(
            parts.ring,
            parts.quorum,
            parts.membership,
            parts.replica,
            parts.handoff,
            now,
            in_flight=self._in_flight.unanswered,
            stale_requests=parts.replica_service.stale_requests,
        )
        snapshot.requests = self.meter.snapshot()
        snapshot.recent_failures = self.meter.recent_failures(now.monotonic_s)
        snapshot.refused_messages = self.rejected_messages
        snapshot.management_requests = self.admin.requests_served
        snapshot.members = self.liveness_view(now)
        parts.anti_entropy.fill_in(snapshot)
        self._disk_check.fill_in(snapshot)
        if self._authority.refusal is Refusal.BLOCKED:
            snapshot.blocked = describe_block(self._ring.name)
        if snapshot.state == "ok":
            snapshot.state = self._consensus.transition_state or snapshot.state
        self.add_runtime_stats(snapshot)
        return snapshot

    def check_invariants(self) -> None:
        """Assert the invariants that hold between turns. Used by tests and the simulation."""
        self.outbox.event_clock.check_invariants()
        self._membership.check_invariants()
        self._in_flight.check_invariants()
        self._handoff.check_invariants()
        self.parts.anti_entropy.check_invariants()
        self.parts.tombstone_gc.check_invariants()
        self._disk_check.check_invariants()
        self._consensus.check_invariants()
