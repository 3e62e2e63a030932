"""The list of active faults and node outages, with their ages and remedies.

f1   27s  partition  A: n3,n4,n5 | B: n1,n2             :heal f1
n6    4s  process exited                                :start n6
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from rich.text import Text
from textual.containers import Container

from kvctl.analysis.cluster_view.connectivity import cut_links, outage_onset
from kvctl.analysis.cluster_view.observation import ProcessStatus
from kvctl.cli.render.faults import format_effect, format_links
from kvctl.dashboard.model.fault_summary import common_endpoints, endpoints, partition_groups
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, PARTITIONED, WARN, side_color
from kvctl.dashboard.widgets.key_hints import clickable
from kvctl.dashboard.widgets.node_rows import format_age, format_onset
from kvctl.dashboard.widgets.wrapped_text import TextPane, escape_line, last_size
from kvctl.text.node_names import format_names
from kvctl_node.protocol.link_fault import CLIENT, LinkFault

_OUTAGES = {
    ProcessStatus.DEAD: ("process exited", "R", "start"),
    ProcessStatus.STOPPED: ("stopped", "R", "start"),
    ProcessStatus.PAUSED: ("paused", "P", "resume"),
    ProcessStatus.RUNNING: ("running, but not responding", "R", "restart"),
}
"""The description of each kind of outage, and the key and the command that end it."""
_AGE_WIDTH = 4


class FaultEntry(NamedTuple):
    """One line of the list."""

    subject: str
    """The fault's ID or the node's name."""
    age: str
    description: Text
    key: str = ""
    """The key or command that removes the fault."""
    verb: str = ""
    command: str = ""
    """The command that a click runs, which does not depend on the selection."""


def fault_entries(context: RenderContext, selected_node: str) -> list[FaultEntry]:
    """List the injected faults, and then the nodes that are not responding."""
    view, entries = context.view, []
    for fault in view.faults.values():
        age = format_onset(view.fault_onsets.get(fault.id), context.now_ms)
        remedy = ("H", "heal") if len(view.faults) == 1 else (f":heal {fault.id}", "")
        description = _describe_fault(context, fault)
        entries.append(FaultEntry(fault.id, age, description, *remedy, f":heal {fault.id}"))
    if context.side_names and not cut_links(view):
        sides = _format_sides(context, context.sides)
        entries.append(
            FaultEntry("", "", Text.assemble(("no heartbeats", PARTITIONED), "  ", sides))
        )
    return [*entries, *_outage_entries(context, selected_node)]


def _outage_entries(context: RenderContext, selected_node: str) -> Iterator[FaultEntry]:
    for name, node in context.view.nodes.items():
        if node.process is not None and not node.answers:
            description, key, verb = _OUTAGES[node.process]
            age = format_onset(outage_onset(context.view, name), context.now_ms)
            command = f":{verb} {name}"
            remedy = (key, verb) if name == selected_node else (command, "")
            yield FaultEntry(name, age, Text(description, BAD), *remedy, command)


def _describe_fault(context: RenderContext, fault: LinkFault) -> Text:
    groups, names = partition_groups(fault), endpoints(fault)
    if groups and context.side_names and context.side_names.keys() <= set(names):
        text = Text.assemble(("partition", PARTITIONED), "  ", _format_sides(context, groups))
    else:
        text = Text.assemble((format_effect(fault), WARN), "  ", _summarize_links(context, fault))
    if fault.expires_ms is not None:
        text.append(f"  ends in {format_age(max(0, fault.expires_ms - context.now_ms))}", DIM)
    return text


def _summarize_links(context: RenderContext, fault: LinkFault) -> str:
    """List the fault's links, abbreviating all the links of one node or of the client."""
    nodes, hubs = context.view.nodes, common_endpoints(fault)
    if len(hubs) == 1 and len(fault.links) == len(fault.node_links) == 2 * (len(nodes) - 1):
        return f"all links of {hubs[0]}"
    requests = frozenset((CLIENT, name) for name in nodes)
    replies = frozenset((name, CLIENT) for name in nodes)
    patterns = {requests: "client>*", replies: "*>client", requests | replies: "client<>*"}
    return patterns.get(frozenset(fault.links)) or format_links(fault)


def _format_sides(context: RenderContext, groups: tuple[frozenset[str], ...]) -> Text:
    """List groups of nodes, each with its side's letter if all its nodes are on the same side."""
    texts = []
    for group in groups:
        letters = {context.side_names[name] for name in group if name in context.side_names}
        labels = [
            (f"{side}: ", f"bold {side_color(side)}") for side in letters if len(letters) == 1
        ]
        texts.append(Text.assemble(*labels, format_names(group)))
    return Text(" | ").join(texts)


def fault_lines(entries: list[FaultEntry], width: int, height: int, *, can_act: bool) -> list[Text]:
    """Lay out the entries in at most `height` lines, with the remedies on the right."""
    visible = entries if len(entries) <= height else entries[: max(1, height - 1)]
    subject_width = max(len(entry.subject) for entry in visible)
    lines = []
    for subject, age, description, key, verb, command in visible:
        start = ((subject.ljust(subject_width), "bold"), f" {age:>{_AGE_WIDTH}}  ")
        line = escape_line(Text.assemble(*start, description))
        if can_act and key:
            label = Text.assemble((key, "bold"), (verb and f" {verb}", DIM))
            remedy = Text(" ") + clickable(escape_line(label), command)
            line.truncate(max(1, width - remedy.cell_len), overflow="ellipsis", pad=True)
            line += remedy
        lines.append(line)
    if len(lines) < min(height, len(entries)):
        hidden = format_names(entry.subject for entry in entries[len(lines) :] if entry.subject)
        lines.append(Text(f"and {len(entries) - len(lines)} more: {hidden}", DIM))
    return lines


class FaultPane(TextPane):
    """A pane that lists faults and outages, and is hidden while there are none."""

    SCOPED_CSS = False
    DEFAULT_CSS = """
    FaultPane { display: none; height: auto; background: $fault-background; }
    .-wide FaultPane, .-vast FaultPane { margin: 0 1; }
    .-tall FaultPane.panel { margin: 0; }
    FaultPane.panel { background: $background; }
    """

    def paint(self, context: RenderContext, selected_node: str, height: int) -> int:
        """Show the current faults in `height` lines, or at least one. Return the pane's height."""
        entries, can_act = fault_entries(context, selected_node), not context.read_only
        self.display = bool(entries)
        if not entries:
            return 0
        heals_all = can_act and len(context.view.faults) > 1
        remedy = clickable(Text(" (H heals all faults)" * heals_all), "H")
        self.border_title = Text.assemble("faults and outages", remedy)
        size = last_size(self)
        width = size.width or self.query_ancestor(Container).outer_size.width
        lines = fault_lines(entries, width, max(1, height), can_act=can_act)
        self.show(*lines, layout=len(lines) != size.height)
        return len(lines) + 2 * self.has_class("panel")
