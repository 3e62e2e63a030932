"""Guidance for the conflicts page: how siblings arise, and what each resolution would write."""

from collections.abc import Sequence

from rich.text import Text

from kvctl.analysis.cluster_view.observation import KeyConflict
from kvctl.dashboard.actions.resolve import merged_text
from kvctl.dashboard.widgets.glyphs import DIM
from kvctl.dashboard.widgets.key_hints import clickable, key_hints
from kvctl.dashboard.widgets.sibling_panes import summarize_value
from kvctl.text.dots import format_dot

PREVIEW_LENGTH_MAX = 300
"""The length at which a merged value is cut off, which is more than a screen line can show."""
_LABEL_WIDTH = 16


def introduction_lines(nodes: Sequence[str], *, can_act: bool) -> list[Text]:
    """Explain siblings, and how to create some if the user can change the cluster."""
    lines = [
        Text("If two clients write a key without seeing each other's value, the"),
        Text("cluster keeps both values as siblings until you resolve them."),
    ]
    if can_act and nodes:
        commands = (
            f":put cart apples --blind --via {nodes[0]}",
            f":put cart bread --blind --via {nodes[-1]}",
        )
        lines += [
            Text(),
            Text("  ") + key_hints(("C", "create a conflict")),
            Text(),
            Text("To create one by hand, write a key twice without reading it:", DIM),
            *(Text("  ") + clickable(Text(command), command) for command in commands),
        ]
    return lines


def resolution_lines(conflict: KeyConflict, selected: int) -> list[Text]:
    """Preview the result of each key that can resolve `conflict`."""
    version = conflict.versions[selected]
    choices = [("t", f"keep {format_dot(version.dot)}", summarize_value(version))]
    if all(sibling.is_complete_text for sibling in conflict.versions):
        merged = merged_text(conflict)[:PREVIEW_LENGTH_MAX]
        choices += [("m", "merge lines", merged), ("e", "edit", "enter a new value")]
    return [
        Text(),
        Text("No sibling has seen the others' writes. To resolve the conflict:", DIM),
        *(
            Text.assemble(
                "  ", key_hints((key, f"{label:<{_LABEL_WIDTH}}"), style=DIM), f" {result}"
            )
            for key, label, result in choices
        ),
    ]
