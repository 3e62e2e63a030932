"""Handlers for client requests that inspect or reconfigure a running node."""

from collections.abc import Callable

import msgspec

from kvctl_node.config import ClusterConfig, QuorumConfig
from kvctl_node.errors import ConfigError, FailureKind
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import (
    AUTOSCALED,
    HANDOFF,
    HINT_KEYS,
    HINTS,
    HINTS_HOLD,
    AutoscaleNote,
    HintKeysAnswer,
    HintKeysRequest,
    HintsAnswer,
    HoldHints,
    NoArguments,
)
from kvctl_node.protocol.client_messages import (
    ClientAdmin,
    ClientDescribe,
    ClientSetQuorum,
    ClientStatus,
    Description,
    Failed,
    QuorumSet,
    StatusDone,
)
from kvctl_node.protocol.events import AutoscaleDecided, QuorumChanged
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.authority import ReplicaAuthority
from kvctl_node.topology.active_ring import ActiveRing, QuorumDefaults
from kvctl_node.topology.addresses import AddressBook


class AdminHandlers(msgspec.Struct, frozen=True):
    """Handlers for describe, status and quorum requests, and for dispatching admin commands."""

    config: ClusterConfig
    ring: ActiveRing
    authority: ReplicaAuthority
    addresses: AddressBook
    quorum: QuorumDefaults
    handoff: HintedHandoff
    outbox: Outbox
    admin: AdminCommands
    snapshot: Callable[[Instant], NodeSnapshot]

    def register(self) -> None:
        """Register the hint and autoscaling commands."""
        self.admin.register(HINTS, self.on_hints)
        self.admin.register(HINT_KEYS, self.on_hint_keys)
        self.admin.register(HINTS_HOLD, self.on_hints_hold)
        self.admin.register(HANDOFF, self.on_handoff)
        self.admin.register(AUTOSCALED, self.on_autoscaled)

    def on_client_describe(self, client: bytes, request: ClientDescribe, now: Instant) -> None:
        """Reply with the ring, the default quorum and the client endpoint of each member.

        A node that does not know the ring rejects the request, so that the client asks another. It
        has only an outdated ring, or one that it computed from the configuration and no peer uses.
        """
        self.admin.requests_served += 1
        if not self.authority.knows_ring:
            message = f"{self.ring.name} has not learned the current topology from its peers yet"
            hint = "run `kvctl status`, and start the nodes that are down"
            self.outbox.reply(client, Failed(request.id, FailureKind.UNAVAILABLE, message, hint))
            return
        config, quorum = self.config, self.quorum.config
        self.outbox.reply(
            client,
            Description(
                request.id,
                config.cluster_id,
                config.name,
                self.ring.client_map.to_document(),
                (quorum.n, quorum.r, quorum.w, quorum.mode),
                self.addresses.client_endpoints(self.ring.map.members),
                dict(self.ring.dc_by_node),
                linearizable=self.ring.linearizable,
                change=b"" if self.ring.change is None else self.ring.change.document,
            ),
        )

    def on_client_status(self, client: bytes, request: ClientStatus, now: Instant) -> None:
        """Reply with a snapshot of this node's status."""
        self.admin.requests_served += 1
        self.outbox.reply(client, StatusDone(request.id, self.snapshot(now)))

    def on_client_set_quorum(self, client: bytes, request: ClientSetQuorum, now: Instant) -> None:
        """Change the default R, W and quorum mode. Requests in flight are not affected."""
        quorum = QuorumConfig(self.quorum.n, request.r, request.w, request.mode)
        try:
            quorum.validate()
        except ConfigError as error:
            failed = Failed(request.id, FailureKind.INVALID, error.message, error.hint)
            self.outbox.reply(client, failed)
            return
        self.quorum.set(quorum)
        self.outbox.record(QuorumChanged(**msgspec.structs.asdict(quorum)))
        self.outbox.reply(client, QuorumSet(request.id))

    def on_client_admin(self, client: bytes, request: ClientAdmin, now: Instant) -> None:
        """Run an admin command and reply with its result."""
        self.admin.requests_served += 1
        self.outbox.reply(client, self.admin.run(request, now))

    def on_autoscaled(self, note: AutoscaleNote, now: Instant) -> AutoscaleNote:
        """Record a decision of the external autoscaler in the event log."""
        self.outbox.record(AutoscaleDecided(**msgspec.structs.asdict(note)))
        return note

    def on_hints(self, _: object, now: Instant) -> HintsAnswer:
        """Return a summary of this node's hint queues, one per target."""
        handoff = self.handoff
        return HintsAnswer(queues=handoff.summary(now), dropped=handoff.dropped)

    def on_hint_keys(self, arguments: HintKeysRequest, now: Instant) -> HintKeysAnswer:
        """Return the first keys in one hint queue."""
        return self.handoff.first_keys(arguments.target)

    def on_hints_hold(self, arguments: HoldHints, now: Instant) -> HintsAnswer:
        """Pause hint delivery, or resume it if `held` is false."""
        self.handoff.set_paused(arguments.held)
        return self.on_hints(arguments, now)

    def on_handoff(self, arguments: NoArguments, now: Instant) -> HintsAnswer:
        """Start delivering hints now instead of at the next interval."""
        self.handoff.wake()
        return self.on_hints(arguments, now)
