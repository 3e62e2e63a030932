"""The list of node outages, the warnings of `kvctl status` and the faults, with their remedies.

n6    4s  process exited                                :start n6
f1   27s  partition  A: n3,n4,n5 | B: n1,n2             :heal f1
"""

from collections.abc import Iterator
from typing import NamedTuple

from rich.console import Console, OverflowMethod
from rich.text import Text
from textual.containers import Container

from kvctl.analysis.cluster_view.connectivity import outage_onset
from kvctl.analysis.cluster_view.verdict import ROUTINE_STATES
from kvctl.analysis.timeline.fault_shapes import common_endpoints, endpoints, partition_groups
from kvctl.dashboard.model.outages import other_than_loss, outage
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.shell_commands import ShellCommands
from kvctl.dashboard.widgets.advice_text import wrap_advice
from kvctl.dashboard.widgets.glyphs import ALARM, DIM, PARTITIONED, WARN, side_color
from kvctl.dashboard.widgets.key_hints import clickable
from kvctl.dashboard.widgets.node_rows import format_age, format_onset
from kvctl.dashboard.widgets.wrapped_text import TextPane, escape_line, last_size
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.problems import Severity
from kvctl.text.node_names import format_names
from kvctl_node.advice import Advice
from kvctl_node.protocol.link_fault import CLIENT, LinkFault

_AGE_WIDTH = 4
_DOCTOR = ":doctor"
"""The only remedy that a read-only dashboard offers too."""


class FaultEntry(NamedTuple):
    """One item of the list."""

    subject: str
    """The fault's ID or the node's name."""
    age: str
    description: Text
    key: str = ""
    """The key or command that removes the fault."""
    verb: str = ""
    command: str = ""
    """The command that a click runs, which does not depend on the selection."""
    style: str = "bold"
    """The style of the subject."""


def fault_entries(context: RenderContext, selected_node: str) -> list[FaultEntry]:
    """List any data loss, the outages and the other warnings, and then the injected faults."""
    view = context.view
    entries = [*_losses(context), *_outages(context, selected_node), *_warnings(context)]
    for fault in view.faults.values():
        age = format_onset(view.fault_onsets.get(fault.id), context.now_ms)
        command = f":heal {fault.id}"
        key, verb = ("H", "heal") if len(view.faults) == 1 else (command, "")
        description = _describe_fault(context, fault)
        entries.append(FaultEntry(fault.id, age, description, key, verb, command))
    if context.side_names and not view.assessment.links.cut:
        sides = _format_sides(context, context.sides)
        text = Text.assemble(("no heartbeats", PARTITIONED), "  ", sides, no_wrap=True)
        entries.append(FaultEntry("", "", text))
    return entries


def _losses(context: RenderContext) -> Iterator[FaultEntry]:
    """Yield each warning of data loss on its own, so that other problems cannot crowd it out."""
    nodes: dict[str, list[str]] = {}
    for name, problems in context.view.warnings.items():
        for problem in problems:
            if problem.severity is Severity.DATA_LOSS:
                nodes.setdefault(context.shell.describe([problem]), []).append(name)
    for loss, names in nodes.items():
        yield FaultEntry(
            format_names(names), "", Text(loss), key=_DOCTOR, command=_DOCTOR, style=ALARM
        )


def _outages(context: RenderContext, selected_node: str) -> Iterator[FaultEntry]:
    for name in context.view.silent:
        if found := outage(context.view, name):
            age = format_onset(outage_onset(context.view, name), context.now_ms)
            command = f":{found.verb} {name}" if found.verb else ""
            key, verb = (found.key, found.verb) if name == selected_node else (command, "")
            problems = context.shell.describe(found.problems)
            reason = Text("; ".join(filter(None, (found.reason, problems))))
            yield FaultEntry(name, age, reason, key, verb, command, ALARM)


def _warnings(context: RenderContext) -> Iterator[FaultEntry]:
    """Yield the warnings that are not about an outage, once for all the nodes that share them."""
    view = context.view
    nodes: dict[tuple[str, bool, bool], list[str]] = {}
    for name, problems in view.warnings.items():
        if name in view.silent:
            continue
        is_routine = name in view.nodes and view.nodes[name].snapshot.state in ROUTINE_STATES
        # The problems of a node share an entry, and each of the others has its own.
        for group in [other_than_loss(problems)] if name else [(item,) for item in problems]:
            if text := context.shell.describe(group):
                is_minor = all(problem.severity is Severity.MINOR for problem in group)
                nodes.setdefault((text, is_routine, is_minor), []).append(name)
    for (text, is_routine, is_minor), names in nodes.items():
        style = f"bold {WARN}" if is_routine or is_minor else ALARM
        entry = FaultEntry(format_names(names) or "!", "", Text(text), style=style)
        if is_routine:  # The key 5 opens the Merkle page, which shows the progress.
            entry = entry._replace(key="5", verb="progress", command="5")
        yield entry


