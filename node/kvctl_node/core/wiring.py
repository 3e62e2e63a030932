"""Construction and dependency injection for the components of a node.

A component receives its dependencies only through its constructor. Components are built bottom-up,
so each can depend only on those built before it.
"""

from __future__ import annotations

import random

from kvctl_node.config import ClusterConfig
from kvctl_node.consensus.coordinator import Agreement
from kvctl_node.consensus.topology_log import MapChain
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.dc_replica_plan import CenterSlotChooser
from kvctl_node.coordinator.in_flight import RequestsInFlight
from kvctl_node.coordinator.replica_plan import SlotChooser
from kvctl_node.coordinator.routing import Routing
from kvctl_node.coordinator.tracer import Observer
from kvctl_node.coordinator.validation import RequestChecks
from kvctl_node.core.admin.status import belief_row
from kvctl_node.core.admin.topology import ChangeRequests
from kvctl_node.membership.identity import NodeIdentity
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.membership.service import Membership
from kvctl_node.ports import StorageEngine
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.ports.outbox import Outbox
from kvctl_node.protocol.admin_messages import GOSSIP, OPERATIONS
from kvctl_node.protocol.event_clock import TraceClock
from kvctl_node.protocol.trace_messages import TRACE
from kvctl_node.replication.anti_entropy.admin import AntiEntropyCommands
from kvctl_node.replication.anti_entropy.scheduler import AntiEntropy
from kvctl_node.replication.bootstrap.progress import OwnProgress
from kvctl_node.replication.bootstrap.quarantine import Quarantine
from kvctl_node.replication.bootstrap.rebuild import Filling
from kvctl_node.replication.bootstrap.stale_disk_scrub import DiskScreening
from kvctl_node.replication.handoff.cleanup import StrayCopies
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.replication.replica.merkle_tree import MerkleTree
from kvctl_node.replication.replica.service import ReplicaService
from kvctl_node.replication.tombstone_gc import TombstoneReaping
from kvctl_node.topology.active import QuorumDefaults, RingInForce
from kvctl_node.topology.addresses import Addresses
from kvctl_node.topology.initial import founding_map


class RequestParts:
    """The components that coordinate client requests."""

    def __init__(
        self,
        here: CoordinatingNode,
        membership: Membership,
        identity: NodeIdentity,
        rng: random.Random,
    ) -> None:
        planner_class = CenterSlotChooser if here.ring.centers else SlotChooser
        planner = planner_class(here.ring, here.liveness, here.quorum)
        self.observer = here.observer
        self.in_flight = RequestsInFlight(unanswered_max=here.limits.requests_in_flight_max)
        validator = RequestChecks(here, self.in_flight)
        self.routing = Routing(
            here, identity, planner, validator, self.in_flight, membership.detector, rng
        )


class NodeParts:
    """All components to which `Node` dispatches messages and timer ticks."""

    def __init__(
        self,
        config: ClusterConfig,
        identity: NodeIdentity,
        storage: StorageEngine,
        rng: random.Random,
    ) -> None:
        limits, timing = config.limits, config.timing
        clock = TraceClock(identity.name, generation=identity.generation)
        self.outbox = outbox = Outbox(
            clock,
            first_id=(identity.generation << 40) + 1,
            told_per_s=limits.writes_told_per_s,
        )
        chain = MapChain(storage, founding_map(config), in_doubt=identity.forgot_votes)
        self.ring = ring = RingInForce(identity.name, chain.newest.ring, config.centers)
        outbox.ring_epoch = ring.map.epoch
        outbox.share_telling(len(ring.map.members))
        self.addresses = Addresses(config)
        self.quorum = quorum = QuorumDefaults(config.quorum, config.level)
        liveness = PeerLiveness(ring.name, ring.peers(), dead_after_ms=timing.link_dead_after_ms)
        self.handoff = handoff = HintedHandoff(ring, storage, liveness, outbox, limits, timing)
        merkle = MerkleTree(config.partitions)
        self.replica = replica = Replica(ring, storage, identity, limits, timing, outbox, merkle)
        self.strays = cleanup = StrayCopies(ring, replica, handoff, liveness, outbox, timing)
        self.membership = Membership(
            config,
            identity,
            storage,
            ring,
            liveness,
            outbox,
            rng,
            keeps_foreign=lambda: handoff.count > 0 or not cleanup.is_clean,
        )
        self.filling = rebuild = Filling(ring, quorum, replica, outbox)
        progress = OwnProgress(replica, rebuild, handoff, cleanup)
        self.agreement = Agreement(identity, chain, storage, outbox, rng, progress)
        self.replica_service = ReplicaService(ring, replica, handoff, outbox, self.membership.clock)
        self.reaping = TombstoneReaping(config, ring, replica, liveness, outbox, rng)
        self.screening = DiskScreening(config, ring, replica, handoff, outbox)
        self.anti_entropy = AntiEntropy(
            config,
            ring,
            replica,
            liveness,
            outbox,
            rng,
            filling=rebuild,
            quarantine=Quarantine(ring, replica, liveness, outbox, rebuild),
        )
        tracer = Observer(
            identity.name, outbox, self.membership.clock, one_in=config.tracing.one_in
        )
        here = CoordinatingNode(config, ring, quorum, liveness, replica, handoff, outbox, tracer)
        self.requests = RequestParts(here, self.membership, identity, rng)


def offer_commands(parts: NodeParts, admin: AdminCommands) -> None:
    """Register the gossip, tracing, topology and anti-entropy admin commands."""
    liveness = parts.membership.liveness
    admin.register(GOSSIP, lambda _, now: belief_row(parts.membership, now))
    admin.register(OPERATIONS, parts.requests.observer.on_operations)
    admin.register(TRACE, parts.requests.observer.on_trace)
    ChangeRequests(
        parts.agreement,
        parts.ring,
        parts.quorum,
        parts.replica,
        liveness,
        parts.strays,
        parts.addresses,
    ).register(admin)
    AntiEntropyCommands(parts.anti_entropy, parts.ring, parts.replica).register(admin)
