"""`kvctl gossip`: show each node's liveness view."""

from collections.abc import Sequence
from itertools import chain
from typing import Annotated

import msgspec

from kvctl.cli.context import Invocation
from kvctl.cli.options import Explain
from kvctl.cli.registration import command
from kvctl.cli.render.suspicions import (
    describe_evidence,
    explain_suspicion_causes,
    group_suspicions,
    read_suspicion_events,
    summarize_suspicions,
)
from kvctl.engine.base import Engine
from kvctl.engine.capabilities import Capability
from kvctl.health.lateness import describe_lateness
from kvctl.health.status_report import assess_status
from kvctl.schemas.cluster import BeliefDocument, GossipDocument
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.durations import format_duration
from kvctl.text.node_names import summarize_list
from kvctl_node.advice import Advice
from kvctl_node.config import ClusterConfig
from kvctl_node.membership.failure_detector import window_ms
from kvctl_node.protocol.status import MemberBelief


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
    if explain:
        _show_causes(run, document, silent)
    run.out.result(document, table, items)
    _note_lateness(run, document)
    if explain:
        _show_evidence(run, document)
        return
    if silent:
        run.out.note(f"no response from {summarize_list(silent)}")
    if Capability.BUILTIN in run.engine.capabilities and group_suspicions(document):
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


def _format_window(config: ClusterConfig) -> str:
    return format_duration(window_ms(config.timing.suspect_after_ms, len(config.nodes)) / 1000)


def _show_causes(run: Invocation, document: GossipDocument, silent: Sequence[str]) -> None:
    status, suspicions = run.engine.status(timeout_s=1.0), group_suspicions(document)
    run.out.explain(summarize_suspicions(suspicions, silent, _format_window(run.engine.config)))
    causes = (
        explain_suspicion_causes(members, viewers, status, status.in_force)
        for viewers, _, members in suspicions
    )
    run.out.explain(dict.fromkeys(chain.from_iterable(causes)))


def _show_evidence(run: Invocation, document: GossipDocument) -> None:
    history = read_suspicion_events(run.builtin().directory, document.views)
    for suspicion in group_suspicions(document):
        run.out.explain(describe_evidence(suspicion, document, history))
    window = _format_window(run.engine.config)
    rule = f"A peer is down once two nodes have had no heartbeat from it for {window}."
    run.out.explain([rule, "See `kvctl help failure detection`."])
