"""What the next map should be: the rules of driving a change, as a function without memory.

The node that drives reads the map and the members' reports, and proposes the next map. It remembers
nothing between two steps, so another node can continue at any point.

    a member has a new disk  ▶ admit it, before anything else and in any phase: voters must be able
                               to vote
    PENDING                  ▶ switch when the gainers are whole; cancel when they never will be
    SWITCHED                 ▶ finish when enough old owners have switched, and leavers are drained
    STABLE with a goal       ▶ begin the next change on the way there

**Why the switch waits.** A gainer is whole when it has everything that the owner it replaces has.
Then it can take that owner's place in every quorum. If a row loses more owners than it gains, or R
becomes smaller than the old W made safe, the remaining owners may lack some writes. In that case W
owners of the new row have to be whole.

**Why the finish waits** (the fence). Once the map is stable again, writes need the new row only. An
old owner that has not switched still answers reads for the old row. So at most R - 1 old owners of
any row may be left behind. Even those get a short time to follow.

With several data centers all this holds twice: for the quorums among all owners of a row, and for
those among its owners in each center (`ownership.topology.placement.moves`).

A map whose voters do not answer is never proposed, because no later map could be decided.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

import msgspec

from kvctl_node.protocol.consensus_messages import MapStatus
from kvctl_node.ring.node_spec import Standing
from kvctl_node.topology.cluster_map import ClusterMap, Phase, is_quorum
from kvctl_node.topology.placement import is_thinner
from kvctl_node.topology.transitions import admit_disk, begin, cancel, finish, switch

JOINER_GONE_S: Final = 60.0
"""A change is cancelled when a gainer has been silent for this time."""
BLOCKING_GONE_S: Final = 15.0
"""The same for new owners of which writes need one that is silent."""
STRAGGLER_GONE_S: Final = 10.0
"""How long a silent old owner is waited for, if the fence does not need it."""


class MemberReport(msgspec.Struct, frozen=True):
    """What a member said of itself last, and how long it has not answered since."""

    status: MapStatus
    silent_s: float


class Driving(msgspec.Struct, frozen=True):
    """The next map, or why there is none yet."""

    proposal: ClusterMap | None
    waits: tuple[str, ...] = ()
    """The members that are waited for, and why, for people."""
    gives_up: str = ""
    """Why the proposal takes the change back, for people; "" if it does not."""


def next_map(current: ClusterMap, reports: Mapping[str, MemberReport]) -> Driving:
    """The next map to propose. `reports`: of every member, by name."""
    driving = _next_step(current, reports)
    answering = {one.status.uuid for one in reports.values() if one.silent_s < STRAGGLER_GONE_S}
    if driving.proposal is not None and not is_quorum(driving.proposal, answering):
        return Driving(None, ("too few voters of the next topology are responding",))
    return driving


def has_new_disk(current: ClusterMap, name: str, status: MapStatus) -> bool:
    """Whether a member acts on a disk that the map does not list.

    A report from before the listed disk was admitted does not show that. It may be of a disk that
    the node had in between; to admit that one would have the present one refused for good.
    """
    return (
        not status.in_doubt
        and name in current.by_name
        and status.epoch >= current.by_name[name].joined_epoch
        and not current.lists(name, status.uuid)
        and status.uuid not in current.removed
    )


def _next_step(current: ClusterMap, reports: Mapping[str, MemberReport]) -> Driving:
    for name, report in reports.items():
        if has_new_disk(current, name, report.status):
            return Driving(admit_disk(current, name, report.status.uuid))
    if current.phase == Phase.PENDING:
        return _after_pending(current, reports)
    if current.phase == Phase.SWITCHED:
        waits = tuple(dict.fromkeys(_holding_the_finish(current, reports)))
        return Driving(None, waits) if waits else Driving(finish(current))
    if current.goal is not None:
        return Driving(begin(current, current.goal))
    return Driving(None)


def _after_pending(current: ClusterMap, reports: Mapping[str, MemberReport]) -> Driving:
    waits = tuple(dict.fromkeys(_holding_the_switch(current, reports)))
    if not waits:
        return Driving(switch(current))
    why = _why_given_up(current, reports)
    return Driving(cancel(current) if why else None, waits, why)


def _why_given_up(current: ClusterMap, reports: Mapping[str, MemberReport]) -> str:
    """Why the new owners will not be whole in time; "" if they may be.

    It is given up sooner if fewer than W owners of some new row answer. Nobody stands in for them;
    without the change, others may stand in for the old owners. Another data center that is cut off
    does not count: nothing moves there.
    """
    gone = [name for name in sorted(current.gainers) if reports[name].silent_s >= JOINER_GONE_S]
    if gone:
        return f"no response from {', '.join(gone)}"
    silent = {name for name, one in reports.items() if one.silent_s >= BLOCKING_GONE_S}
    for _, new, changes in current.moves[1:] or current.moves:
        if any(len(set(new.rows[one.partition]) - silent) < new.w for one in changes):
            names = ", ".join(sorted(silent))
            return (
                f"writes cannot reach their quorum without {names} (no response for "
                f"{BLOCKING_GONE_S:g} s)"
            )
    return ""


def _holding_the_switch(current: ClusterMap, reports: Mapping[str, MemberReport]) -> Iterator[str]:
    """Why reads must not go to the new rows yet."""
    whole = {
        name for name, one in reports.items() if _follows(current, name, one) and one.status.whole
    }
    for name in sorted(current.gainers):
        if name not in whole:
            yield f"{name} has not finished streaming its new ranges"
    for old, new, changes in current.moves:
        for change in changes:
            row = new.rows[change.partition]
            if is_thinner(old, new, change) and len(whole.intersection(row)) < new.w:
                yield f"too few of {', '.join(row)} have caught up with the outgoing replicas"


def _holding_the_finish(current: ClusterMap, reports: Mapping[str, MemberReport]) -> Iterator[str]:
    """Why the old rows must not be given up yet."""
    passed = {name for name, one in reports.items() if _follows(current, name, one)}
    lost = current.lost
    yield from _behind_the_fence(current, reports, passed | lost)
    for name, member in current.by_name.items():
        is_drained = name in lost or (name in passed and reports[name].status.drained)
        if member.standing == Standing.LEAVING and not is_drained:
            yield f"{name} still has data to hand off"


def _behind_the_fence(
    current: ClusterMap, reports: Mapping[str, MemberReport], passed: Collection[str]
) -> Iterator[str]:
    """Old owners that may still answer reads for the old rows, and have to be waited for."""
    answering: set[str] = set()
    slow: set[str] = set()
    for old, _, changes in current.moves:
        for change in changes:
            behind = [name for name in old.rows[change.partition] if name not in passed]
            if len(behind) >= old.r:
                answering.update(behind)
            slow.update(name for name in behind if reports[name].silent_s < STRAGGLER_GONE_S)
    for name in sorted(answering | slow):
        if name in answering:
            yield f"{name} still serves reads using the previous topology"
        else:
            yield f"{name} has not switched to the new topology yet"


def _follows(current: ClusterMap, name: str, report: MemberReport) -> bool:
    """Whether this is the listed disk, and acts by the current map. Once true it stays so."""
    status = report.status
    acts_by_it = status.hash == current.hash and not status.in_doubt
    return acts_by_it and current.lists(name, status.uuid)
