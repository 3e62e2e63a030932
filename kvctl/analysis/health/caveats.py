"""The reasons why a predicted share is only an upper bound.

Kills, pauses, cuts and full disks have the same effect on every request, so `request_model` is
exact for them. Once anything is slow or lossy, a request's outcome also depends on chance, on
queues and on the node that the client picks. No prediction covers those.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence

from kvctl.engine.lateness import Lateness
from kvctl.text.node_names import describe_state, summarize_list
from kvctl_node.protocol.link_fault import LinkFault

HARMLESS_DELAY_MS = 50


def find_caveats(
    faults: Iterable[LinkFault],
    lateness: Lateness,
    responding: Collection[str],
    silent: Collection[str],
) -> tuple[str, ...]:
    """Return a clause for each reason. The `silent` nodes are running, but missed the poll."""
    running = {*responding, *silent}
    nodes_by_state = {
        "late": running.intersection(lateness.nodes),
        "not responding to polls": {*silent}.difference(lateness.nodes),
    }
    links = [f"{first}<>{second}" for first, second in lateness.links]
    return (
        *fault_caveats(faults),
        *(describe_state(names, state) for state, names in nodes_by_state.items() if names),
        *([describe_state(links, "late", noun="links")] if links else []),
    )


def fault_caveats(faults: Iterable[LinkFault]) -> Iterator[str]:
    """Yield a clause about each fault that is slow or lossy, or hidden and so might be."""
    for fault in faults:
        if fault.hidden:
            yield f"hidden fault {fault.id} is active"
        elif 0 < fault.loss < 1 or (fault.first and (fault.loss or fault.drop or fault.reset)):
            yield f"{fault.id} loses some messages"
        elif fault.delay_ms > HARMLESS_DELAY_MS:
            yield f"{fault.id} delays messages"
        elif (fault.disk_delay_ms or 0) > HARMLESS_DELAY_MS:
            yield f"{fault.id} delays commits"


def with_reasons(clause: str, caveats: Sequence[str]) -> str:
    return f"{clause} because {summarize_list(caveats, ' and ')}"
