"""The bypass rule: which slow primaries a request leaves out, and which it must wait for.

A *straggler* is a node that knows that it is the slow one: its disk, or every peer that it can
reach, is too late (`kvctl_node.membership.pace`), while other nodes are prompt toward each other.
Once it is no longer slow, it is *catching up* until it has the writes that it missed
(`kvctl_node.membership.catch_up`). In both states it is *lagging*. Any other primary is *current*.

Fallback nodes count toward R and W, so with a bypass, two quorums need not overlap. These rules
make a read overlap with every acknowledged write again:

1. Only a straggler is bypassed. A slow link between two groups makes neither a straggler, so the
   groups cannot bypass each other.
2. A straggler is bypassed only if the key has a current primary in the same data center.
3. A request that bypasses also waits for every other primary. A current primary therefore has
   every write that bypassed another, and a fallback's outdated record cannot decide a read.
4. Unless its coordinator is a current primary, so does a request for a key with a primary that is
   lagging. Two primaries that both missed a write therefore cannot decide a read either.

Unreachable primaries are replaced as in any sloppy quorum, and no request waits for them.

The coordinator and the predictions of `kvctl` all call these functions.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from collections.abc import Set as AbstractSet

from kvctl_node.membership.pace import Pace
from kvctl_node.membership.slow_nodes import SlowNodes
from kvctl_node.ring.preference_list import SINGLE_DC, PreferenceList, Slot, assign_slots


def can_bypass(members: int, n: int, w: int, *, is_sloppy: bool) -> bool:
    """Return whether a cluster with these defaults ever bypasses a node.

    With W=1, a straggler acknowledges writes on its own, and a bypass would hide them from reads.
    """
    return is_sloppy and members > n and w > 1


def is_straggler(
    peers: AbstractSet[str], too_late: AbstractSet[str], *, has_slow_disk: bool, is_outpaced: bool
) -> bool:
    """Return whether a node that can reach `peers`, and finds some `too_late`, is a straggler.

    `has_slow_disk` is true if its own disk is too late, and `is_outpaced` if one of its peers
    has a prompt peer. A cluster that is slow everywhere thus has no straggler.
    """
    return is_outpaced and (has_slow_disk or peers <= too_late)


def assign_prompt_slots(
    preference: PreferenceList,
    unreachable: Collection[str],
    slow: SlowNodes,
    dc_by_node: Mapping[str, str] = SINGLE_DC,
) -> list[Slot]:
    """Assign the slots of a sloppy quorum, avoiding stragglers.

    Unreachable primaries get their fallbacks first, for which stragglers are the last choice. A
    straggler keeps its own slot unless a prompt fallback remains.
    """
    if not slow.bypassable:
        return assign_slots(preference, unreachable, dc_by_node)
    fallbacks = tuple(sorted(preference.fallbacks, key=slow.bypassable.__contains__))
    slots = assign_slots(preference._replace(fallbacks=fallbacks), unreachable, dc_by_node)
    unusable = {*unreachable, *slow.late, *slow.stragglers, *(slot.node for slot in slots)}
    spare = tuple(node for node in fallbacks if node not in unusable)
    primaries = [node for node in preference.primaries if node not in unreachable]
    bypassed = _replaceable(primaries, slow, dc_by_node)
    assigned = assign_slots(PreferenceList(bypassed, spare), bypassed, dc_by_node)
    replaced = {slot.primary: slot for slot in assigned if slot.node is not None}
    return [replaced.get(slot.primary, slot) for slot in slots]


def find_avoided(
    preference: PreferenceList,
    unreachable: Collection[str],
    planned: Collection[str],
    dc_by_node: Mapping[str, str] = SINGLE_DC,
) -> list[str]:
    """Return the nodes that a sloppy quorum would normally use, but that are not `planned`.

    A request *bypasses* these, whether they are primaries or fallback nodes.
    """
    usual = (slot.node for slot in assign_slots(preference, unreachable, dc_by_node))
    return [node for node in usual if node is not None and node not in planned]


def find_awaited(
    coordinator: str,
    primaries: Sequence[str],
    slow: SlowNodes,
    dc_by_node: Mapping[str, str] = SINGLE_DC,
    *,
    is_bypassing: bool,
) -> tuple[str, ...]:
    """Return those of the reachable `primaries` whose replies a request needs besides its quorum.

    A catch-up lasts for as long as hints are held. A request that bypasses nothing therefore
    does without any primary that is slower than a current one.
    """
    if is_bypassing:
        replaceable = _replaceable(primaries, slow, dc_by_node)
        return tuple(node for node in primaries if node not in replaceable)
    if is_current(coordinator, primaries, slow) or slow.lagging.isdisjoint(primaries):
        return ()
    best = _best_current_paces(primaries, slow, dc_by_node)
    return tuple(
        node
        for node in primaries
        if slow.pace_of(node) <= best.get(dc_by_node.get(node), Pace.TOO_LATE)
    )


def is_current(node: str, primaries: Collection[str], slow: SlowNodes) -> bool:
    """Return whether `node` is one of the `primaries`, and has missed no write by a bypass."""
    return node in primaries and node not in slow.lagging


def _replaceable(
    primaries: Sequence[str], slow: SlowNodes, dc_by_node: Mapping[str, str]
) -> tuple[str, ...]:
    """Return the bypassable `primaries` whose data center has a current primary."""
    covered_dcs = _best_current_paces(primaries, slow, dc_by_node)
    return tuple(
        node
        for node in primaries
        if node in slow.bypassable and dc_by_node.get(node) in covered_dcs
    )


def _best_current_paces(
    primaries: Sequence[str], slow: SlowNodes, dc_by_node: Mapping[str, str]
) -> dict[str | None, Pace]:
    """Return the pace of the fastest current primary in each data center that has one."""
    best: dict[str | None, Pace] = {}
    for node in primaries:
        if is_current(node, primaries, slow):
            dc = dc_by_node.get(node)
            best[dc] = min(slow.pace_of(node), best.get(dc, Pace.TOO_LATE))
    return best
