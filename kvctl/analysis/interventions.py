"""The faults and recoveries that were injected into a cluster, according to its events."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import NamedTuple

from kvctl.engine.operator_events import OPERATOR_KINDS
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import NodeEvent

_HEAL_SPAN_MS = 1000
"""Faults that end within this time of each other share a label."""


class Intervention(NamedTuple):
    """One injected fault or recovery."""

    at_ms: int
    label: str
    """A short name that is safe to print, such as `kill n2` or `heal`."""
    is_recovery: bool


def interventions(events: Iterable[NodeEvent]) -> list[Intervention]:
    """Return one entry for each action, in time order.

    Every affected node reports a fault, and does so again when it restarts.
    """
    groups: dict[tuple[str, str], list[NodeEvent]] = {}
    for event in events:
        if key := intervention_key(event):
            groups.setdefault(key, []).append(event)
    found: list[Intervention] = []
    for entry in sorted(map(_summarize, groups.values()), key=attrgetter("at_ms")):
        follows_heal = found and found[-1].label == entry.label == "heal"
        if not (follows_heal and entry.at_ms - found[-1].at_ms <= _HEAL_SPAN_MS):
            found.append(entry)
    return found


def intervention_key(event: NodeEvent) -> tuple[str, str] | None:
    """Return a key that all events of one action share, or None for any other event."""
    if event.kind in OPERATOR_KINDS:
        return event.kind, str(event.at_ms)
    if event.kind in ("fault_set", "fault_lifted"):
        return event.kind, str(event.fields.get("fault"))
    return None


def _summarize(group: Sequence[NodeEvent]) -> Intervention:
    at_ms = min(event.at_ms for event in group)
    if action := OPERATOR_KINDS.get(group[0].kind):
        label = f"{action.name.lower()} {_targets(group)}"
        return Intervention(at_ms, escape_unprintable(label), action.is_recovery)
    if group[0].kind == "fault_lifted":
        return Intervention(at_ms, "heal", is_recovery=True)
    return Intervention(at_ms, escape_unprintable(_fault_label(group)), is_recovery=False)


def _targets(group: Sequence[NodeEvent]) -> str:
    return format_names({str(event.fields.get("member")) for event in group})


def _fault_label(group: Sequence[NodeEvent]) -> str:
    fields, nodes = group[0].fields, format_names({event.node for event in group})
    kind = str(fields.get("fault_kind", "fault"))
    if fields.get("disk_full"):
        return f"full disk {nodes}"
    if fields.get("disk_delay_ms"):
        return f"slow disk {nodes}"
    return f"{kind} {nodes}" if kind in ("clock", "disk") else kind
