"""Context menus for the item under the cursor, opened with Enter.

A menu also shows the full text of a truncated row, so it may have no items at all.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.model.observation import OperationSeen, ProcessWord
from kvctl.analysis.model.state import Condition
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.glyphs import state_text, style_of
from kvctl.text.durations import format_duration
from kvctl.text.node_names import listed_names


class Choice(NamedTuple):
    """A selectable entry in a menu."""

    key: str
    """The shortcut key. Capital letters match the key bindings on the page itself."""
    what: str
    does: str | tuple[str, ...]
    """A Textual action string for the page or application, or a command as a tuple."""

    @property
    def acts(self) -> bool:
        """Whether the item changes the cluster."""
        return not isinstance(self.does, str) and self.does[0] != "get"


class Menu(NamedTuple):
    """A context menu with a title, descriptive lines and selectable items."""

    title: str
    lines: Sequence[str | Text] = ()
    choices: Sequence[Choice] = ()


def node_menu(scene: Scene, name: str) -> Menu | None:
    """Return the menu for a node, or None if the node does not exist."""
    if name not in scene.view.nodes:
        return None
    condition = scene.conditions[name]
    state = Text(state_text(condition), style_of(condition))
    return Menu(name, [state], node_choices(scene, name))


def node_choices(scene: Scene, name: str) -> list[Choice]:
    """Return a node's menu items, with read-only ones first and irreversible ones last."""
    node = scene.view.nodes[name]
    choices = [
        Choice("d", f"show details of {name}", f"app.show_node('nodes', {name!r})"),
        Choice("l", f"show the log of {name}", f"app.show_node('logs', {name!r})"),
    ]
    if scene.conditions[name] is not Condition.UP:
        choices.append(Choice("?", f"explain the state of {name}", "app.help"))
    if node.process in (ProcessWord.DEAD, ProcessWord.STOPPED):
        choices.append(Choice("R", f"start {name}", ("start", name)))
    elif node.process is ProcessWord.PAUSED:
        choices.append(Choice("P", f"resume {name}", ("resume", name)))
        choices.append(Choice("K", f"kill {name}", ("kill", name)))
    else:
        choices += [
            Choice("K", f"kill {name}", ("kill", name)),
            Choice("P", f"pause {name}", ("pause", name)),
            Choice("S", f"stop {name} gracefully", ("stop", name)),
            Choice("R", f"restart {name}", ("restart", name)),
        ]
    return [
        *choices,
        Choice("X", "partition the network", "app.partition"),
        Choice("D", f"decommission {name}", ("node", "rm", name)),
        Choice("W", f"wipe the disk of {name}", ("wipe", name)),
    ]


def operation_menu(operation: OperationSeen, scene: Scene) -> Menu:
    """Return a menu with a request's details and the actions for its key."""
    ago = format_duration(max(1000, scene.now_ms - operation.at_ms) / 1000)
    lines = [
        f"{operation.coordinator} coordinated this request {ago} ago.",
        f"Outcome: {operation.outcome}.",
        f"Latency: {format_duration(operation.took_ms / 1000)}.",
        f"Counted toward the quorum: {listed_names(operation.answered) or 'none'}.",
    ]
    if others := set(operation.asked).difference(operation.answered):
        lines.append(f"Contacted, but not counted toward the quorum: {listed_names(others)}.")
    lines += [
        f"{node} was the fallback node for {primary}." for node, primary in operation.hinted.items()
    ]
    if operation.missing:
        lines.append(f"Unreachable, with no fallback node: {listed_names(operation.missing)}.")
    return Menu(f"{operation.op} {operation.key}", lines, key_choices(operation.key))


def key_choices(key: str) -> list[Choice]:
    """Return the menu items that locate and read a key."""
    return [
        Choice("w", "locate the key on the ring", f"app.walk_key({key!r})"),
        Choice("r", "read the key", ("get", key)),
    ]
