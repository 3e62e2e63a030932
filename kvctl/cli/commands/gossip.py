"""`kvctl gossip`: show each node's liveness view."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, product
from typing import Annotated

import msgspec

from kvctl.analysis.diagrams.space_time import format_local_time
from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain
from kvctl.cli.registration import command
from kvctl.cli.render.explain import explain_gossip, group_suspicions
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.reports import DEAD, PAUSED, STOPPED, UNRESPONSIVE, UP, ClusterStatus
from kvctl.health.lateness import describe_lateness
from kvctl.health.status_report import assess_status
from kvctl.paths import ClusterDirectory
from kvctl.processes.logs import read_events
from kvctl.schemas.cluster import BeliefDocument, GossipDocument
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.durations import format_duration
from kvctl.text.node_names import join_with_and, sort_names, summarize_list
from kvctl_node.advice import Advice
from kvctl_node.membership.failure_detector import window_ms
from kvctl_node.protocol.events import MemberAlive, MemberDown, MemberSuspected, NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import MemberBelief

_STATE_BY_EVENT = {MemberSuspected: "suspected", MemberDown: "down"}
_PROCESS_MESSAGES = {
    DEAD: "{0} is dead ({1}); run `kvctl start {0}` to restart it.",
    STOPPED: "{0} is stopped; run `kvctl start {0}` to start it.",
    PAUSED: "{0} is paused; run `kvctl resume {0}` to resume it.",
    UNRESPONSIVE: "{0} is running but not responding; check `kvctl logs {0}` for the cause.",
}
SuspicionEvents = Mapping[tuple[str, str], Sequence[NodeEvent]]
"""The suspect and down events for each (viewer, member) pair since the member was last alive."""


@command("gossip", needs=Engine)
def gossip(
    run: Invocation,
    *,
    heartbeats: Annotated[
        bool, "Show the heartbeat counter that each node has for each peer."
    ] = False,
    explain: Explain = False,
) -> None:
    """Show which peers each node considers up, suspect or down.

    Each row shows how one responding node sees its peers: up, suspect, down or left. For a peer
    that is suspect or down, the row also shows the time since its last heartbeat, and for one
    that is up but late, its round trip. A node whose own links are slow finds all its peers late.
    A node's view can be out of date; use `kvctl status` for the actual state of each process.

    With --heartbeats, each cell starts with the newest counter that the row's node has received
    from that peer. `via` names the third node that relayed it.

    Examples:
      kvctl gossip
      kvctl gossip --heartbeats   watch the counters spread, or stop
      kvctl gossip --explain      explain why a node is suspect or down
      kvctl gossip -o json | jq .views.n1.n3.state
    """
    rows, config = run.engine.gossip(timeout_s=run.options.timeout), run.engine.config
    silent = tuple(name for name in config.names if name not in rows)
    members = list(dict.fromkeys([*config.names, *chain(*rows.values())]))
    viewers = sorted(rows, key=members.index)
    dc_by_node = config.centers
    labels = {
        node: f"{node}@{dc_by_node[node]}" if node in dc_by_node else node for node in members
    }
    format_cell = _format_counter if heartbeats else _format_liveness
    table = Table(
        ("NODE", *(f"SEES {labels[member]}" for member in members)),
        [
            (labels[node], *(format_cell(rows[node].get(member)) for member in members))
            for node in viewers
        ],
    )
    views = {
        name: {
            member: BeliefDocument.from_liveness(liveness)
            for member, liveness in rows[name].items()
        }
        for name in viewers
    }
    items = [
        {"node": name, "member": member, **msgspec.to_builtins(liveness)}
        for name, row in views.items()
        for member, liveness in row.items()
    ]
    document = GossipDocument(views=views)
    run.out.result(document, table, items)
    if explain:
        suspicions = read_suspicion_events(run.builtin().directory, document.views)
        details = partial(_explain_suspicion, run.engine.status(timeout_s=1.0), suspicions)
        quorum, is_sloppy = config.quorum, config.quorum.mode == "sloppy"
        explanation = explain_gossip(
            document,
            window_ms(config.timing.suspect_after_ms, len(config.nodes)),
            silent,
            details,
            uses_fallbacks=is_sloppy and len(config.nodes) > quorum.n,
        )
        run.out.explain(explanation)
    _note_lateness(run, document)
    if silent:
        run.out.note(f"no response from {summarize_list(silent)}")
    can_explain = Capability.EXPLAIN in run.engine.capabilities
    if can_explain and not explain and group_suspicions(document):
        run.out.note_if_table(
            Advice("hint: run {} to see why a node is suspect or down", ("gossip", "--explain"))
        )


def _note_lateness(run: Invocation, document: GossipDocument) -> None:
    """Say which nodes or links are to blame for the late peers."""
    views = [view for row in document.views.values() for view in row.values()]
    if any(view.pace for view in views) and run.out.format is OutputFormat.TABLE:
        status = run.engine.status(timeout_s=1.0)
        lateness = assess_status(status, run.engine.config).lateness
        for text in describe_lateness(lateness, len(status.nodes)):
            run.out.note(text)


def _format_liveness(liveness: MemberBelief | BeliefDocument | None) -> str:
    if liveness is None:
        return "-"
    if lateness := _format_lateness(liveness):
        return f"up ({lateness})"
    if liveness.state in ("up", "left") or liveness.age_ms is msgspec.UNSET:
        return liveness.state
    return f"{liveness.state} {format_duration(liveness.age_ms / 1000)}"


def _format_lateness(liveness: MemberBelief | BeliefDocument) -> str:
    """Return `late 1.4s` for a member that is up but late, or else ""."""
    if liveness.state == "up" and liveness.pace and liveness.round_trip_ms:
        return f"late {format_duration(liveness.round_trip_ms / 1000)}"
    return ""


def _format_counter(liveness: MemberBelief | BeliefDocument | None) -> str:
    """Format a heartbeat counter, with the node that relayed it and any state other than up."""
    if liveness is None or not liveness.heartbeat:
        return "-"
    relay = f" via {liveness.via}" if liveness.via else ""
    state = _format_lateness(liveness) if liveness.state == "up" else liveness.state
    return f"{liveness.heartbeat}{relay}" + (f" ({state})" if state else "")


def _explain_suspicion(
    status: ClusterStatus,
    suspicions: SuspicionEvents,
    members: Sequence[str],
    viewers: Sequence[str],
) -> Iterator[str]:
    """Explain when and why `viewers` marked `members` as suspect or down."""
    if timeline := describe_suspicion_times(members, viewers, suspicions):
        subject = members[0] if len(members) == 1 else "At least one of them"
        yield f"{subject} has been {timeline}."
    yield from explain_suspicion_causes(members, viewers, status, status.in_force)


def read_suspicion_events(directory: ClusterDirectory, viewers: Iterable[str]) -> SuspicionEvents:
    """Read the current suspect and down events from the event logs of `viewers`."""
    events_by_pair: dict[tuple[str, str], list[NodeEvent]] = {}
    for event in read_events(directory, viewers, containing=b'"member_'):
        events = events_by_pair.setdefault((event.node, event.subject), [])
        if isinstance(event, MemberSuspected):  # The member is no longer down, if it was.
            events[:] = [earlier for earlier in events if not isinstance(earlier, MemberDown)]
        if type(event) in _STATE_BY_EVENT:
            events.append(event)
        elif isinstance(event, MemberAlive):
            events.clear()
    return events_by_pair


def describe_suspicion_times(
    members: Sequence[str], viewers: Sequence[str], suspicions: SuspicionEvents
) -> str:
    """Describe when `members` were first marked suspect or down by any of `viewers`.

    For example: `suspected since 12:03:04.120 (no direct contact) and down since 12:03:06.001`.
    Return "" if the logs hold no such events.
    """
    events = [event for pair in product(viewers, members) for event in suspicions.get(pair, ())]
    parts = []
    for kind, state in _STATE_BY_EVENT.items():
        of_kind = [event for event in events if type(event) is kind]
        if of_kind:
            first = min(of_kind, key=lambda event: event.at_ms)
            why = f" ({first.because})" if isinstance(first, MemberSuspected) else ""
            parts.append(f"{state} since {format_local_time(first.at_ms)}{why}")
    return " and ".join(parts)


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
            f"Fault {fault.id} affects the links between these nodes "
            f"({format_effect(fault)}: {named}); run `kvctl heal {fault.id}` to "
            "remove it."
        )
    if hidden := [fault.id for fault in faults if fault.hidden]:
        yield f"A hidden fault may or may not affect these links ({', '.join(hidden)})."
    elif not relevant:
        verb, pronoun = ("responds", "it") if len(running) == 1 else ("respond", "they")
        yield (
            f"{join_with_and(running)} {verb} to kvctl and no injected fault affects these "
            f"links, so {pronoun} may have been slow for a while or may have just come back."
        )
