"""Admin commands that plan, start, cancel and monitor membership changes.

The node that receives the command computes the plan. A plan's version identifies the topology that
the plan is based on, so any node can apply the plan while that topology is active.
"""

from collections.abc import Collection, Iterator, Sequence

import msgspec
from msgspec import structs

from kvctl_node.advice import Advice
from kvctl_node.config.node_order import sort_names
from kvctl_node.consensus.topology_agreement import ConsensusCoordinator
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.membership.peer_health_check import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import (
    CANCEL,
    CHANGE,
    CHANGES,
    CONFIGURED,
    LOST,
    Blocker,
    ChangeRequest,
    ChangesAnswer,
    ConfiguredRequest,
    LostRequest,
    NewMember,
    NoArguments,
    PlanAnswer,
    ShareChange,
)
from kvctl_node.protocol.client_messages import FailureCause
from kvctl_node.replication.anti_entropy.scheduler import AntiEntropyScheduler
from kvctl_node.replication.handoff.stray_cleanup import StrayCleanup
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.ring.node_spec import MemberRole, RingNode
from kvctl_node.topology.active_ring import ActiveRing, QuorumDefaults
from kvctl_node.topology.addresses import AddressBook
from kvctl_node.topology.cluster_map import ClusterMap, Phase, can_decide
from kvctl_node.topology.rebalance_planning import RebalancePlan, plan_rebalance
from kvctl_node.topology.transitions import (
    FORCED_EPOCH_MAX,
    cancel_change,
    declare_lost,
    force_lost,
)


