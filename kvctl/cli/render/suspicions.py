"""The text of `kvctl gossip --explain`: who suspects whom, why, and since when."""

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import product
from typing import NamedTuple

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.reports import DEAD, PAUSED, STOPPED, UNRESPONSIVE, UP, ClusterStatus
from kvctl.paths import ClusterDirectory
from kvctl.processes.logs import read_events
from kvctl.schemas.cluster import GossipDocument
from kvctl.text.node_names import format_names, join_with_and, sort_names
from kvctl_node.protocol.events import MemberAlive, MemberDown, MemberSuspected, NodeEvent
from kvctl_node.protocol.link_fault import LinkFault

_SUMMARIZED_MAX = 3
"""Enough clauses for the two sides of a partition and the nodes that are dead."""
_PROCESS_MESSAGES = {
    DEAD: "{0} is dead ({1}); run `kvctl start {0}` to restart it.",
    STOPPED: "{0} is stopped; run `kvctl start {0}` to start it.",
    PAUSED: "{0} is paused; run `kvctl resume {0}` to resume it.",
    UNRESPONSIVE: "{0} is running but not responding; check `kvctl logs {0}` for the cause.",
}
SuspicionEvents = Mapping[tuple[str, str], Sequence[NodeEvent]]
"""The suspect and down events for each (viewer, member) pair since the member was last alive."""


class Suspicion(NamedTuple):
    """Some members that are in the same state, `suspect` or `down`, for the same viewers."""

    viewers: tuple[str, ...]
    state: str
    members: tuple[str, ...]


def group_suspicions(document: GossipDocument) -> list[Suspicion]:
    viewers: dict[tuple[str, str], list[str]] = {}
    for viewer, row in document.views.items():
        for member, liveness in row.items():
            if liveness.state in ("suspect", "down"):
                viewers.setdefault((liveness.state, member), []).append(viewer)
    groups: dict[tuple[tuple[str, ...], str], list[str]] = {}
    for (state, member), reporters in sorted(viewers.items()):
        groups.setdefault((tuple(reporters), state), []).append(member)
    return [Suspicion(*key, tuple(members)) for key, members in groups.items()]


def summarize_suspicions(
    suspicions: Sequence[Suspicion], silent: Collection[str], window: str
) -> Iterator[str]:
    """Say who is suspect or down. The `silent` nodes did not respond to this command."""
    suspected = {member for suspicion in suspicions for member in suspicion.members}
    if len(suspicions) > _SUMMARIZED_MAX:
        yield f"Some nodes consider {format_names(suspected)} suspect or down."
    elif suspicions:
        clauses = (
            f"{format_names(viewers)} consider{'s' if len(viewers) == 1 else ''} "
            f"{format_names(members)} {state}"
            for viewers, state, members in suspicions
        )
        yield f"{', and '.join(clauses)}."
    if unnoticed := set(silent) - suspected:
        yield (
            f"{format_names(unnoticed)} did not respond to this command, but no node has noticed "
            f"yet, which can take {window} or more."
        )
    elif not suspicions:
        yield "No node considers a peer suspect or down."


def describe_evidence(
    suspicion: Suspicion, document: GossipDocument, history: SuspicionEvents
) -> Iterator[str]:
    """Say when a suspicion began, and why its members are not marked down if they are not."""
    pairs = list(product(suspicion.viewers, suspicion.members))
    viewers, members = format_names(suspicion.viewers), format_names(suspicion.members)
    events = sorted(
        (event for pair in pairs for event in history.get(pair, ())), key=lambda event: event.at_ms
    )
    if first := next((event for event in events if isinstance(event, MemberSuspected)), None):
        down = next((event for event in events if isinstance(event, MemberDown)), None)
        marked = f"; down at {format_local_time(down.at_ms)}" if down else ""
        since = f"{format_local_time(first.at_ms)} ({first.because})"
        yield f"{viewers} first suspected {members} at {since}{marked}."
    if suspicion.state == "suspect":
        # A view lists observers only once the peer's heartbeat has timed out.
        timed_out = [bool(document.views[viewer][member].observers) for viewer, member in pairs]
        if all(timed_out):
            yield f"{viewers} cannot mark {members} down, because no second node confirms it."
        elif not any(timed_out):
            yield f"{viewers} cannot reach {members} directly, but no heartbeat has timed out."


def read_suspicion_events(directory: ClusterDirectory, viewers: Iterable[str]) -> SuspicionEvents:
    """Read the current suspect and down events from the event logs of `viewers`."""
    events_by_pair: dict[tuple[str, str], list[NodeEvent]] = {}
    for event in read_events(directory, viewers, containing=b'"member_'):
        events = events_by_pair.setdefault((event.node, event.subject), [])
        if isinstance(event, MemberSuspected):  # The member is no longer down, if it was.
            events[:] = [earlier for earlier in events if not isinstance(earlier, MemberDown)]
        if isinstance(event, MemberSuspected | MemberDown):
            events.append(event)
        elif isinstance(event, MemberAlive):
            events.clear()
    return events_by_pair


def explain_suspicion_causes(
    members: Sequence[str],
    viewers: Sequence[str],
    status: ClusterStatus,
    faults: Sequence[LinkFault],
) -> Iterator[str]:
    """Yield the reasons why `viewers` suspect `members`: process states and injected faults.

    kvctl can see these causes, but the nodes themselves cannot.
    """
    nodes = {node.id: node for node in status.nodes if node.id in members}
    for member, node in nodes.items():
        if node.state in _PROCESS_MESSAGES:
            yield _PROCESS_MESSAGES[node.state].format(member, node.reason.rstrip("."))
    running = sort_names(member for member, node in nodes.items() if node.state == UP)
    if not running:
        return
    links = {*product(viewers, running), *product(running, viewers)}
    relevant = [fault for fault in faults if links.intersection(fault.links)]
    for fault in relevant:
        named = format_links(fault, [node.id for node in status.nodes])
        yield (
            f"Fault {fault.id} affects their links ({format_effect(fault)}: {named}); "
            f"run `kvctl heal {fault.id}` to remove it."
        )
    if hidden := [fault.id for fault in faults if fault.hidden]:
        yield f"A hidden fault may or may not affect these links ({', '.join(hidden)})."
    elif not relevant:
        verb, pronoun = ("responds", "it") if len(running) == 1 else ("respond", "they")
        yield (
            f"{join_with_and(running)} {verb} to kvctl and no injected fault affects these "
            f"links, so {pronoun} may have been slow for a while or may have just come back."
        )
