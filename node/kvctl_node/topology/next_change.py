"""One change on the way from a placement to the one that is wanted.

A row takes a few new owners at a time (`gainers_at_once`); what is further away takes several
changes, one after the other. With N=3 and W=2 it is one at a time:

    old a b c   ──▶   c d b   ──▶   c d e   goal

N grows in steps for the same reason: from 1 to 3 by way of 2. It shrinks at once.

With several data centers a change concerns the owners in one of them, so that it needs nothing of
the others.
"""

from __future__ import annotations

from collections.abc import Mapping

from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import Row
from kvctl_node.ring.preference_list import ONE_CENTER
from kvctl_node.topology.placement import Placement, all_centers, by_center, gainers_at_once


def toward(
    old: Placement,
    goal: Placement,
    lost: frozenset[str] = frozenset(),
    centers: Mapping[str, str] = ONE_CENTER,
) -> Placement:
    """The placement after the next change; `goal` itself when it is within reach.

    Owners whose disks are `lost` are replaced all at once: they stop writes, and not their
    successors. `centers`: node → its data center, if there are several.
    Repeated, it reaches any goal: every change leaves each row nearer to it.
    """
    if not centers:
        return _nearer(old, goal, lost)
    parts, wanted = by_center(old, centers), by_center(goal, centers)
    differing = [one for one, part in parts.items() if part.rows != wanted.get(one, part).rows]
    if differing:
        # Where disks are lost first: a quorum may be missing there.
        center = min(differing, key=lambda one: lost.isdisjoint(parts[one].owners()))
        parts[center] = _nearer(parts[center], wanted[center], lost)
    n = sum(part.n for part in parts.values())
    r, w = (goal.r, goal.w) if n == goal.n else (majority(n), majority(n))
    return all_centers(parts.values(), r, w)


def _nearer(old: Placement, goal: Placement, lost: frozenset[str]) -> Placement:
    n = goal.n
    # One owner more than now is always within reach of one change.
    while n > old.n + gainers_at_once(n, min(goal.w, n)):
        n -= 1
    r, w = min(goal.r, n), min(goal.w, n)
    rows = []
    for before, wanted in zip(old.rows, goal.rows, strict=True):
        gainers_max = max(gainers_at_once(n, w), len(lost.intersection(before)))
        rows.append(_row_toward(before, wanted, n=n, gainers_max=gainers_max))
    return Placement(r, w, tuple(rows))


def _row_toward(old: Row, goal: Row, *, n: int, gainers_max: int) -> Row:
    """`n` owners: those who stay, as many gainers as may come, and losers in the places left."""
    gainers = [name for name in goal if name not in old]
    if len(goal) == n and len(gainers) <= gainers_max:
        return goal
    stayers = [name for name in goal if name in old]
    losers = [name for name in old if name not in goal]
    return tuple([*stayers, *gainers[:gainers_max], *losers][:n])
