"""The next intermediate placement on the way to a goal.

A replica set accepts only a few new replicas at a time (`max_incoming_replicas`), so a distant goal
takes several consecutive changes. With N=3 and W=2, each change replaces one replica:

    old a b c   ──▶   c d b   ──▶   c d e   goal

For the same reason N grows in steps, from 1 to 2 to 3. N shrinks in a single step.

With several data centers, each change affects only one of them, so it does not depend on the
others.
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
    """Return the placement after the next change, which is `goal` if one change reaches it.

    Every change brings each affected replica set closer to the goal, so repeated calls reach any
    goal. All `lost` replicas are replaced in a single change, because they block writes and their
    replacements do not.
    """
    if not centers:
        return _nearer(old, goal, lost)
    parts, goal_parts = by_center(old, centers), by_center(goal, centers)
    differing = [
        name for name, part in parts.items() if part.rows != goal_parts.get(name, part).rows
    ]
    if differing:
        # Start with a data center that has lost disks, because it may lack a quorum.
        dc = min(differing, key=lambda name: lost.isdisjoint(parts[name].owners()))
        parts[dc] = _nearer(parts[dc], goal_parts[dc], lost)
    n = sum(part.n for part in parts.values())
    r, w = (goal.r, goal.w) if n == goal.n else (majority(n), majority(n))
    return all_centers(parts.values(), r, w)


def _nearer(old: Placement, goal: Placement, lost: frozenset[str]) -> Placement:
    n = goal.n
    # A single change can always add one replica.
    while n > old.n + gainers_at_once(n, min(goal.w, n)):
        n -= 1
    r, w = min(goal.r, n), min(goal.w, n)
    rows = []
    for before, target in zip(old.rows, goal.rows, strict=True):
        incoming_max = max(gainers_at_once(n, w), len(lost.intersection(before)))
        rows.append(_row_toward(before, target, n=n, gainers_max=incoming_max))
    return Placement(r, w, tuple(rows))


def _row_toward(old: Row, goal: Row, *, n: int, gainers_max: int) -> Row:
    """Return `n` replicas: those that stay, then the allowed incoming ones, then outgoing ones."""
    incoming = [name for name in goal if name not in old]
    if len(goal) == n and len(incoming) <= gainers_max:
        return goal
    staying = [name for name in goal if name in old]
    outgoing = [name for name in old if name not in goal]
    return tuple([*staying, *incoming[:gainers_max], *outgoing][:n])
