"""The timeline's rows about the operator's actions and the injected faults."""

from __future__ import annotations

import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence

from kvctl.analysis.diagrams.space_time import TimelineRow
from kvctl.analysis.event_format import describe_events
from kvctl.analysis.timeline.fault_shapes import partition_groups
from kvctl.analysis.timeline.interventions import Action, fault_label
from kvctl.engine.fault_text import format_effect, format_links
from kvctl.engine.operator_events import OPERATOR_KINDS
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import FaultLifted
from kvctl_node.protocol.link_fault import LinkFault


def action_rows(actions: Sequence[Action]) -> Iterator[TimelineRow]:
    """Yield a row such as `operator killed n2` for each of the actions, which are in time order.

    A row omits the reports of a fault that follow an action on a node, such as a restart.
    """
    on_nodes_ms = [action.at_ms for action in actions if action.events[0].kind in OPERATOR_KINDS]
    ends_ms = [*on_nodes_ms, math.inf]
    for action in actions:
        first = action.events[0]
        end_ms = ends_ms[bisect_right(on_nodes_ms, first.at_ms)]
        reports = [event for event in action.events if event.at_ms < end_ms]
        yield TimelineRow(action.at_ms, _describe(action), reports, first, until_ms=action.at_ms)


def _describe(action: Action) -> str:
    first, fault = action.events[0], action.fault
    if fault is None:
        return describe_events(action.events)
    if first.kind == "fault_set":
        return escape_unprintable(f"injected {fault.id}: {_describe_fault(fault)}")
    has_expired = isinstance(first, FaultLifted) and first.by == "expired"
    ending = f"{fault.id} expired" if has_expired else f"healed {fault.id}"
    return escape_unprintable(f"{ending}: {fault_label(fault)}")


def _describe_fault(fault: LinkFault) -> str:
    if fault.kind == "partition" and (groups := partition_groups(fault)):
        return f"partition {' | '.join(sorted(map(format_names, groups)))}"
    text = fault_label(fault)
    if fault.kind in ("link", "partition"):
        text += f" {format_links(fault)}"
    is_implied = fault.cuts or (fault.disk_full and not fault.disk_delay_ms)
    effect = "" if is_implied else format_effect(fault)
    return f"{text}  ({effect})" if effect else text
