"""What clients and operators may ask a node about itself, and change while it runs."""

from __future__ import annotations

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
    HINTS,
    HINTS_HOLD,
    AutoscaleNote,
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
from kvctl_node.protocol.status import NodeSnapshot
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.topology.active import QuorumDefaults, RingInForce
from kvctl_node.topology.addresses import Addresses


class OperatorRequests(msgspec.Struct, frozen=True):
    """Describe, status, live settings, and the commands that other parts register."""

    config: ClusterConfig
    ring: RingInForce
    addresses: Addresses
    quorum: QuorumDefaults
    handoff: HintedHandoff
    outbox: Outbox
    admin: AdminCommands
    snapshot: Callable[[Instant], NodeSnapshot]

    def register(self) -> None:
        """Offer the commands that are nobody else's."""
        self.admin.register(HINTS, self.on_hints)
        self.admin.register(HINTS_HOLD, self.on_hints_hold)
        self.admin.register(HANDOFF, self.on_handoff)
        self.admin.register(AUTOSCALED, self.on_autoscaled)

    def on_client_describe(self, client: bytes, request: ClientDescribe, now: Instant) -> None:
        """Who the members are and who owns what."""
        config, quorum = self.config, self.quorum.config
        self.outbox.reply(
            client,
            Description(
                request.id,
                config.cluster_id,
                config.name,
                self.ring.for_clients.to_document(),
                (quorum.n, quorum.r, quorum.w, quorum.mode),
                self.addresses.client_endpoints(self.ring.map.members),
                dict(self.ring.centers),
            ),
        )

    def on_client_status(self, client: bytes, request: ClientStatus, now: Instant) -> None:
        """A snapshot of this node."""
        self.outbox.reply(client, StatusDone(request.id, self.snapshot(now)))

    def on_client_set_quorum(self, client: bytes, request: ClientSetQuorum, now: Instant) -> None:
        """Change the default R, W and mode; requests in flight keep what they started with."""
        quorum = QuorumConfig(self.quorum.n, request.r, request.w, request.mode)
        try:
            quorum.validate()
        except ConfigError as error:
            failed = Failed(request.id, FailureKind.INVALID, error.message, error.hint)
            self.outbox.reply(client, failed)
            return
        self.quorum.set(quorum)
        self.outbox.record("quorum_changed", **msgspec.structs.asdict(quorum))
        self.outbox.reply(client, QuorumSet(request.id))

    def on_client_admin(self, client: bytes, request: ClientAdmin, now: Instant) -> None:
        """An operator's command to one of this node's parts."""
        self.outbox.reply(client, self.admin.run(request, now))

    def on_autoscaled(self, note: AutoscaleNote, now: Instant) -> AutoscaleNote:
        """Keep a decision that was made outside, among the events of the cluster."""
        self.outbox.record("autoscale_decided", **msgspec.structs.asdict(note))
        return note

    def on_hints(self, _: object, now: Instant) -> HintsAnswer:
        """The hints kept here, by target."""
        handoff = self.handoff
        return HintsAnswer(queues=handoff.summary(now), dropped=handoff.dropped)

    def on_hints_hold(self, arguments: HoldHints, now: Instant) -> HintsAnswer:
        """Stop deliveries, or with `held` false let them go on."""
        self.handoff.hold(arguments.held)
        return self.on_hints(arguments, now)

    def on_handoff(self, arguments: NoArguments, now: Instant) -> HintsAnswer:
        """Push hints now instead of at the next interval."""
        self.handoff.wake()
        return self.on_hints(arguments, now)
