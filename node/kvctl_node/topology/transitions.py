"""The legal transitions from one topology to the next.

           begin_change         switch_reads          finish_change
    STABLE ───────────▶ PENDING ───────────▶ SWITCHED ───────────▶ STABLE
    (old)  ◀─────────── (old, new)           (old, new)            (new, now old)
           cancel_change

Bootstrap and decommission both follow this sequence. Two more transitions are legal in any phase:
`declare_lost` (a disk will never return) and `admit_disk` (a member has a new disk). A change
cannot be canceled in SWITCHED, because reads already rely on the new replica sets alone.

Each transition is a function of the previous topology and a few arguments. An acceptor can
therefore recompute a proposed topology and compare the two (`transition_error`). It does not need
to trust the proposer, and it never accepts a topology that does not extend its own.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Final

from msgspec import structs

from kvctl_node.ring.node_spec import MemberRole, RingNode
from kvctl_node.topology.cluster_map import ClusterMap, Goal, Phase
from kvctl_node.topology.next_change import next_placement
from kvctl_node.topology.placement import ReplicaPlacement

FORCED_EPOCH_GAP: Final = 1 << 20
"""The epoch jump of a forced topology, far larger than any cluster reaches through consensus."""
FORCED_EPOCH_MAX: Final = (1 << 32) - FORCED_EPOCH_GAP
"""The highest epoch that leaves room for later changes, because a ring epoch has 32 bits."""


def begin_change(
    current: ClusterMap,
    goal: Goal,
    joiners: Iterable[RingNode] = (),
    *,
    may_keep_lost: bool = False,
) -> ClusterMap:
    """Start the first or next change toward `goal` (STABLE → PENDING).

    `joiners` are the nodes in the goal that are not members yet, and they begin to bootstrap.
    Members that are not in the goal and own nothing after this change are decommissioned.
    """
    epoch, joiners = current.epoch + 1, tuple(joiners)
    old = _with_weakest_quorums(current.old, goal.placement)
    dc_by_node = {**current.dc_by_node, **{node.name: node.dc for node in joiners if node.dc}}
    new = next_placement(old, goal.placement, current.lost, dc_by_node, may_keep_lost=may_keep_lost)
    staying = new.owners() | {server.name for server in goal.servers}
    members = [
        member if member.name in staying else structs.replace(member, role=MemberRole.LEAVING)
        for member in current.members
    ]
    members += [
        structs.replace(node, role=MemberRole.JOINING, joined_epoch=epoch) for node in joiners
    ]
    return _next_ring_epoch(
        current,
        phase=Phase.PENDING,
        members=tuple(sorted(members, key=attrgetter("name"))),
        old=old,
        new=new,
        goal=goal,
    )


def _with_weakest_quorums(old: ReplicaPlacement, goal: ReplicaPlacement) -> ReplicaPlacement:
    """Return the old placement with the smallest R and W that may have been in use.

    An operator can change R and W at run time, and the topology records the new values only with
    the next change. With a smaller W, streaming must consult more replicas to find every write.
    With a smaller R, fewer lagging replicas are enough to cause a stale read.
    """
    if old.n != goal.n:
        return old
    return structs.replace(old, r=min(old.r, goal.r), w=min(old.w, goal.w))


def cancel_change(current: ClusterMap) -> ClusterMap:
    """Roll back a PENDING change and drop its joining nodes.

    In the STABLE phase, clear the goal instead.
    """
    members = _voters_without(current, MemberRole.JOINING)
    return _next_ring_epoch(current, phase=Phase.STABLE, members=members, new=None, goal=None)


def switch_reads(current: ClusterMap) -> ClusterMap:
    """Switch reads to the new replica sets (PENDING → SWITCHED)."""
    return _next_ring_epoch(current, phase=Phase.SWITCHED)


def finish_change(current: ClusterMap) -> ClusterMap:
    """Complete the change (SWITCHED → STABLE): joiners become voters and leavers are removed.

    The goal stays in the topology until it is reached. At that point the members take their
    capacities and zones from the goal.
    """
    new, goal = current.new, current.goal
    assert new is not None and goal is not None, (
        "a switched topology must have pending replicas and a goal"
    )
    members = _voters_without(current, MemberRole.LEAVING)
    if new == goal.placement:
        goal_nodes = {server.name: server for server in goal.servers}
        members = tuple(
            structs.replace(
                member, capacity=goal_nodes[member.name].capacity, zone=goal_nodes[member.name].zone
            )
            for member in members
        )
        goal = None
    return _next_ring_epoch(
        current, phase=Phase.STABLE, members=members, old=new, new=None, goal=goal
    )


def _voters_without(current: ClusterMap, removed_role: MemberRole) -> tuple[RingNode, ...]:
    """Return the members that do not have `removed_role`, all as voters."""
    return tuple(
        structs.replace(member, role=MemberRole.VOTER)
        for member in current.members
        if member.role != removed_role
    )


def declare_lost(current: ClusterMap, names: Collection[str]) -> ClusterMap:
    """Mark the disks of these members as permanently lost, which removes their votes.

    This transition itself still needs the original quorum. Otherwise, both halves of a network
    partition could make themselves a majority by declaring the other half lost.
    """
    members = [
        structs.replace(member, lost=member.lost or member.name in names)
        for member in current.members
    ]
    return _next_epoch(current, members=tuple(members))


def force_lost(
    current: ClusterMap, names: Collection[str], new_disks: Mapping[str, str], above: int = 0
) -> ClusterMap:
    """Apply `declare_lost` and `admit_disk` on an operator's authority, without a quorum.

    The epoch jumps past any topology that the lost nodes may have decided among themselves, whether
    they started from `current` or from the epoch `above`.
    """
    forced = declare_lost(current, names)
    for name, uuid in sorted(new_disks.items()):
        forced = admit_disk(forced, name, uuid)
    return structs.replace(forced, epoch=forced_epoch(max(current.epoch, above)))


def forced_epoch(above: int) -> int:
    """Return an epoch that no sequence of votes reaches from the epoch `above`."""
    return above + FORCED_EPOCH_GAP


def outranks(epoch: int, other: int) -> bool:
    """Return whether the topology at `epoch` builds on a later forced one than that at `other`.

    A topology that builds on any forced one outranks epoch 0.
    """
    return epoch // FORCED_EPOCH_GAP > other // FORCED_EPOCH_GAP


def admit_disk(current: ClusterMap, name: str, uuid: str) -> ClusterMap:
    """Register a member's new disk, which takes over the vote of the old disk for good."""
    admitted = structs.replace(
        current.by_name[name], uuid=uuid, joined_epoch=current.epoch + 1, lost=False
    )
    members = [admitted if member.name == name else member for member in current.members]
    return _next_epoch(current, members=tuple(members))


