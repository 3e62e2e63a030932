"""The steps from one map to the next, and the test of whether a map may follow another.

              begin                switch                 finish
    STABLE ───────────▶ PENDING ───────────▶ SWITCHED ───────────▶ STABLE
    (old)  ◀─────────── (old, new)           (old, new)            (new, now old)
              cancel

In any phase, besides: `declare_lost` (a disk never returns) and `admit_disk` (a member has a new
one). There is no way back from SWITCHED: reads have begun to rely on the new rows alone.

Each step is a function of the map before and a few arguments. So a node that is asked to accept a
map computes what the map should be, and compares (`why_illegal`). It need not trust the proposer,
and it never accepts a map that follows another one than its own.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from operator import attrgetter
from typing import Final

from msgspec import structs

from kvctl_node.ring.node_spec import Server, Standing
from kvctl_node.topology.cluster_map import ClusterMap, Goal, Phase
from kvctl_node.topology.next_change import toward
from kvctl_node.topology.placement import Placement

FORCED_EPOCHS: Final = 1 << 20
"""Far more epochs than a cluster ever decides."""


def begin(current: ClusterMap, goal: Goal, joiners: Iterable[Server] = ()) -> ClusterMap:
    """STABLE → PENDING: the first change on the way to a goal, or the next one.

    `joiners`: servers of the goal that are no members yet. Members that own nothing any more, and
    are not in the goal, leave.
    """
    epoch, joiners = current.epoch + 1, tuple(joiners)
    old = _weakest(current.old, goal.placement)
    centers = {**current.centers, **{one.name: one.center for one in joiners if one.center}}
    new = toward(old, goal.placement, current.lost, centers)
    stay = new.owners() | {server.name for server in goal.servers}
    members = [
        member if member.name in stay else structs.replace(member, standing=Standing.LEAVING)
        for member in current.members
    ]
    members += [
        structs.replace(one, standing=Standing.JOINING, joined_epoch=epoch) for one in joiners
    ]
    return _ring_after(
        current,
        phase=Phase.PENDING,
        members=tuple(sorted(members, key=attrgetter("name"))),
        old=old,
        new=new,
        goal=goal,
    )


def _weakest(old: Placement, goal: Placement) -> Placement:
    """The old rows with the smallest R and W that may have been in use there.

    People may set both while the cluster runs, and the map learns of it with the next change. What
    fewer had to acknowledge has to be looked for at more owners, and whoever needs fewer answers is
    misled by fewer stragglers.
    """
    if old.n != goal.n:
        return old
    return structs.replace(old, r=min(old.r, goal.r), w=min(old.w, goal.w))


def cancel(current: ClusterMap) -> ClusterMap:
    """PENDING → STABLE(old), without those who were joining; or STABLE without a further goal."""
    members = _without(current, Standing.JOINING)
    return _ring_after(current, phase=Phase.STABLE, members=members, new=None, goal=None)


def switch(current: ClusterMap) -> ClusterMap:
    """PENDING → SWITCHED."""
    return _ring_after(current, phase=Phase.SWITCHED)


def finish(current: ClusterMap) -> ClusterMap:
    """SWITCHED → STABLE(new): joiners vote, leavers are gone.

    The goal stays on the map until it is reached; then its servers are what it says of them.
    """
    new, goal = current.new, current.goal
    assert new is not None and goal is not None, (
        "a switched topology must have pending replicas and a goal"
    )
    members = _without(current, Standing.LEAVING)
    if new == goal.placement:
        wanted = {server.name: server for server in goal.servers}
        members = tuple(
            structs.replace(one, capacity=wanted[one.name].capacity, zone=wanted[one.name].zone)
            for one in members
        )
        goal = None
    return _ring_after(current, phase=Phase.STABLE, members=members, old=new, new=None, goal=goal)


def _without(current: ClusterMap, gone: Standing) -> tuple[Server, ...]:
    """The members once nobody joins or leaves: those of this standing are none any more."""
    return tuple(
        structs.replace(one, standing=Standing.VOTER)
        for one in current.members
        if one.standing != gone
    )


def declare_lost(current: ClusterMap, names: Collection[str]) -> ClusterMap:
    """The disks of these members never return: from the next map on they have no vote.

    On this step itself the quorum is what it was. Half of the voters cannot make themselves a
    majority by declaring the other half lost, on both sides of a split.
    """
    members = [structs.replace(one, lost=one.lost or one.name in names) for one in current.members]
    return _after(current, members=tuple(members))


def force_lost(
    current: ClusterMap, names: Collection[str], new_disks: Mapping[str, str]
) -> ClusterMap:
    """As `declare_lost` and `admit_disk`, where too few are left to decide it: a person does.

    The epoch leaps ahead of whatever the lost ones may have decided among themselves.
    """
    forced = declare_lost(current, names)
    for name, uuid in sorted(new_disks.items()):
        forced = admit_disk(forced, name, uuid)
    return structs.replace(forced, epoch=current.epoch + FORCED_EPOCHS)


def admit_disk(current: ClusterMap, name: str, uuid: str) -> ClusterMap:
    """A member has a new disk: that one votes from the next map on, the former never again."""
    admitted = structs.replace(
        current.by_name[name], uuid=uuid, joined_epoch=current.epoch + 1, lost=False
    )
    members = [admitted if one.name == name else one for one in current.members]
    return _after(current, members=tuple(members))


def why_illegal(current: ClusterMap, proposed: ClusterMap) -> str:
    """Why a map may not follow the current one; "" if it may."""
    if proposed.epoch != current.epoch + 1:
        return f"epoch {proposed.epoch} does not follow {current.epoch}"
    if proposed.previous_hash != current.hash:
        return "it is based on a different topology"
    if any(proposed == candidate for candidate in _successors(current, proposed)):
        return next(proposed.contradictions(), "")
    return f"it is not a valid transition from phase {current.phase.name}"


def _successors(current: ClusterMap, proposed: ClusterMap) -> Iterator[ClusterMap]:
    """What the steps make of the current map, with what the proposed one names as arguments."""
    known, goal = current.by_name, proposed.goal
    match current.phase, proposed.phase:
        case Phase.STABLE, Phase.PENDING:
            joiners = [one for one in proposed.members if one.name not in known]
            is_allowed = all(one.uuid not in current.removed for one in joiners)
            if is_allowed and goal is not None and current.goal in (None, goal):
                yield begin(current, goal, joiners)
        case Phase.PENDING, Phase.SWITCHED:
            yield switch(current)
        case Phase.SWITCHED, Phase.STABLE:
            yield finish(current)
        case Phase.PENDING, Phase.STABLE:
            yield cancel(current)
        case before, after if before == after:
            if before == Phase.STABLE and current.goal is not None:
                yield cancel(current)
            if proposed.lost - current.lost:
                yield declare_lost(current, proposed.lost)
            for one in proposed.members:
                is_new = one.name in known and one.uuid != known[one.name].uuid
                if is_new and one.uuid not in current.removed:
                    yield admit_disk(current, one.name, one.uuid)


def _ring_after(current: ClusterMap, **changes: object) -> ClusterMap:
    """As `_after`, where reads or writes go elsewhere than before."""
    return _after(current, ring_epoch=current.epoch + 1, ring_previous=current.hash, **changes)


def _after(current: ClusterMap, **changes: object) -> ClusterMap:
    """The current map with these fields changed, one epoch on. Disks that are members no more are
    refused for good."""
    after = structs.replace(current, epoch=current.epoch + 1, previous_hash=current.hash, **changes)
    gone = {one.uuid for one in current.members} - {one.uuid for one in after.members}
    return structs.replace(after, removed=tuple(sorted({*current.removed, *gone})))