class TopologyHandlers(msgspec.Struct, frozen=True):
    """Handlers for the `changes`, `change`, `cancel`, `configured` and `lost` admin commands."""

    consensus: ConsensusCoordinator
    ring: ActiveRing
    quorum: QuorumDefaults
    replica: Replica
    liveness: PeerLiveness
    stray_cleanup: StrayCleanup
    addresses: AddressBook
    anti_entropy: AntiEntropyScheduler

    def register(self, admin: AdminCommands) -> None:
        """Register the membership change commands with `admin`."""
        admin.register(CHANGES, self.on_changes)
        admin.register(CHANGE, self.on_change)
        admin.register(CANCEL, self.on_cancel)
        admin.register(CONFIGURED, self.on_configured)
        admin.register(LOST, self.on_lost)

    # ------------------------------------------------------------ progress

    def on_changes(self, arguments: object, now: Instant) -> ChangesAnswer:
        """Return the newest topology known to this node and the node's progress toward it."""
        consensus = self.consensus
        newest = consensus.topology_log.newest
        gaining = self.replica.authority.bootstrapping
        keys, size_bytes = self._estimate_owned_data()
        return ChangesAnswer(
            epoch=consensus.topology_log.epoch,
            phase=newest.phase.name.lower(),
            pending=newest.is_changing,
            uuid=consensus.uuid,
            members={member.name: member.uuid for member in newest.members},
            standing={member.name: member.role.name.lower() for member in newest.members},
            lost=tuple(member.name for member in newest.members if member.lost),
            blockers=(
                *consensus.blockers,
                *(Blocker(self.ring.name, reason) for reason in self._transfer_blockers()),
            ),
            gaining=len(gaining),
            gained=len(self.ring.pending),
            owned=len(self.ring.map.partitions_of(self.ring.name)),
            keys=keys,
            tombstones=self.replica.merkle.count_tombstones(
                self.ring.map.partitions_of(self.ring.name)
            ),
            bytes=size_bytes,
            clean=self.stray_cleanup.is_clean,
            in_doubt=consensus.topology_log.may_be_stale,
            removed=consensus.is_removed,
            may_stop=consensus.is_decommission_complete(),
            lacking=tuple(sorted(gaining)),
            capacities={member.name: member.capacity for member in newest.members},
            voting=consensus.is_voting,
            shares=newest.shares,
            streaming=self.anti_entropy.streaming_status() if gaining else None,
            streamed=tuple(sorted(self.ring.pending - gaining)),
            hash=newest.hash.hex(),
            previous_hash=newest.previous_hash.hex(),
            removed_disks=newest.removed,
            disregarded=consensus.topology_log.is_disregarded,
            joined_epochs={member.name: member.joined_epoch for member in newest.members},
            blocked=self.replica.authority.is_blocked,
        )

    def _transfer_blockers(self) -> Iterator[str]:
        """Yield the reasons why this node cannot send or receive the data that a change moves."""
        ring, newest = self.ring, self.consensus.topology_log.newest
        if newest.phase == Phase.STABLE or ring.name not in newest.by_name:
            return
        is_leaving = newest.by_name[ring.name].role == MemberRole.LEAVING
        leavers = [member for member in newest.members if member.role == MemberRole.LEAVING]
        is_receiver = ring.stream_sources or (leavers and not is_leaving)
        if is_receiver and not self.replica.storage.accepts_writes():
            cause = "too slow" if self.replica.storage.has_space() else "full"
            yield f"{ring.name} cannot receive data, because its disk is {cause}"
        if newest.phase != Phase.PENDING:
            return
        if any(map(ring.owns, self.replica.merkle.corrupt.intersection(ring.moving))):
            yield (
                f"{ring.name} cannot stream the ranges in which it has corrupt records "
                "(see `kvctl doctor`)"
            )
        cut_off = sort_names(newest.incoming_nodes - {ring.name, *self.liveness.reachable})
        if is_leaving and cut_off:
            yield f"{ring.name} cannot reach {', '.join(cut_off)} to stream its data"

    def _estimate_owned_data(self) -> tuple[int, int]:
        """Return the estimated key count and size in bytes of the ranges that this node owns.

        The storage statistics include obsolete and dropped records until the next compaction, so
        the total size is prorated by the share of keys that are owned.
        """
        stats = self.replica.storage.stats()
        owned = self.ring.map.partitions_of(self.ring.name)
        keys = self.replica.merkle.key_estimate(owned, stats.keys_estimate)
        stored_bytes = stats.memtable_bytes + stats.sstable_bytes
        return keys, stored_bytes * keys // max(1, stats.keys_estimate)

    # ------------------------------------------------------------ planning

    def on_change(self, request: ChangeRequest, now: Instant) -> PlanAnswer:
        """Plan a membership change, and start it if `request.commit` is the plan's version.

        Raises `ConfigError`, `InvalidRequestError` or `UnavailableError`.
        """
        current = self._topology_for(recovery=_previews_force_removal(request))
        _require_members(current, {*request.capacities, *request.remove})
        self._require_healthy_replicas(current, request, now)
        joiners = [
            _build_joining_server(current, member, is_plan=request.commit is None)
            for member in request.add
        ]
        self.addresses.add_joining(joiners)
        if request.connect_only:
            return PlanAnswer(version="", epoch=current.epoch, moves=0, keys=0, bytes=0, shares={})
        staying = [member for member in current.members if member.name not in request.remove]
        plan = self._plan(
            current,
            [
                structs.replace(
                    member, capacity=request.capacities.get(member.name, member.capacity)
                )
                for member in (*staying, *joiners)
            ],
        )
        version = request.commit
        if version is not None:
            if version != plan.version:
                raise InvalidRequestError(
                    f"plan {version} is out of date: the topology has changed since it was created",
                    "review the new plan, then apply it",
                )
            if plan.has_effect:
                self.consensus.request_topology(plan.first_topology)
        return self._describe_plan(plan)

    def _plan(self, current: ClusterMap, servers: Sequence[RingNode]) -> RebalancePlan:
        """Return a plan for moving to `servers`, based on the node's current default R and W."""
        plan, defaults = plan_rebalance(current, servers), self.quorum
        placement = current.old
        if plan.goal.placement.n == placement.n and (placement.r, placement.w) != (
            defaults.r,
            defaults.w,
        ):
            plan = plan_rebalance(current, servers, quorum=defaults.config)
        return plan

    def _topology_for(self, *, recovery: bool) -> ClusterMap:
        """Return the newest topology, or raise `UnavailableError` if it is not active yet.

        A `recovery` from the loss of nodes cannot wait, because activation may need those nodes.
        """
        chain = self.consensus.topology_log
        if chain.active is not chain.newest and not (recovery and chain.may_be_stale):
            raise _topology_changing_error("the node is switching to a newer topology")
        return chain.newest

    def _require_healthy_replicas(
        self, current: ClusterMap, request: ChangeRequest, now: Instant
    ) -> None:
        """Raise `UnavailableError` unless the cluster is healthy enough for the change.

        Moved ranges are verified against their replicas, so the replicas must be reachable and
        authoritative. A data center that the change does not affect may be unreachable, as long as
        the reachable nodes form a majority both before and after the change.
        """
        members, leaving = current.by_name, request.remove
        joining = {member.name for member in request.add}
        affected_dcs = {members[name].dc for name in (*request.capacities, *leaving)}
        affected_dcs.update(member.center for member in request.add)
        unreachable = {name for name in members if not self.liveness.can_reach(name)}
        force_removed = leaving if _previews_force_removal(request) else ()
        if force_removed:  # A node with a new disk may not serve until the removal has begun.
            unreachable = {name for name in unreachable if not self.liveness.is_heard(name, now)}
        if any(members[name].dc not in affected_dcs for name in unreachable):
            voters = {member.name for member in current.voters}
            for electorate in (voters, voters.difference(leaving) | joining):
                self._require_majority(sorted(electorate), electorate - unreachable)
        lost = {*current.lost, *force_removed}
        blocking = sort_names(
            name for name in unreachable - lost if members[name].dc in affected_dcs
        )
        if blocking:
            raise self._unreachable_error(blocking, leaving)
        self._require_no_other_lost(current.lost.difference(leaving), force_removed, now)
        if self.replica.authority.rebuilding and not lost:
            raise UnavailableError(
                f"{self.ring.name} is still rebuilding", "run `kvctl wait converged`, then retry"
            )
        if self.consensus.has_unadmitted_disk and not force_removed:
            raise UnavailableError(
                "cannot change the membership yet: a node has a new disk that the cluster has not "
                "registered",
                "make sure all nodes are running and retry shortly; run `kvctl node changes` to "
                "see which node is affected",
            )

    def _require_no_other_lost(
        self, others: frozenset[str], force_removed: Sequence[str], now: Instant
    ) -> None:
        """Raise `UnavailableError` if members that would remain are marked as lost.

        A lost member that is running again does not block a force-removal, because its readmission
        may be waiting for the votes of the very nodes to be removed. It must be readmitted before
        any data moves, however, so it does block the removal if it is paused or partitioned.
        """
        if force_removed:
            running = others & self.liveness.connected
            if silent := sort_names(
                name for name in running if not self.liveness.is_heard(name, now)
            ):
                raise _silent_peers_error(silent)
            others -= {*running, self.ring.name}
        if not others:
            return
        hint = f"run `kvctl node rm {' '.join(sort_names({*others, *force_removed}))} --lost` first"
        if stopped := sort_names(others - self.liveness.connected):
            hint += f", or `kvctl start {' '.join(stopped)}` to rebuild instead"
        raise UnavailableError(
            f"the cluster has nodes that are marked as lost: {', '.join(sort_names(others))}", hint
        )

    def _unreachable_error(
        self, names: Sequence[str], leaving: Collection[str]
    ) -> UnavailableError:
        stopped = [name for name in names if name not in self.liveness.connected]
        if not stopped:
            return _silent_peers_error(names)
        wording, cause = "run {} to start the stopped nodes", FailureCause.OTHER
        if set(stopped) <= set(leaving):
            wording += " so that they can hand off their data, or use --lost to force-remove them"
            cause = FailureCause.LEAVING_NODE_STOPPED
        hint = Advice(wording, ("start", *stopped))
        return UnavailableError(f"cannot reach {', '.join(names)}", hint, cause=cause)

    def _require_majority(self, voters: Sequence[str], reachable: Collection[str]) -> None:
        """Raise `UnavailableError` if the reachable voters cannot reach consensus."""
        if not can_decide(voters, reachable):
            advice = "make the change from the majority side of the network partition"
            if 2 * len(reachable) == len(voters):
                advice = (
                    f"make the change from the side that includes {voters[0]}, which breaks the tie"
                )
            raise UnavailableError(
                f"membership changes require a majority of the {len(voters)} nodes, but "
                f"{self.ring.name} can reach only {len(reachable)}",
                f"{advice}; both sides continue to serve data",
            )

    def _describe_plan(self, plan: RebalancePlan) -> PlanAnswer:
        """Return the response for a plan, with key and byte counts extrapolated from this node."""
        keys, size_bytes = self._estimate_owned_data()
        owned = len(self.ring.map.partitions_of(self.ring.name))
        share = plan.replicas_to_stream / owned if owned else 0.0
        goal = plan.goal.placement
        return PlanAnswer(
            version=plan.version,
            epoch=plan.current.epoch,
            moves=plan.replicas_to_stream,
            keys=round(share * keys),
            bytes=round(share * size_bytes),
            moved=plan.replicas_to_stream / (goal.n * len(goal.rows)),
            shares={
                name: ShareChange(*before_and_after)
                for name, before_and_after in plan.shares().items()
            },
            alters=plan.has_effect,
            quorum=(goal.n, goal.r, goal.w),
        )

    # ------------------------------------------------------------ cancellation and lost nodes

    def on_cancel(self, arguments: NoArguments, now: Instant) -> ChangesAnswer:
        """Roll back the change in progress. Raises `InvalidRequestError` if that is impossible."""
        current = self._topology_for(recovery=False)
        if not current.is_changing and self.consensus.is_voting:
            raise InvalidRequestError(
                "cannot cancel yet: the nodes have not agreed on whether to start the membership "
                "change",
                "try again once a majority of the nodes can reach each other",
            )
        if not current.is_changing:
            raise InvalidRequestError("no membership change is in progress")
        if current.phase == Phase.SWITCHED:
            if current.goal is not None and current.new != current.goal.placement:
                raise _topology_changing_error("the current step must finish first")
            raise InvalidRequestError(
                "cannot cancel the membership change: reads have already switched to the new "
                "replicas",
                "run `kvctl node changes --watch` to wait for the change to finish, then make the "
                "opposite change",
            )
        self.consensus.request_topology(cancel_change(current), cancel_reason="canceled on request")
        return self.on_changes(arguments, now)

    def on_configured(self, request: ConfiguredRequest, now: Instant) -> ChangesAnswer:
        """Stop waiting for discarded nodes to confirm the topology."""
        self.consensus.topology_log.retain_configured(request.names)
        return self.on_changes(request, now)

    def on_lost(self, request: LostRequest, now: Instant) -> ChangesAnswer:
        """Propose marking nodes as permanently lost. Raises `InvalidRequestError`."""
        current = self._topology_for(recovery=request.force_from is not None)
        _require_members(current, (*request.names, *request.new_disks))
        running = [name for name in request.names if self.liveness.can_reach(name)]
        if running:
            raise InvalidRequestError(
                f"cannot mark a running node as lost: {', '.join(running)}",
                "omit --lost so that the data is handed off first",
            )
        are_lost = all(current.by_name[name].lost for name in request.names)
        are_admitted = all(current.has_disk(*disk) for disk in request.new_disks.items())
        if are_lost and are_admitted and not request.above:
            return self.on_changes(request, now)
        readmits = request.force_from is not None and not current.lost.isdisjoint(request.new_disks)
        if all(voter.name in request.names for voter in current.voters) and not readmits:
            raise InvalidRequestError("cannot mark every voting member as lost")
        if request.force_from is None:
            self.consensus.request_topology(declare_lost(current, request.names))
        elif request.force_from != self.consensus.topology_log.epoch:
            raise _topology_changing_error("the node's topology differs from that of its peers")
        else:
            forced = force_lost(current, request.names, request.new_disks, request.above)
            if forced.epoch > FORCED_EPOCH_MAX:
                raise InvalidRequestError(
                    "the cluster has run out of epochs for forced membership changes",
                    "run `kvctl backup DIR`, and restore the backup into a new cluster",
                )
            self.consensus.force(forced, now)
        return self.on_changes(request, now)


