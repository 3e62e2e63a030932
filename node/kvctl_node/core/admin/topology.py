"""Admin commands that plan, start, cancel and monitor membership changes.

The node that receives the command computes the plan. A plan's version identifies the topology that
the plan is based on, so any node can apply the plan while that topology is active.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

import msgspec
from msgspec import structs

from kvctl_node.consensus.coordinator import Agreement
from kvctl_node.errors import InvalidRequestError, UnavailableError
from kvctl_node.membership.peer_liveness import PeerLiveness
from kvctl_node.ports import Instant
from kvctl_node.ports.admin_commands import AdminCommands
from kvctl_node.protocol.admin_messages import (
    ASK_AGAIN,
    CANCEL,
    CHANGE,
    CHANGES,
    LOST,
    ChangeRequest,
    ChangesAnswer,
    LostRequest,
    NewMember,
    NoArguments,
    PlanAnswer,
    ShareChange,
)
from kvctl_node.replication.handoff.cleanup import StrayCopies
from kvctl_node.replication.replica.local_replica import Replica
from kvctl_node.ring.node_spec import Server
from kvctl_node.topology.active import QuorumDefaults, RingInForce
from kvctl_node.topology.addresses import Addresses
from kvctl_node.topology.cluster_map import ClusterMap, Phase, can_decide
from kvctl_node.topology.planning import Plan, make_plan
from kvctl_node.topology.transitions import cancel, declare_lost, force_lost


class ChangeRequests(msgspec.Struct, frozen=True):
    """Handlers for the `changes`, `change`, `cancel` and `lost` admin commands."""

    agreement: Agreement
    ring: RingInForce
    quorum: QuorumDefaults
    replica: Replica
    liveness: PeerLiveness
    strays: StrayCopies
    addresses: Addresses

    def register(self, admin: AdminCommands) -> None:
        """Register the membership change commands with `admin`."""
        admin.register(CHANGES, self.on_changes)
        admin.register(CHANGE, self.on_change)
        admin.register(CANCEL, self.on_cancel)
        admin.register(LOST, self.on_lost)

    # ------------------------------------------------------------ progress

    def on_changes(self, arguments: object, now: Instant) -> ChangesAnswer:
        """Return the newest topology known to this node and the node's progress toward it."""
        consensus = self.agreement
        newest = consensus.chain.newest
        gaining = self.replica.gaining
        keys, size_bytes = self._held()
        return ChangesAnswer(
            epoch=consensus.chain.epoch,
            phase=newest.phase.name.lower(),
            pending=newest.has_work,
            uuid=consensus.uuid,
            members={member.name: member.uuid for member in newest.members},
            standing={member.name: member.standing.name.lower() for member in newest.members},
            lost=tuple(member.name for member in newest.members if member.lost),
            waits=consensus.waits,
            gaining=len(gaining),
            gained=len(self.ring.gained),
            owned=len(self.ring.map.partitions_of(self.ring.name)),
            keys=keys,
            bytes=size_bytes,
            since_ms=round(max(0.0, now.monotonic_s - consensus.learned_s) * 1000),
            clean=self.strays.is_clean,
            in_doubt=consensus.chain.in_doubt,
            removed=consensus.is_removed,
            may_stop=consensus.may_stop(),
            lacking=tuple(sorted(gaining)),
            arrived=self.replica.merkle.undeleted_in(gaining),
            capacities={member.name: member.capacity for member in newest.members},
            voting=consensus.is_voting,
        )

    def _held(self) -> tuple[int, int]:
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
        current = self._acting_by()
        _check_known(current, {*request.capacities, *request.remove})
        self._refuse_while_in_doubt(current, request)
        joiners = [
            _joining(current, member, is_plan=request.commit is None) for member in request.add
        ]
        self.addresses.expect(joiners)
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
            if plan.alters:
                self.agreement.ask_for(plan.first_map)
        return self._document(plan)

    def _plan(self, current: ClusterMap, servers: Sequence[Server]) -> Plan:
        """Return a plan for moving to `servers`, based on the node's current default R and W."""
        plan, defaults = make_plan(current, servers), self.quorum
        placement = current.old
        if plan.goal.placement.n == placement.n and (placement.r, placement.w) != (
            defaults.r,
            defaults.w,
        ):
            plan = make_plan(current, servers, quorum=defaults.config)
        return plan

    def _acting_by(self) -> ClusterMap:
        """Return the newest topology, or raise `UnavailableError` if it is not active yet."""
        chain = self.agreement.chain
        if chain.in_force is None or chain.in_force is not chain.newest:
            raise UnavailableError("the node is switching to a newer topology", ASK_AGAIN)
        return chain.newest

    def _refuse_while_in_doubt(self, current: ClusterMap, request: ChangeRequest) -> None:
        """Raise `UnavailableError` unless the cluster is healthy enough for the change.

        Moved ranges are verified against their replicas, so the replicas must be reachable and
        authoritative. A data center that the change does not affect may be unreachable, as long as
        the reachable nodes form a majority both before and after the change.
        """
        members, leaving = current.by_name, request.remove
        joining = {member.name for member in request.add}
        affected_dcs = {members[name].center for name in (*request.capacities, *leaving)}
        affected_dcs.update(member.center for member in request.add)
        unreachable = {name for name in members if not self.liveness.can_reach(name)}
        if any(members[name].center not in affected_dcs for name in unreachable):
            voters = {member.name for member in current.voters}
            for electorate in (voters, voters.difference(leaving) | joining):
                self._refuse_without_majority(sorted(electorate), electorate - unreachable)
        force_removed = leaving if request.gives_up and request.commit is None else ()
        lost = {*current.lost, *force_removed}
        blocking = sorted(
            name for name in unreachable - lost if members[name].center in affected_dcs
        )
        if blocking:
            hint = "start the stopped nodes first; run `kvctl status` to see their state"
            if set(blocking) <= set(leaving):
                hint = (
                    "start the stopped nodes so that they can hand off their data, or use --lost "
                    "to force-remove them"
                )
            raise UnavailableError(f"cannot reach {', '.join(blocking)}", hint)
        if lost - set(leaving):
            raise UnavailableError(
                f"the cluster has nodes that are marked as lost: {', '.join(sorted(lost))}",
                "remove or replace the lost nodes first",
            )
        if self.replica.unproven:
            raise UnavailableError(
                f"{self.ring.name} is still rebuilding", "run `kvctl wait converged`, then retry"
            )
        if self.agreement.knows_new_disk and not force_removed:
            raise UnavailableError(
                "a node has a new disk and cannot vote on membership changes yet",
                "make sure all nodes are running and retry shortly; run `kvctl node changes` to "
                "see which node is affected",
            )

    def _refuse_without_majority(self, voters: Sequence[str], there: Collection[str]) -> None:
        """Raise `UnavailableError` if the reachable voters cannot reach consensus."""
        if not can_decide(voters, there):
            advice = "make the change from the majority side of the network partition"
            if 2 * len(there) == len(voters):
                advice = (
                    f"make the change from the side that includes {voters[0]}, which breaks the tie"
                )
            raise UnavailableError(
                f"membership changes require a majority of the {len(voters)} nodes, but "
                f"{self.ring.name} can reach only {len(there)}",
                f"{advice}; both sides continue to serve data",
            )

    def _document(self, plan: Plan) -> PlanAnswer:
        """Return the response for a plan, with key and byte counts extrapolated from this node."""
        keys, size_bytes = self._held()
        owned = len(self.ring.map.partitions_of(self.ring.name))
        share = plan.copies / owned if owned else 0.0
        goal = plan.goal.placement
        return PlanAnswer(
            version=plan.version,
            epoch=plan.current.epoch,
            moves=plan.copies,
            keys=round(share * keys),
            bytes=round(share * size_bytes),
            shares={
                name: ShareChange(*before_and_after)
                for name, before_and_after in plan.shares().items()
            },
            alters=plan.alters,
            quorum=(goal.n, goal.r, goal.w),
        )

    # ------------------------------------------------------------ cancellation and lost nodes

    def on_cancel(self, arguments: NoArguments, now: Instant) -> ChangesAnswer:
        """Roll back the change in progress. Raises `InvalidRequestError` if that is impossible."""
        current = self._acting_by()
        if not current.has_work and self.agreement.is_voting:
            raise InvalidRequestError(
                "cannot cancel yet: the nodes are still voting on a membership change",
                "try again once a majority of the nodes can reach each other",
            )
        if not current.has_work:
            raise InvalidRequestError("no membership change is in progress")
        if current.phase == Phase.SWITCHED:
            raise InvalidRequestError(
                "cannot cancel the membership change: reads have already switched to the new "
                "replicas",
                "wait for it to finish with `kvctl node changes --watch`, then reverse it",
            )
        self.agreement.ask_for(cancel(current), gives_up="canceled on request")
        return self.on_changes(arguments, now)

    def on_lost(self, request: LostRequest, now: Instant) -> ChangesAnswer:
        """Propose marking nodes as permanently lost. Raises `InvalidRequestError`."""
        current = self._acting_by()
        _check_known(current, (*request.names, *request.new_disks))
        running = [name for name in request.names if self.liveness.can_reach(name)]
        if running:
            raise InvalidRequestError(
                f"cannot mark a running node as lost: {', '.join(running)}",
                "omit --lost so that the data is handed off first",
            )
        are_lost = all(current.by_name[name].lost for name in request.names)
        if are_lost and all(current.lists(*disk) for disk in request.new_disks.items()):
            return self.on_changes(request, now)
        if request.force_from is None:
            self.agreement.ask_for(declare_lost(current, request.names))
        elif request.force_from != current.epoch:
            raise UnavailableError("the node's topology differs from that of its peers", ASK_AGAIN)
        else:
            self.agreement.force(force_lost(current, request.names, request.new_disks), now)
        return self.on_changes(request, now)


def _check_known(current: ClusterMap, names: Collection[str]) -> None:
    """Raise `InvalidRequestError` if any of `names` is not a member of the cluster."""
    unknown = sorted(set(names) - current.by_name.keys())
    if unknown:
        raise InvalidRequestError(f"not a member of the cluster: {', '.join(unknown)}")


def _joining(current: ClusterMap, new: NewMember, *, is_plan: bool) -> Server:
    """Return the topology entry for a joining node, or raise `InvalidRequestError`."""
    if new.name in current.by_name:
        raise InvalidRequestError(f"{new.name} is already a member of the cluster")
    if new.uuid in current.removed:
        raise InvalidRequestError(
            f"the disk of {new.name} belongs to a node that was removed from the cluster",
            f"run `kvctl wipe {new.name}` to erase it",
        )
    if not new.uuid and not is_plan:
        raise InvalidRequestError(f"cannot add {new.name}: its disk ID is unknown")
    return Server(**structs.asdict(new) | {"uuid": new.uuid or f"planned {new.name}"})
