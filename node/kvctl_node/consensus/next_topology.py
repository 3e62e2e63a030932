"""The stateless rules that choose the next topology during a membership change.

The driver reads the current topology and the members' reports, and proposes the next topology. It
keeps no state between steps, so another node can take over at any point.

The proposal depends on the state of the cluster:

* If a member has a new disk, the driver admits that disk first, in any phase, so that the voters
  can vote. Lost members come last: readmitting one enlarges the quorum, which may then need the
  votes of the other new disks.
* In PENDING, it switches reads once streaming is done. If streaming cannot finish, it cancels the
  change.
* In SWITCHED, it finishes the change once enough old replicas have switched and every
  decommissioning node has drained.
* In STABLE, if there is a goal, it begins the next change toward that goal.

**Why the switch waits.** An incoming replica has caught up once it has all the data of the replica
that it replaces, and it can then take that replica's place in every quorum. The remaining replicas
may still lack writes if a set loses more replicas than it gains, or if R becomes too small for the
old W. In that case, W replicas of the new set must have caught up. With linearizable keys, a set
that shrinks also needs a majority.

**Why the finish waits (the fence).** Once the topology is stable again, writes go only to the new
replica set. An old replica that has not switched still serves reads for the old set, so at most R -
1 replicas of any old set may be left behind. Even those get a short grace period.

With several data centers, these rules apply both to each full replica set and to its replicas in
each data center (`topology.placement.moves_by_scope`).

The driver never proposes a topology that lacks a responsive quorum of voters, because no successor
to it could be decided.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import msgspec

from kvctl_node.config.data_centers import majority
from kvctl_node.config.node_order import sort_names
from kvctl_node.protocol.admin_messages import Blocker
from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.ring.node_spec import MemberRole
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from kvctl_node.topology.placement import needs_full_catch_up
from kvctl_node.topology.transitions import (
    admit_disk,
    begin_change,
    cancel_change,
    finish_change,
    switch_reads,
)

INCOMING_TIMEOUT_S: Final = 60.0
"""A change is canceled if an incoming replica is unresponsive for this long."""
BLOCKED_WRITES_TIMEOUT_S: Final = 15.0
"""The shorter timeout that applies if writes cannot reach W without the unresponsive nodes."""
STRAGGLER_TIMEOUT_S: Final = 10.0
"""How long to wait for an unresponsive old replica that the fence does not require."""


class MemberReport(msgspec.Struct, frozen=True):
    """A member's latest status, and how long the member has been unresponsive since."""

    status: MapStatus
    silent_s: float


class NextStep(msgspec.Struct, frozen=True):
    """The next topology to propose, or the reasons why there is none yet."""

    proposal: ClusterMap | None
    blockers: tuple[Blocker, ...] = ()
    gives_up: str = ""
    """The human-readable reason why the proposal cancels the change, or "" if it does not."""


def choose_next_topology(
    current: ClusterMap, reports: Mapping[str, MemberReport], *, linearizable: bool = False
) -> NextStep:
    """Choose the next topology to propose. `reports` must have an entry for every member.

    `linearizable` is true if the cluster has linearizable keys.
    """
    step = _next_step(current, reports, linearizable)
    responsive = {
        report.status.uuid for report in reports.values() if report.silent_s < STRAGGLER_TIMEOUT_S
    }
    if step.proposal is not None and not is_quorum(step.proposal, responsive):
        reason = "too few voters of the next topology are responding"
        return NextStep(None, (Blocker(min(current.by_name), reason),))
    return step


def has_new_disk(current: ClusterMap, name: str, status: MapStatus) -> bool:
    """Return whether a member is running on a disk that the topology does not list.

    Reports from before the listed disk was admitted are ignored. Such a report may come from an
    intermediate disk, and admitting that disk would ban the current one permanently.
    """
    return (
        not status.in_doubt
        and name in current.by_name
        and status.epoch >= current.by_name[name].joined_epoch
        and not current.has_disk(name, status.uuid)
        and status.uuid not in current.removed
    )


def _next_step(
    current: ClusterMap, reports: Mapping[str, MemberReport], linearizable: bool
) -> NextStep:
    for name in sorted(reports, key=lambda name: name in current.lost):
        status = reports[name].status
        if has_new_disk(current, name, status):
            return NextStep(admit_disk(current, name, status.uuid))
    if current.phase == Phase.PENDING:
        return _next_step_when_pending(current, reports, linearizable)
    if current.phase == Phase.SWITCHED:
        blockers = tuple(dict.fromkeys(_finish_blockers(current, reports)))
        return NextStep(None, blockers) if blockers else NextStep(finish_change(current))
    if current.goal is not None:
        return NextStep(begin_change(current, current.goal))
    return NextStep(None)


