"""The rule that a fallback node completes a quorum only if no quorum of primaries is available.

Quorums of primary replicas overlap if R + W > N, and quorums with fallback nodes need not. Three
steps keep a request on primaries for as long as that is possible:

1. A coordinator that reaches too few primaries redirects a request that has `needs_primaries`,
   before it stores anything. The client looks for a node that reaches enough of them
   (`kvctl.client.primary_search`), and drops the flag if there is none.
2. A forwarder picks the target that reaches the most primaries (`forwarding`).
3. A coordinator waits for the primaries that it reaches, even if fallback nodes respond first. It
   stops waiting shortly before its deadline, so a silent primary does not fail the request. A put
   then names the silent primaries, and the client finishes it there if it can (`unfinished_put`).

A plan without unreachable primaries involves none of this.
"""

from typing import Final

from kvctl_node.config import QuorumMode
from kvctl_node.coordinator.base import CoordinatingNode
from kvctl_node.coordinator.errors import describe_reachable
from kvctl_node.coordinator.replica_plan import ReplicaPlan
from kvctl_node.errors import FailureKind
from kvctl_node.ports import Instant
from kvctl_node.protocol.client_messages import (
    ClientGet,
    ClientPut,
    Failed,
    FailureCause,
    PutKind,
    RepairMode,
)
from kvctl_node.protocol.primary_quorums import PrimaryQuorum, count_shortfall

RESERVE_SHARE: Final = 0.2
"""The fraction of a request's time that is reserved for finishing it with fallback nodes."""
RESERVE_MIN_MS: Final = 100
"""The least such reserve, which allows for the resolution of a node's timers."""
LATER_ROUNDS_MAX: Final = 2
"""The rounds that a put may still need after its first: to replicate, and to replace its dot."""


def replies_needed(here: CoordinatingNode, request: ClientPut | ClientGet) -> int:
    """Return R for a get, W for a put, and the larger of the two for a put that also reads."""
    if isinstance(request, ClientGet):
        return here.quorum.reads[request.r].count
    w = here.quorum.writes[request.w].count
    return max(w, here.quorum.r) if request.kind in (PutKind.OVERWRITE, PutKind.UPDATE) else w


def primary_quorums(
    here: CoordinatingNode, request: ClientPut | ClientGet, plan: ReplicaPlan
) -> tuple[PrimaryQuorum, ...]:
    """Return the quorums of a request, in terms of primary replicas whether reachable or not."""
    ring = here.ring
    partition = ring.map.partition_of(request.key)
    groups = plan.quorum(replies_needed(here, request)).groups
    first_pending = len(groups) - len(plan.pending_groups)
    quorums = []
    for index, group in enumerate(groups):
        is_pending = index >= first_pending
        replicas = ring.moving[partition] if is_pending else ring.client_map.owners[partition]
        if group.dc:
            replicas = tuple(node for node in replicas if ring.dc_by_node[node] == group.dc)
        quorums.append(PrimaryQuorum(replicas, group.needed, group.dc))
    return tuple(quorums)


def redirect_to_primaries(
    here: CoordinatingNode, request: ClientPut | ClientGet, plan: ReplicaPlan
) -> Failed | None:
    """Return a redirect if this node could serve the request only without a quorum of primaries."""
    if here.quorum.resolve_mode(request.mode) is not QuorumMode.SLOPPY:
        return None
    if isinstance(request, ClientGet):
        count = here.quorum.reads[request.r].count
    else:
        count = here.quorum.writes[request.w].count
    if plan.quorum(count).is_missed:
        return None  # The request is rejected at once, with the reason.
    quorums = primary_quorums(here, request, plan)
    if not count_shortfall(quorums, plan.by_node):
        return None
    message = f"{here.name} reaches too few primary replicas: {describe_reachable(plan.read_plan)}"
    return Failed(
        request.id, FailureKind.UNAVAILABLE, message, redirect=True, primary_quorums=quorums
    )


def is_reachability_query(request: ClientPut | ClientGet) -> bool:
    """Return whether a client is asking which nodes this one can coordinate with."""
    return type(request) is ClientGet and not request.key and request.needs_primaries


def report_reachable(here: CoordinatingNode, request_id: int, now: Instant) -> Failed:
    """Return the response to a reachability query."""
    return Failed(
        request_id,
        FailureKind.INVALID,
        "the key must not be empty",
        cause=FailureCause.OTHER if here.storage.has_space() else FailureCause.DISK_FULL,
        reachable=tuple(sorted(find_usable(here, here.name, here.liveness.unusable(now)))),
    )


def find_usable(here: CoordinatingNode, node: str, unusable: tuple[str, ...]) -> set[str]:
    """Return the members that `node` can coordinate with, given those that it finds `unusable`."""
    return set() if node in unusable else set(here.ring.map.members).difference(unusable)


def fallback_reserve_ms(
    here: CoordinatingNode, request: ClientPut | ClientGet, plan: ReplicaPlan, time_ms: int
) -> int:
    """Return how much of a request's `time_ms` to reserve for finishing it with fallback nodes."""
    liveness = here.liveness
    round_s = liveness.disk_response_s + max(
        (liveness.health[node].response_s for node in plan.fallbacks if node != here.name),
        default=0.0,
    )
    margin_ms = max(RESERVE_SHARE * time_ms, RESERVE_MIN_MS)
    rounds = LATER_ROUNDS_MAX
    if isinstance(request, ClientGet):
        rounds = int(request.repair == RepairMode.BLOCKING)
    return int(margin_ms + rounds * round_s * 1000)
