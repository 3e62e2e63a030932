"""The reasons why a predicted share is only an upper bound.

Kills, pauses, cuts between nodes and full disks have the same effect on every request, so
`request_model` is exact for them. Once anything is slow or lossy, or a node is cut off from its
clients, a request's outcome also depends on chance, on queues and on the node that the client
picks. No prediction covers those.
"""

from collections.abc import Collection, Iterable, Iterator, Sequence

from kvctl.engine.fault_text import Effect
from kvctl.health.lateness import Lateness
from kvctl.text.node_names import describe_state, summarize_list
from kvctl_node.protocol.link_fault import CLIENT, LinkFault

HARMLESS_DELAY_MS = 50


def find_caveats(
    faults: Iterable[LinkFault],
    lateness: Lateness,
    missed_poll: Collection[str],
    throttling: Collection[str],
) -> tuple[str, ...]:
    """Return a clause for each reason. The `throttling` nodes are waiting for their flushes."""
    nodes_by_state = {
        "late": lateness.nodes,
        "not responding to polls": {*missed_poll}.difference(lateness.nodes),
        "throttling writes": throttling,
    }
    links = [f"{first}<>{second}" for first, second in lateness.links]
    return (
        *fault_caveats(faults),
        *(describe_state(names, state) for state, names in nodes_by_state.items() if names),
        *([describe_state(links, "late", noun="links")] if links else []),
    )


def fault_caveats(faults: Iterable[LinkFault]) -> Iterator[str]:
    """Yield a clause about each fault whose effect varies between requests, or is hidden."""
    for fault in faults:
        if fault.hidden:
            yield f"hidden fault {fault.id} is active"
        elif effect := _varying_effect(fault):
            yield f"{fault.id} {effect.predicate}"


def _varying_effect(fault: LinkFault) -> Effect | None:
    if 0 < fault.loss < 1 or (fault.first and (fault.loss or fault.drop or fault.reset)):
        return Effect.LOSS
    if (fault.drop or fault.reset) and fault.touches(CLIENT):
        return Effect.CUT
    if fault.delay_ms > HARMLESS_DELAY_MS:
        return Effect.DELAY
    return Effect.SLOW_DISK if (fault.disk_delay_ms or 0) > HARMLESS_DELAY_MS else None


def with_reasons(clause: str, caveats: Sequence[str]) -> str:
    return f"{clause} because {summarize_list(caveats, ' and ')}"
