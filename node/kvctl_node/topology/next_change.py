"""The next intermediate placement on the way to a goal.

A replica set accepts only a few new replicas at a time (`max_incoming_replicas`), so a distant goal
takes several consecutive changes. With N=3 and W=2, each change replaces one replica:

    old a b c   ──▶   c d b   ──▶   c d e   goal

For the same reason N grows in steps, from 1 to 2 to 3. N shrinks in a single step.

With several data centers, each change affects only one of them, so it does not depend on the
others.
"""

from collections.abc import Mapping

from kvctl_node.config.data_centers import majority
from kvctl_node.ring.partition_map import ReplicaSet
from kvctl_node.ring.preference_list import SINGLE_DC
from kvctl_node.topology.placement import (
    ReplicaPlacement,
    join_dcs,
    max_incoming_replicas,
    split_by_dc,
)


def next_placement(
    old: ReplicaPlacement,
    goal: ReplicaPlacement,
    lost: frozenset[str] = frozenset(),
    dc_by_node: Mapping[str, str] = SINGLE_DC,
    *,
    may_keep_lost: bool = False,
) -> ReplicaPlacement:
    """Return the placement after the next change, which is `goal` if one change reaches it.

    Every change brings each affected replica set closer to the goal, so repeated calls reach any
    goal. All `lost` replicas are replaced in a single change, because they block writes and their
    replacements do not. `may_keep_lost` gives a placement that can drop a live replica first, which
    a step that is already accepted on a disk may have.
    """
    drop_first = frozenset[str]() if may_keep_lost else lost
    if not dc_by_node:
        return _step_toward(old, goal, lost, drop_first)
    parts, goal_parts = split_by_dc(old, dc_by_node), split_by_dc(goal, dc_by_node)
    differing = [
        name for name, part in parts.items() if part.rows != goal_parts.get(name, part).rows
    ]
    if differing:
        # Start with a data center that has lost disks, because it may lack a quorum.
        dc = min(differing, key=lambda name: lost.isdisjoint(parts[name].owners()))
        parts[dc] = _step_toward(parts[dc], goal_parts[dc], lost, drop_first)
    n = sum(part.n for part in parts.values())
    r, w = (goal.r, goal.w) if n == goal.n else (majority(n), majority(n))
    return join_dcs(parts.values(), r, w)


def _step_toward(
    old: ReplicaPlacement, goal: ReplicaPlacement, lost: frozenset[str], drop_first: frozenset[str]
) -> ReplicaPlacement:
    n = goal.n
    # A single change can always add one replica.
    while n > old.n + max_incoming_replicas(n, min(goal.w, n)):
        n -= 1
    r, w = min(goal.r, n), min(goal.w, n)
    rows = []
    for before, target in zip(old.rows, goal.rows, strict=True):
        incoming_max = max(max_incoming_replicas(n, w), len(lost.intersection(before)))
        rows.append(_step_replica_set(before, target, drop_first, n=n, incoming_max=incoming_max))
    return ReplicaPlacement(r, w, tuple(rows))


def _step_replica_set(
    old: ReplicaSet, goal: ReplicaSet, lost: frozenset[str], *, n: int, incoming_max: int
) -> ReplicaSet:
    """Return the `n` replicas of the next intermediate replica set.

    The replicas that stay are chosen first, then up to `incoming_max` incoming replicas. Outgoing
    replicas fill any remaining places, with `lost` ones last.
    """
    incoming = [name for name in goal if name not in old]
    if len(goal) == n and len(incoming) <= incoming_max:
        return goal
    staying = [name for name in goal if name in old]
    outgoing = sorted((name for name in old if name not in goal), key=lambda name: name in lost)
    return tuple([*staying, *incoming[:incoming_max], *outgoing][:n])
