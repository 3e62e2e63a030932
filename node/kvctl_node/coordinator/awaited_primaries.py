"""The primaries that a request waits for during and after a bypass (`kvctl_node.ring.bypass`).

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
from kvctl_node.ring.bypass import find_awaited, is_bypassing, is_current


def add_awaited(
    here: CoordinatingNode, plan: ReplicaPlan, partition: int, count: int, *, reads: bool
) -> ReplicaPlan:
    """Return `plan` with the primaries that a request with an R or W of `count` must wait for."""
    ring, slow, read_plan = here.ring, here.liveness.slow_nodes, plan.read_plan
    primaries = here.liveness.filter_reachable(ring.map.owners[partition])
    if read_plan.groups:  # Only these data centers count.
        dcs = {group.dc for group in read_plan.groups}
        primaries = tuple(node for node in primaries if ring.dc_by_node[node] in dcs)
    elif count == 1 and (not reads or _may_read_alone(here, primaries)):
        return plan
    has_fallbacks = bool(read_plan.fallbacks)
    awaited = find_awaited(here.name, primaries, slow, ring.dc_by_node, has_fallbacks=has_fallbacks)
    if not awaited:
        return plan
    must_store = not reads and is_bypassing(slow, has_fallbacks=has_fallbacks)
    read_plan = read_plan._replace(awaited=awaited, awaited_must_store=must_store)
    return plan._replace(read_subplan=read_plan) if plan.read_subplan else read_plan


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
    """Return whether a read with R=1 should rather be stale than wait for peers in vain."""
    return here.liveness.reachable <= here.liveness.too_late and here.quorum.w < here.quorum.n
