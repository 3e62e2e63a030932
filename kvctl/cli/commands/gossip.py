"""Beliefs, as opposed to facts: what each node thinks of each; and waiting for either."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import chain, product
from typing import Annotated

import msgspec

from kvctl.analysis.diagrams.space_time import clock_time
from kvctl.analysis.event_format import listed_with_and
from kvctl.cli.context import Invocation, command
from kvctl.cli.options import Explain, known_nodes
from kvctl.cli.render.explain import doubts_in, explain_gossip
from kvctl.cli.render.faults import effect_of, links_of
from kvctl.cluster.monitoring.logs import events_told
from kvctl.cluster.monitoring.models import DEAD, PAUSED, STOPPED, UNRESPONSIVE, UP, ClusterStatus
from kvctl.paths import ClusterDirectory
from kvctl.schemas.cluster import BeliefDocument, GossipDocument, WaitDocument
from kvctl.terminal.output import Table
from kvctl.text.durations import format_duration
from kvctl_node.protocol.admin_messages import GOSSIP, NoArguments
from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault
from kvctl_node.protocol.status import MemberBelief

_CONDITIONS = ("ready", "converged", "hints=0", "noticed")
_TOLD = {"member_suspected": "suspected", "member_down": "down"}
_PROCESS = {
    DEAD: "{0} is dead ({1}); run `kvctl start {0}` to restart it.",
    STOPPED: "{0} is stopped; run `kvctl start {0}` to start it.",
    PAUSED: "{0} is paused; run `kvctl resume {0}` to resume it.",
    UNRESPONSIVE: "{0} is running but not responding; check `kvctl logs {0}` for the cause.",
}
Since = Mapping[tuple[str, str], Sequence[NodeEvent]]
"""(Viewer, member) → what the viewer has told of its doubts since it last heard of the member."""


@command("gossip")
def gossip(run: Invocation, *, explain: Explain = False) -> None:
    """Show which peers each node considers up, suspect or down.

    Each row shows how one responding node sees its peers: up, suspect, down or left. Suspect and
    down are followed by the age of the last heartbeat. A node's view can be out of date; use
    `kvctl status` for the actual state of each process.

    Examples:
      kvctl gossip
      kvctl gossip --explain      explain why a node is suspect or down
      kvctl gossip -o json | jq .views.n1.n3.state
    """
    directory, config = run.open_cluster()
    with run.cluster().asking() as nodes:
        rows = nodes.ask_all(GOSSIP, NoArguments())
        silent = nodes.silent(rows)
    members = list(dict.fromkeys([*config.names, *chain(*rows.values())]))
    viewers = sorted(rows, key=members.index)
    centers = config.centers
    placed = {one: f"{one}@{centers[one]}" if one in centers else one for one in members}
    table = Table(
        ("NODE", *(f"SEES {placed[member]}" for member in members)),
        [(placed[one], *(_belief(rows[one].get(member)) for member in members)) for one in viewers],
    )
    views = {
        name: {member: BeliefDocument.of(belief) for member, belief in rows[name].items()}
        for name in viewers
    }
    items = [
        {"node": name, "member": member, **msgspec.to_builtins(belief)}
        for name, row in views.items()
        for member, belief in row.items()
    ]
    document = GossipDocument(views=views)
    run.out.result(document, table, items)
    if explain:
        since = doubts_told(directory, document.views)
        details = partial(_details, run.cluster().status(), since)
        uses_fallbacks = config.quorum.mode == "sloppy" and len(config.nodes) > config.quorum.n
        told = explain_gossip(
            document, config.timing.suspect_after_ms, silent, details, uses_fallbacks=uses_fallbacks
        )
        run.out.explain(told)
    if silent:
        run.out.note(f"no response from {', '.join(silent)}")
    if not explain and doubts_in(document):
        run.out.told("hint: run `kvctl gossip --explain` to see why a node is suspect or down")


def _belief(belief: MemberBelief | None) -> str:
    if belief is None:
        return "-"
    if belief.state in ("up", "left"):
        return belief.state
    return f"{belief.state} {format_duration(belief.age_ms / 1000)}"


@command("wait", goes_on=True)
def wait(
    run: Invocation,
    condition: Annotated[
        list[str],
        "CONDITION",
        "Condition to wait for: ready, converged, hints=0, noticed or 'seen n3=down'.",
        lambda cluster: [*_CONDITIONS, *(f"seen {one}=down" for one in known_nodes(cluster))],
    ],
) -> None:
    """Wait until the cluster meets a condition.

    If the condition is not met within --timeout (default: 30s), reports what is still missing and
    exits with code 124.

    Examples:
      kvctl wait ready                     all nodes are up and can reach each other
      kvctl wait converged --timeout 1m    no hints, gossip agrees, replicas match
      kvctl wait hints=0                   all hints have been delivered
      kvctl wait 'seen n3=down'            all other nodes have marked n3 down
      kvctl wait noticed                   all nodes have detected unreachable peers
    """
    text = " ".join(condition)
    run.note_if_stopped()
    seconds = run.cluster().wait(text, timeout_s=run.wait_timeout_s)
    if run.out.is_json:
        run.out.json_line(WaitDocument(text, round(seconds, 3)))
    else:
        run.out.told(f"condition {text!r} met after {format_duration(seconds)}")


# ------------------------------------------------------------------ suspicion
# Why a node is believed away, and since when: from events, processes and injected faults.


def _details(
    status: ClusterStatus, since: Since, members: Sequence[str], viewers: Sequence[str]
) -> Iterator[str]:
    if told := since_when(members, viewers, since):
        yield f"{listed_with_and(members)} {'has' if len(members) == 1 else 'have'} been {told}."
    yield from causes_of(members, viewers, status, status.in_force)


def doubts_told(directory: ClusterDirectory, viewers: Iterable[str]) -> Since:
    """From the events of these nodes."""
    told: dict[tuple[str, str], list[NodeEvent]] = {}
    for event in events_told(directory, viewers, about=b'"member_'):
        doubts = told.setdefault((event.node, str(event.fields.get("member"))), [])
        if event.kind in _TOLD:
            doubts.append(event)
        elif event.kind == "member_alive":
            doubts.clear()
    return told


def since_when(members: Sequence[str], viewers: Sequence[str], since: Since) -> str:
    """`suspected since 12:03:04.120 (no direct contact) and down since 12:03:06.001`, by the first
    viewer; "" if no event is left of it."""
    events = [event for pair in product(viewers, members) for event in since.get(pair, ())]
    parts = []
    for kind, word in _TOLD.items():
        of_kind = [event for event in events if event.kind == kind]
        if of_kind:
            first = min(of_kind, key=lambda event: event.at_ms)
            because = first.fields.get("because")
            why = f" ({because})" if because else ""
            parts.append(f"{word} since {clock_time(first.at_ms)}{why}")
    return " and ".join(parts)


def causes_of(
    members: Sequence[str],
    viewers: Sequence[str],
    status: ClusterStatus,
    faults: Iterable[LinkFault],
) -> Iterator[str]:
    """What kvctl sees of the reason, which the nodes cannot: their processes, and faults."""
    known = {node.id: node for node in status.nodes if node.id in members}
    for member, node in known.items():
        if node.state in _PROCESS:
            yield _PROCESS[node.state].format(member, node.reason.rstrip("."))
    running = sorted(member for member, node in known.items() if node.state == UP)
    if not running:
        return
    between = {*product(viewers, running), *product(running, viewers)}
    guilty = [fault for fault in faults if between.intersection(fault.links)]
    for fault in guilty:
        yield (
            f"Fault {fault.id} affects the links between these nodes "
            f"({effect_of(fault)}: {links_of(fault)}); run `kvctl heal {fault.id}` to remove it."
        )
    if not guilty:
        verb, pronoun = ("responds", "it") if len(running) == 1 else ("respond", "they")
        yield (
            f"{listed_with_and(running)} {verb} to kvctl and no injected fault affects these "
            f"links, so {pronoun} may have been slow for a while or may have just come back."
        )
