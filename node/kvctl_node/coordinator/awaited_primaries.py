"""The primaries that a request waits for during and after a bypass (`membership.bypass`).

A request that asks for a single replica is an exception in these cases:

* A write with W=1 never waits, because it promises nothing to a read with R < N.
* A read with R=1 does not wait on a current primary, which has every write with W=N.
* Nor does it wait on a node whose peers are all too late, where it could only time out, unless W=N
  is the default. A straggler redirects any client that has not asked for it by name.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.membership.bypass import find_avoided, find_awaited, is_current
from kvctl_node.membership.pace import Pace
from kvctl_node.membership.slow_nodes import SlowNodes
from kvctl_node.protocol.peer_messages import Lag
from kvctl_node.protocol.request_facts import BYPASSED, AwaitReason


def add_awaited(
    here: CoordinatingNode, plan: ReplicaPlan, partition: int, count: int, *, reads: bool
) -> ReplicaPlan:
    """Return `plan` with the primaries that a request with an R or W of `count` must wait for."""
    ring, liveness, read_plan = here.ring, here.liveness, plan.read_plan
    slow = liveness.slow_nodes
    primaries = _in_counted_dcs(
        here, read_plan, liveness.filter_reachable(ring.map.owners[partition])
    )
    if count == 1 and not read_plan.groups and (not reads or _may_read_alone(here, primaries)):
        return plan
    avoided: Sequence[str] = ()
    if read_plan.fallbacks and slow.bypassable:
        preference = ring.preference_list(partition)
        unreachable = {*liveness.peers} - liveness.reachable
        avoided = find_avoided(preference, unreachable, read_plan.by_node, ring.dc_by_node)
        avoided = _in_counted_dcs(here, read_plan, avoided)
    is_bypassing = bool(avoided)
    awaited = find_awaited(here.name, primaries, slow, ring.dc_by_node, is_bypassing=is_bypassing)
    if not awaited:
        return plan
    read_plan = read_plan._replace(
        awaited=awaited,
        await_reason=_find_reason(avoided, primaries, slow),
        awaited_must_store=is_bypassing and not reads,
    )
    return plan._replace(read_subplan=read_plan) if plan.read_subplan else read_plan


def _find_reason(avoided: Sequence[str], primaries: Sequence[str], slow: SlowNodes) -> AwaitReason:
    if avoided:
        return AwaitReason(BYPASSED, tuple(sorted(avoided)))
    lagging = slow.lagging.intersection(primaries)
    if catching_up := lagging - slow.stragglers:
        return AwaitReason(Lag.CATCHING_UP.label, tuple(sorted(catching_up)))
    return AwaitReason(Pace.TOO_LATE.label, tuple(sorted(lagging)))


def _in_counted_dcs(
    here: CoordinatingNode, plan: ReplicaPlan, nodes: Sequence[str]
) -> Sequence[str]:
    """Return those of `nodes` whose data center counts at the request's consistency level."""
    dcs = {group.dc for group in plan.groups}
    return [node for node in nodes if here.ring.dc_by_node[node] in dcs] if dcs else nodes


def may_miss_bypassing_write(
    here: CoordinatingNode, primaries: Sequence[str], responded: Collection[str], r: int
) -> bool:
    """Return whether the primaries that `responded` to a scan could all lack a write.

    A scan queries every reachable node, so this happens only if a current primary timed out.
    """
    slow, reachable = here.liveness.slow_nodes, here.liveness.filter_reachable(tuple(primaries))
    if all(node in responded for node in reachable) or (r == 1 and _permits_stale_read(here)):
        return False
    return not any(is_current(node, primaries, slow) for node in responded)


def _may_read_alone(here: CoordinatingNode, primaries: Sequence[str]) -> bool:
    return is_current(here.name, primaries, here.liveness.slow_nodes) or _permits_stale_read(here)


def _permits_stale_read(here: CoordinatingNode) -> bool:
    """Return whether a read with R=1 may be stale, because waiting could only time out."""
    liveness = here.liveness
    return liveness.reachable <= liveness.slow_nodes.too_late and here.quorum.w < here.quorum.n