def _next_step_when_pending(
    current: ClusterMap, reports: Mapping[str, MemberReport], linearizable: bool
) -> NextStep:
    blockers = tuple(dict.fromkeys(_switch_blockers(current, reports, linearizable)))
    if not blockers:
        return NextStep(switch_reads(current))
    blockers += tuple(
        Blocker(name, f"{name} is not responding, and its data must be streamed before it leaves")
        for name, member in current.by_name.items()
        if member.role == MemberRole.LEAVING
        and not member.lost
        and reports[name].silent_s >= STRAGGLER_TIMEOUT_S
    )
    cancel_reason = _cancel_reason(current, reports)
    return NextStep(cancel_change(current) if cancel_reason else None, blockers, cancel_reason)


def _cancel_reason(current: ClusterMap, reports: Mapping[str, MemberReport]) -> str:
    """Return the reason why streaming will not finish in time, or "" if it still can.

    A shorter timeout applies if fewer than W members of a new replica set respond. The reason is
    that pending replicas have no fallback nodes, whereas the old replicas can use fallbacks once
    the change is canceled.

    An unreachable data center is ignored if no range moves in it.
    """
    timed_out = [
        name
        for name in sorted(current.incoming_nodes)
        if reports[name].silent_s >= INCOMING_TIMEOUT_S
    ]
    if timed_out:
        return f"no response from {', '.join(timed_out)}"
    silent = {
        name for name, report in reports.items() if report.silent_s >= BLOCKED_WRITES_TIMEOUT_S
    }
    for _, new, changes in current.moves[1:] or current.moves:
        if any(len(set(new.rows[report.partition]) - silent) < new.w for report in changes):
            names = ", ".join(sort_names(silent))
            return (
                f"writes cannot reach their quorum without {names} (no response for "
                f"{BLOCKED_WRITES_TIMEOUT_S:g} s)"
            )
    return ""


def _switch_blockers(
    current: ClusterMap, reports: Mapping[str, MemberReport], linearizable: bool
) -> Iterator[Blocker]:
    """Yield the reasons why reads cannot switch to the new replica sets yet."""
    caught_up = {
        name
        for name, member_report in reports.items()
        if _is_on_topology(current, name, member_report) and member_report.status.whole
    }
    for name in sorted(current.incoming_nodes):
        if name not in caught_up:
            yield Blocker(name, f"{name} has not finished streaming its new ranges")
    for old, new, changes in current.moves:
        needed = max(new.w, majority(new.n)) if linearizable and new.n < old.n else new.w
        for change in changes:
            row = new.rows[change.partition]
            if needs_full_catch_up(old, new, change) and len(caught_up.intersection(row)) < needed:
                reason = f"too few of {', '.join(row)} have caught up with the outgoing replicas"
                yield Blocker(row[0], reason)


def _finish_blockers(current: ClusterMap, reports: Mapping[str, MemberReport]) -> Iterator[Blocker]:
    """Yield the reasons why the old replica sets cannot be retired yet."""
    switched = {name for name, report in reports.items() if _is_on_topology(current, name, report)}
    lost = current.lost
    yield from _fence_blockers(current, reports, switched | lost)
    for name, member in current.by_name.items():
        is_drained = name in lost or (name in switched and reports[name].status.drained)
        if member.role == MemberRole.LEAVING and not is_drained:
            yield Blocker(name, f"{name} still has data to hand off")


def _fence_blockers(
    current: ClusterMap, reports: Mapping[str, MemberReport], switched: Collection[str]
) -> Iterator[Blocker]:
    """Yield a reason for each old replica that may still serve reads and must be waited for."""
    required: set[str] = set()
    stragglers: set[str] = set()
    for old, _, changes in current.moves:
        for change in changes:
            behind = [name for name in old.rows[change.partition] if name not in switched]
            if len(behind) >= old.r:
                required.update(behind)
            stragglers.update(
                name for name in behind if reports[name].silent_s < STRAGGLER_TIMEOUT_S
            )
    for name in sort_names(required | stragglers):
        if name in required:
            yield Blocker(name, f"{name} still serves reads using the previous topology")
        else:
            yield Blocker(name, f"{name} has not switched to the new topology yet")


def _is_on_topology(current: ClusterMap, name: str, report: MemberReport) -> bool:
    """Return whether the member runs on its listed disk and uses the `current` topology.

    Once true, this stays true for the rest of the epoch.
    """
    status = report.status
    is_current = status.hash == current.hash and not status.in_doubt
    return is_current and current.has_disk(name, status.uuid)