def _topology_changing_error(message: str) -> UnavailableError:
    return UnavailableError(message, "try again", cause=FailureCause.TOPOLOGY_CHANGING)


def _silent_peers_error(names: Sequence[str]) -> UnavailableError:
    return UnavailableError(
        f"cannot reach {', '.join(names)}",
        "resume any paused nodes and heal any network faults, then try again",
        cause=FailureCause.SILENT_PEER,
    )


def _previews_force_removal(request: ChangeRequest) -> bool:
    return request.gives_up and request.commit is None


def _require_members(current: ClusterMap, names: Collection[str]) -> None:
    """Raise `InvalidRequestError` if any of `names` is not a member of the cluster."""
    unknown = sort_names(set(names) - current.by_name.keys())
    if unknown:
        raise InvalidRequestError(f"not a member of the cluster: {', '.join(unknown)}")


def _build_joining_server(current: ClusterMap, new: NewMember, *, is_plan: bool) -> RingNode:
    """Return the topology entry for a joining node, or raise `InvalidRequestError`."""
    if new.name in current.by_name:
        raise InvalidRequestError(f"{new.name} is already a member of the cluster")
    if new.uuid in current.removed:
        raise InvalidRequestError(
            f"the data directory of {new.name} belongs to a node that was removed from the cluster",
            f"run `kvctl wipe {new.name}` to erase it",
        )
    if not new.uuid and not is_plan:
        raise InvalidRequestError(f"cannot add {new.name}: its disk ID is unknown")
    return RingNode(
        new.name,
        new.uuid or f"planned {new.name}",
        capacity=new.capacity,
        zone=new.zone,
        dc=new.center,
        host=new.host,
        ports=new.ports,
    )