def _describe_fault(context: RenderContext, fault: LinkFault) -> Text:
    groups, names = partition_groups(fault), endpoints(fault)
    if fault.hidden:
        text = Text.assemble(("hidden fault", WARN))
    elif groups and context.side_names and context.side_names.keys() <= set(names):
        text = Text.assemble(("partition", PARTITIONED), "  ", _format_sides(context, groups))
    else:
        text = Text.assemble((format_effect(fault), WARN), "  ", _summarize_links(context, fault))
    if fault.expires_ms is not None:
        text.append(f"  ends in {format_age(max(0, fault.expires_ms - context.now_ms))}", DIM)
    text.no_wrap = True
    return text


def _summarize_links(context: RenderContext, fault: LinkFault) -> str:
    """List the fault's links, abbreviating all the links of one node or of the client."""
    nodes, hubs = context.view.nodes, common_endpoints(fault)
    if len(hubs) == 1 and len(fault.links) == len(fault.node_links) == 2 * (len(nodes) - 1):
        return f"all links of {hubs[0]}"
    requests = frozenset((CLIENT, name) for name in nodes)
    replies = frozenset((name, CLIENT) for name in nodes)
    patterns = {requests: "client>*", replies: "*>client", requests | replies: "client<>*"}
    return patterns.get(frozenset(fault.links)) or format_links(fault, nodes)


def _format_sides(context: RenderContext, groups: tuple[frozenset[str], ...]) -> Text:
    """List groups of nodes, each with its side's letter if all its nodes are on the same side."""
    texts = []
    for group in groups:
        letters = {context.side_names[name] for name in group if name in context.side_names}
        labels = [
            (f"{side}: ", f"bold {side_color(side)}") for side in letters if len(letters) == 1
        ]
        texts.append(Text.assemble(*labels, format_names(group)))
    return Text(" | ").join(sorted(texts, key=str))


def _entry_lines(entry: FaultEntry, indent: int, width: int, console: Console) -> list[Text]:
    """Lay out an entry with its key on the right.

    A fault's description is truncated to one line. The text of an outage or a warning wraps
    instead, because it may end with a remedy.
    """
    remedy = Text()
    if entry.key:
        label = Text.assemble((entry.key, "bold"), (f" {entry.verb}" if entry.verb else "", DIM))
        remedy = Text(" ") + clickable(escape_line(label), entry.command)
    start = escape_line(Text.assemble((entry.subject, entry.style)))
    start.append(f"{entry.age}  ".rjust(indent - start.cell_len))
    room = max(1, width - start.cell_len - remedy.cell_len)
    overflow: OverflowMethod = "ellipsis" if entry.description.no_wrap else "fold"
    rows = wrap_advice(entry.description, room)
    first, *rest = (part for row in rows for part in row.wrap(console, room, overflow=overflow))
    first.truncate(room, pad=True)
    return [start + first + remedy, *(Text(" " * start.cell_len) + line for line in rest)]


def fault_lines(
    entries: list[FaultEntry], width: int, height: int, console: Console, shell: ShellCommands
) -> list[Text]:
    """Lay out the entries that fit in `height` lines, and at least the first one."""
    indent = max(len(entry.subject) for entry in entries) + _AGE_WIDTH + 3
    lines: list[Text] = []
    for index, entry in enumerate(entries):
        block = _entry_lines(entry, min(indent, width // 4), width, console)
        reserved = 1 if index + 1 < len(entries) else 0  # for the line that counts the rest
        if index > 0 and len(lines) + len(block) + reserved > height:
            hidden = format_names(entry.subject for entry in entries[index:] if entry.subject)
            source = shell.advice(Advice(" in {}", ("status",)))
            return [*lines, Text(f"and {len(entries) - index} more{source}: {hidden}")]
        lines += block
    return lines


class FaultPane(TextPane):
    """A pane that lists outages, warnings and faults, and is hidden while there are none."""

    SCOPED_CSS = False
    DEFAULT_CSS = """
    FaultPane { display: none; height: auto; background: $fault-background; }
    .-wide FaultPane, .-vast FaultPane { margin: 0 1; }
    """

    def paint(self, context: RenderContext, selected_node: str, height: int) -> int:
        """Show the entries that fit in `height` lines. Return the pane's height."""
        entries = fault_entries(context, selected_node)
        self.display = bool(entries)
        if not entries:
            return 0
        size = last_size(self)
        width = size.width or self.query_ancestor(Container).outer_size.width
        if context.read_only:
            entries = [item if item.key == _DOCTOR else item._replace(key="") for item in entries]
        lines = fault_lines(entries, width, height, self.app.console, context.shell)
        self.show(*lines, layout=len(lines) != size.height)
        return len(lines)
