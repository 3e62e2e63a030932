"""Descriptions of the active faults, and of when they expire."""

import time
from collections.abc import Collection, Iterable

from kvctl.engine.fault_text import format_effect, format_links
from kvctl.terminal.output import Columns
from kvctl.text.durations import format_duration
from kvctl_node.protocol.link_fault import LinkFault


def format_expiry(fault: LinkFault) -> str:
    if fault.expires_ms is None:
        return "when healed"
    return f"in {format_duration(max(0.0, fault.expires_ms / 1000 - time.time()))}"


def fault_columns(members: Collection[str]) -> Columns:
    """Return the columns of a table of active faults."""
    return {
        "ID": "id",
        "KIND": "kind",
        "LINKS": lambda fault: format_links(fault, members),
        "EFFECT": format_effect,
        ">HITS": lambda fault: None if fault.hidden else fault.hits,
        "ENDS": format_expiry,
    }


def _describe(fault: LinkFault, members: Collection[str]) -> str:
    return "hidden" if fault.hidden else f"{format_effect(fault)}: {format_links(fault, members)}"


def active_faults_note(faults: Iterable[LinkFault], members: Collection[str]) -> str:
    """List the active faults and the command that removes them."""
    descriptions = [f"{fault.id} ({_describe(fault, members)})" for fault in faults]
    is_plural = len(descriptions) > 1
    return (
        f"active {'faults' if is_plural else 'fault'}: {', '.join(descriptions)}; "
        f"run `kvctl heal` to remove {'them' if is_plural else 'it'}"
    )
