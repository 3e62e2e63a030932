"""What people ask of the members: plans, changes that were planned, and how far one has come.

The node that is asked computes the plan. The version of a plan names the map that it was made from,
so any node can carry it out as long as that map is in force.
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
    """Answers `changes`, `change`, `cancel` and `lost`."""

    agreement: Agreement
    ring: RingInForce
    quorum: QuorumDefaults
    replica: Replica
    liveness: PeerLiveness
    strays: StrayCopies
    addresses: Addresses

    def register(self, admin: AdminCommands) -> None:
        """Offer the commands."""
        admin.register(CHANGES, self.on_changes)
        admin.register(CHANGE, self.on_change)
        admin.register(CANCEL, self.on_cancel)
        admin.register(LOST, self.on_lost)

    # ------------------------------------------------------------ how far it has come

    def on_changes(self, arguments: object, now: Instant) -> ChangesAnswer:
        """What this node knows of the map, and what it has done for it."""
        agreement = self.agreement
        newest = agreement.chain.newest
        gaining = self.replica.gaining
        keys, size_bytes = self._held()
        return ChangesAnswer(
            epoch=agreement.chain.epoch,
            phase=newest.phase.name.lower(),
            pending=newest.has_work,
            uuid=agreement.uuid,
            members={one.name: one.uuid for one in newest.members},
            standing={one.name: one.standing.name.lower() for one in newest.members},
            lost=tuple(one.name for one in newest.members if one.lost),
            waits=agreement.waits,
            gaining=len(gaining),
            gained=len(self.ring.gained),
            owned=len(self.ring.map.partitions_of(self.ring.name)),
            keys=keys,
            bytes=size_bytes,
            since_ms=round(max(0.0, now.monotonic_s - agreement.learned_s) * 1000),
            clean=self.strays.is_clean,
            in_doubt=agreement.chain.in_doubt,
            removed=agreement.is_removed,
            may_stop=agreement.may_stop(),
            lacking=tuple(sorted(gaining)),
            arrived=self.replica.merkle.undeleted_in(gaining),
            capacities={one.name: one.capacity for one in newest.members},
            voting=agreement.is_voting,
        )

    def _held(self) -> tuple[int, int]:
        """About how many keys this node holds in what it owns, and the bytes they take.

        Storage also counts what is outdated or dropped, until a compaction: its bytes are shared
        out among all that it counts.
        """
        stats = self.replica.storage.stats()
        owned = self.ring.map.partitions_of(self.ring.name)
        keys = self.replica.merkle.key_estimate(owned, stats.keys_estimate)
        stored_bytes = stats.memtable_bytes + stats.sstable_bytes
        return keys, stored_bytes * keys // max(1, stats.keys_estimate)

    # ------------------------------------------------------------ plans

    def on_change(self, request: ChangeRequest, now: Instant) -> PlanAnswer:
        """The plan, begun if its version was given.

        Raises `ConfigError`, `InvalidRequestError`, `UnavailableError`.
        """
        current = self._acting_by()
        _check_known(current, {*request.capacities, *request.remove})
        self._refuse_while_in_doubt(current, request)
        joiners = [_joining(current, one, is_plan=request.commit is None) for one in request.add]
        self.addresses.expect(joiners)
        staying = [one for one in current.members if one.name not in request.remove]
        plan = self._plan(
            current,
            [
                structs.replace(one, capacity=request.capacities.get(one.name, one.capacity))
                for one in (*staying, *joiners)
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
        """The plan, with the R and W that are in force now."""
        plan, asked = make_plan(current, servers), self.quorum
        row = current.old
        if plan.goal.placement.n == row.n and (row.r, row.w) != (asked.r, asked.w):
            plan = make_plan(current, servers, quorum=asked.config)
        return plan

    def _acting_by(self) -> ClusterMap:
        """The newest map, by which this node acts. Raises `UnavailableError`."""
        chain = self.agreement.chain
        if chain.in_force is None or chain.in_force is not chain.newest:
            raise UnavailableError("the node is switching to a newer topology", ASK_AGAIN)
        return chain.newest

    def _refuse_while_in_doubt(self, current: ClusterMap, request: ChangeRequest) -> None:
        """Refuse if owners are in doubt: moved partitions are compared with their owners.

        Data centers in which nothing changes may be away, as long as those who are left can decide,
        now and after the change.
        """
        members, leaving = current.by_name, request.remove
        joining = {one.name for one in request.add}
        centers = {members[name].center for name in (*request.capacities, *leaving)}
        centers.update(one.center for one in request.add)
        away = {name for name in members if not self.liveness.can_reach(name)}
        if any(members[name].center not in centers for name in away):
            voters = {one.name for one in current.voters}
            for deciding in (voters, voters.difference(leaving) | joining):
                self._refuse_without_majority(sorted(deciding), deciding - away)
        given_up = leaving if request.gives_up and request.commit is None else ()
        lost = {*current.lost, *given_up}
        gone = sorted(name for name in away - lost if members[name].center in centers)
        if gone:
            hint = "start the stopped nodes first; run `kvctl status` to see their state"
            if set(gone) <= set(leaving):
                hint = (
                    "start the stopped nodes so that they can hand off their data, or use --lost "
                    "to force-remove them"
                )
            raise UnavailableError(f"cannot reach {', '.join(gone)}", hint)
        if lost - set(leaving):
            raise UnavailableError(
                f"the cluster has nodes that are marked as lost: {', '.join(sorted(lost))}",
                "remove or replace the lost nodes first",
            )
        if self.replica.unproven:
            raise UnavailableError(
                f"{self.ring.name} is still rebuilding", "run `kvctl wait converged`, then retry"
            )
        if self.agreement.knows_new_disk and not given_up:
            raise UnavailableError(
                "a node has a new disk and cannot vote on membership changes yet",
                "make sure all nodes are running and retry shortly; run `kvctl node changes` to "
                "see which node is affected",
            )

    def _refuse_without_majority(self, voters: Sequence[str], there: Collection[str]) -> None:
        """Refuse if the members that can be reached could not decide."""
        if not can_decide(voters, there):
            deciding = "make the change from the majority side of the network partition"
            if 2 * len(there) == len(voters):
                deciding = (
                    f"make the change from the side that includes {voters[0]}, which breaks the tie"
                )
            raise UnavailableError(
                f"membership changes require a majority of the {len(voters)} nodes, but "
                f"{self.ring.name} can reach only {len(there)}",
                f"{deciding}; both sides continue to serve data",
            )

    def _document(self, plan: Plan) -> PlanAnswer:
        """Keys and bytes are estimated from what this node holds."""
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
            shares={name: ShareChange(*both) for name, both in plan.shares().items()},
            alters=plan.alters,
            quorum=(goal.n, goal.r, goal.w),
        )

    # ------------------------------------------------------------ other steps

    def on_cancel(self, arguments: NoArguments, now: Instant) -> ChangesAnswer:
        """Take the change under way back. Raises `InvalidRequestError` if it is too late."""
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
        """Propose that these disks never return. Raises `InvalidRequestError`."""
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
    """Raises `InvalidRequestError` for names that are no members."""
    strangers = sorted(set(names) - current.by_name.keys())
    if strangers:
        raise InvalidRequestError(f"not a member of the cluster: {', '.join(strangers)}")


def _joining(current: ClusterMap, new: NewMember, *, is_plan: bool) -> Server:
    """The entry of a server that joins. Raises `InvalidRequestError`."""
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
