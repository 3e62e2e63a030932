"""The node's status snapshot, the single source for `kvctl status`, metrics and the dashboard.

This module fills in the fields that the core knows. Other components and the runtime add theirs.

`build_liveness_view` combines gossip, the failure detector and the node's own identity into this
node's row of the cluster's liveness matrix, which is shown to users and read by `kvctl wait`.
"""

from collections import Counter

from kvctl_node.membership.failure_detector import Liveness
from kvctl_node.membership.member import Member, member_id
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.membership.service import MembershipService
from kvctl_node.ports import Instant
from kvctl_node.protocol.status import MemberBelief, NodeSnapshot, PeerSnapshot, QuorumSnapshot
from kvctl_node.replication.handoff.hinted_handoff import HintedHandoff
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.topology.active_ring import ActiveRing, QuorumDefaults


def build_liveness_view(membership: MembershipService, now: Instant) -> dict[str, MemberBelief]:
    """Return this node's view of every member, including itself and members that have left."""
    gossip, detector, liveness = membership.gossip, membership.detector, membership.liveness
    own = gossip.own
    view: dict[str, MemberBelief] = {
        own.name: MemberBelief(
            state=Liveness.UP.value,
            generation=own.generation,
            heartbeat=own.heartbeat,
            uuid=own.storage_uuid,
        )
    }
    for name in sorted(detector.members):
        watch = detector.members[name]
        member = gossip.members.get(member_id(name)) or Member(member_id(name))
        is_reachable = name in liveness.reachable
        is_late = is_reachable and name in liveness.late
        view[name] = MemberBelief(
            state=watch.belief.value,
            generation=member.generation,
            heartbeat=member.heartbeat,
            age_ms=max(0, int((now.monotonic_s - watch.fresh_s) * 1000)),
            phi=max(0.0, round(watch.phi.phi(now.monotonic_s), 3)),
            uuid=member.storage_uuid,
            observers=tuple(detector.observers_of(name)),
            via="" if member.heard_from == name else member.heard_from,
            pace=liveness.health[name].pace.label if is_late else "",
            round_trip_ms=liveness.health[name].round_trip_ms if is_late else None,
        )
    for name, generation in sorted(detector.left.items()):
        view[name] = MemberBelief(state=Liveness.LEFT.value, generation=generation)
    return view


def build_snapshot(
    ring: ActiveRing,
    quorum: QuorumDefaults,
    membership: MembershipService,
    replica: Replica,
    handoff: HintedHandoff,
    now: Instant,
    *,
    in_flight: int,
    stale_requests: int,
) -> NodeSnapshot:
    """Return a snapshot of the node's identity, ring, quorum, peers and storage statistics."""
    identity, storage, liveness = replica.identity, replica.storage, membership.liveness
    stats = storage.stats()
    conflicts = replica.conflicts.counts_by_replica_set(ring.map, now.wall_ms)
    return NodeSnapshot(
        name=ring.name,
        pid=identity.pid,
        nonce=identity.nonce,
        storage_uuid=identity.storage_uuid,
        generation=identity.generation,
        actor_epoch=identity.actor_epoch,
        state=_summarize_state(replica),
        share=len(ring.map.partitions_of(ring.name)) / (ring.map.n * ring.map.partitions),
        ring_epoch=ring.map.epoch,
        ring_hash=ring.map.hash.hex(),
        quorum=QuorumSnapshot(quorum.n, quorum.r, quorum.w, quorum.config.mode),
        replicas=dict(Counter(ring.dc_by_node[name] for name in ring.map.owners[0]))
        if ring.dc_by_node
        else {},
        peers={peer: _build_peer_snapshot(liveness, peer, now) for peer in liveness.peers},
        keys=replica.merkle.key_estimate(range(ring.map.partitions), stats.keys_estimate),
        tombstones=replica.merkle.count_tombstones(range(ring.map.partitions)),
        hints=handoff.count,
        hints_held=handoff.is_paused,
        conflicts=sum(conflicts.values()),
        conflicts_of=conflicts,
        sibling_changes=replica.conflicts.changes,
        in_flight=in_flight,
        stale_requests=stale_requests,
        clock_correction_ms=membership.clock.correction_ms,
        clock_disputed=membership.clock.is_disputed,
        range_lost_ms=replica.authority.losses.latest_ms,
        accepts_writes=storage.accepts_writes(),
        commit_ms=membership.commit_ms,
        storage=stats,
    )


def _build_peer_snapshot(liveness: PeerLiveness, peer: str, now: Instant) -> PeerSnapshot:
    health, is_reachable = liveness.health[peer], peer in liveness.reachable
    return PeerSnapshot(
        reachable=is_reachable,
        heard_ms=liveness.ms_since_received(peer, now),
        unanswered_ms=liveness.ms_unanswered(peer, now),
        round_trip_ms=health.round_trip_ms if is_reachable else None,
        pace=health.pace.label if is_reachable else "",
        commit_ms=round(health.commit_s * 1000) if peer in liveness.connected else None,
    )


def _summarize_state(replica: Replica) -> str:
    """Return the replica's most serious problem, or `ok` if it is healthy."""
    stats = replica.storage.stats()
    if stats.corrupt_sstables:
        return "corrupt"
    if replica.authority.rebuilding:
        return "rebuilding"
    if not replica.storage.accepts_writes():
        return "read-only"
    return "ok"
