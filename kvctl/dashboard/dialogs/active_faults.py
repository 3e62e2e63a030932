"""The list of active network faults in the partition and link dialogs."""

from collections.abc import Collection, Iterable

from rich.text import Text

from kvctl.dashboard.widgets.glyphs import DIM, WARN
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.text.plural import pluralize
from kvctl_node.protocol.link_fault import LinkFault

FAULTS_SHOWN_MAX = 3


def fault_lines(faults: Iterable[LinkFault], members: Collection[str], label: str) -> list[Text]:
    """Describe the first few faults, one per line, each starting with `label`."""
    lines = [
        Text.assemble((f"{label} {fault.id}", WARN), _details(fault, members)) for fault in faults
    ]
    if (others := len(lines) - FAULTS_SHOWN_MAX) > 1:
        lines[FAULTS_SHOWN_MAX:] = [Text(f"and {pluralize(others, 'more fault')}", DIM)]
    return lines


def _details(fault: LinkFault, members: Collection[str]) -> str:
    if fault.hidden:
        return " (hidden)"
    return f" ({format_effect(fault)}): {format_links(fault, members)}"
