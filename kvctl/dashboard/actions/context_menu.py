"""Context menus for the item under the cursor, opened with Enter, a double click or a right click.

A menu also shows the full text of a truncated row, so it may have no items at all.
"""

from collections.abc import Sequence
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.cluster_view.observation import OperationObservation, ProcessStatus
from kvctl.dashboard.model.surveyed_view import SurveyedView
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import condition_label, condition_style
from kvctl.health.node_states import Condition
from kvctl.text.durations import format_duration
from kvctl.text.node_names import format_names
from kvctl_node.advice import command_arguments


class MenuItem(NamedTuple):
    """A selectable entry in a menu."""

    key: str
    """The shortcut key. Capital letters match the key bindings on the page itself."""
    label: str
    command: str | tuple[str, ...]
    """A Textual action string for the page or application, or a command as a tuple."""
    options: tuple[str, ...] = ()
    """The command's options, as command-line words."""
    leads_to_change: bool = False
    """Whether `command` is an action string that changes the cluster, or opens a form for that."""

    @property
    def modifies_cluster(self) -> bool:
        """Whether the item changes the cluster."""
        return self.leads_to_change if isinstance(self.command, str) else self.command[0] != "get"


class Menu(NamedTuple):
    """A context menu with a title, descriptive lines and selectable items."""

    title: str
    lines: Sequence[str | Text] = ()
    choices: Sequence[MenuItem] = ()


def node_menu(context: RenderContext, name: str) -> Menu | None:
    """Return the menu for a node, or None if the node does not exist."""
    if name not in context.view.nodes:
        return None
    condition = context.conditions[name]
    state = Text(condition_label(condition), condition_style(condition))
    return Menu(name, [state], node_menu_items(context, name))


def node_menu_items(context: RenderContext, name: str) -> list[MenuItem]:
    """Return a node's menu items, with read-only ones first and irreversible ones last."""
    node = context.view.nodes[name]
    choices = [
        MenuItem("d", f"show details of {name}", f"app.show_node('nodes', {name!r})"),
        MenuItem("l", f"show the log of {name}", f"app.show_node('logs', {name!r})"),
    ]
    if context.conditions[name] is not Condition.UP:
        choices.append(MenuItem("?", f"explain the state of {name}", "app.help"))
    if node.process in (ProcessStatus.DEAD, ProcessStatus.STOPPED):
        choices.append(MenuItem("R", f"start {name}", ("start", name)))
    elif node.process is ProcessStatus.PAUSED:
        choices.append(MenuItem("P", f"resume {name}", ("resume", name)))
        choices.append(MenuItem("K", f"kill {name}", ("kill", name)))
    else:
        choices += [
            MenuItem("K", f"kill {name}", ("kill", name)),
            MenuItem("P", f"pause {name}", ("pause", name)),
            MenuItem("S", f"stop {name} gracefully", ("stop", name)),
            MenuItem("R", f"restart {name}", ("restart", name)),
        ]
    if not isinstance(context.view, SurveyedView):  # Only kvctl's own nodes simulate these.
        choices += [
            MenuItem("c", f"skew the clock of {name}", ("clock", name), ("--skew", "1h")),
            MenuItem("s", f"slow down the disk of {name}", ("disk", name), ("--delay", "200ms")),
            MenuItem("u", f"fill up the disk of {name}", ("disk", name), ("--full",)),
        ]
    choices += [
        MenuItem("F", f"repair {name}", ("repair", name)),
        MenuItem("X", "partition the network", "app.partition", leads_to_change=True),
    ]
    if context.view.faults:
        choices.append(MenuItem("H", "heal all faults", ("heal",)))
    if not (context.read_only or isinstance(context.view, SurveyedView)):
        label = f"set the capacity (now {node.declared.capacity:g})"
        choices.append(MenuItem("a", label, f"app.set_capacity({name!r})"))
    return [
        *choices,
        *conflict_menu_items(context),
        MenuItem("D", f"decommission {name}", ("node", "rm", name)),
        MenuItem("W", f"wipe the disk of {name}", ("wipe", name)),
    ]


def conflict_menu_items(context: RenderContext) -> list[MenuItem]:
    """Return the item that creates a conflict, if the cluster is writable and keeps siblings."""
    if context.read_only or context.view.is_last_write_wins:
        return []
    return [MenuItem("C", "create a conflict", "app.create_conflict")]


def operation_menu(operation: OperationObservation, context: RenderContext) -> Menu:
    """Return a menu with a request's details and the actions for its key."""
    ago = format_duration(max(1000, context.now_ms - operation.at_ms) / 1000)
    lines = [
        f"{operation.coordinator} coordinated this request {ago} ago.",
        f"Outcome: {operation.outcome}.",
        f"Latency: {format_duration(operation.took_ms / 1000)}.",
        f"Counted toward the quorum: {format_names(operation.answered) or 'none'}.",
    ]
    if others := set(operation.asked).difference(operation.answered):
        lines.append(f"Contacted but not counted toward the quorum: {format_names(others)}.")
    lines += [
        f"{node} was the fallback node for {primary}." for node, primary in operation.hinted.items()
    ]
    if operation.missing:
        lines.append(f"Unreachable, with no fallback node: {format_names(operation.missing)}.")
    return Menu(f"{operation.op} {operation.key}", lines, key_menu_items(operation.key))


def key_menu_items(key: str) -> list[MenuItem]:
    """Return the menu items that locate, read and inspect a key."""
    return [
        MenuItem("w", "open and mark it on the ring", f"app.walk_key({key!r})"),
        MenuItem("r", "read the key", command_arguments("get", [key])),
        MenuItem("I", "show its copies and history", f"app.inspect({key!r})"),
    ]