def disregards(later: ClusterMap, earlier: ClusterMap, name: str, uuid: str) -> bool:
    """Return whether `later` disregards what a member's disk has done under `earlier`.

    Either the disk was removed without handing off its data, or it was admitted or given its ranges
    in a history that `later` does not continue.
    """
    if not earlier.has_disk(name, uuid):
        return False
    before, after = earlier.by_name[name], later.by_name.get(name)
    if uuid in later.removed:
        has_drained = before.role == MemberRole.LEAVING and earlier.phase == Phase.SWITCHED
        is_canceled = before.role == MemberRole.JOINING and earlier.phase == Phase.PENDING
        return before.lost or not (has_drained or is_canceled)
    if after is None or later.ring_epoch < earlier.ring_epoch:
        return True
    return (before.uuid, before.joined_epoch) != (after.uuid, after.joined_epoch)


def transition_error(current: ClusterMap, proposed: ClusterMap) -> str:
    """Return the reason why `proposed` may not follow `current`, or "" if it may."""
    if proposed.epoch != current.epoch + 1:
        return f"epoch {proposed.epoch} does not follow {current.epoch}"
    if proposed.previous_hash != current.hash:
        return "it is based on a different topology"
    if any(proposed == candidate for candidate in _successors(current, proposed)):
        return next(proposed.validation_errors(), "")
    return f"it is not a valid transition from phase {current.phase.name}"


def _successors(current: ClusterMap, proposed: ClusterMap) -> Iterator[ClusterMap]:
    """Yield the legal successors of `current`, taking transition arguments from `proposed`."""
    known, goal = current.by_name, proposed.goal
    match current.phase, proposed.phase:
        case Phase.STABLE, Phase.PENDING:
            joiners = [member for member in proposed.members if member.name not in known]
            is_allowed = all(member.uuid not in current.removed for member in joiners)
            if is_allowed and goal is not None and current.goal in (None, goal):
                yield begin_change(current, goal, joiners)
                # Paxos must be able to decide a step that was accepted before an upgrade.
                yield begin_change(current, goal, joiners, may_keep_lost=True)
        case Phase.PENDING, Phase.SWITCHED:
            yield switch_reads(current)
        case Phase.SWITCHED, Phase.STABLE:
            yield finish_change(current)
        case Phase.PENDING, Phase.STABLE:
            yield cancel_change(current)
        case before, after if before == after:
            if before == Phase.STABLE and current.goal is not None:
                yield cancel_change(current)
            if proposed.lost - current.lost:
                yield declare_lost(current, proposed.lost)
            for member in proposed.members:
                is_new = member.name in known and member.uuid != known[member.name].uuid
                if is_new and member.uuid not in current.removed:
                    yield admit_disk(current, member.name, member.uuid)


def _next_ring_epoch(current: ClusterMap, **changes: object) -> ClusterMap:
    """Return the next topology for a transition that changes how reads or writes are routed."""
    return _next_epoch(current, ring_epoch=current.epoch + 1, ring_previous=current.hash, **changes)


def _next_epoch(current: ClusterMap, **changes: object) -> ClusterMap:
    """Return the next topology, with `changes` applied and departed disks marked as removed."""
    after = structs.replace(current, epoch=current.epoch + 1, previous_hash=current.hash, **changes)
    departed = {member.uuid for member in current.members} - {
        member.uuid for member in after.members
    }
    return structs.replace(after, removed=tuple(sorted({*current.removed, *departed})))
