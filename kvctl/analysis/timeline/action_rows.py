"""The timeline's rows about actions on nodes, crashes, faults and membership changes."""

import math
from bisect import bisect_right
from collections.abc import Iterator, Sequence

from kvctl.analysis.diagrams.space_time import TimelineRow
from kvctl.analysis.event_format import describe_events, format_members, of_type
from kvctl.analysis.timeline.fault_shapes import partition_groups
from kvctl.analysis.timeline.interventions import (
    FAULT_ENDINGS,
    Action,
    change_label,
    fault_adjective,
    fault_label,
)
from kvctl.engine.fault_text import format_effect, list_links
from kvctl.engine.operator_events import (
    ActionEvent,
    ChangeCanceled,
    ChangeEnded,
    ChangeRequested,
    NodeCrashed,
)
from kvctl.text.durations import format_duration
from kvctl.text.escaping import escape_unprintable
from kvctl.text.node_names import format_names
from kvctl_node.protocol.events import FaultLifted
from kvctl_node.protocol.link_fault import LinkFault


def action_rows(actions: Sequence[Action]) -> Iterator[TimelineRow]:
    """Yield a row such as `operator killed n2` for each of the actions, which are in time order.

    A row omits the reports of a fault that follow an action on a node, such as a restart.
    """
    on_nodes_ms = [action.at_ms for action in actions if isinstance(action.events[0], ActionEvent)]
    ends_ms = [*on_nodes_ms, math.inf]
    for action in actions:
        first = action.events[0]
        end_ms = ends_ms[bisect_right(on_nodes_ms, first.at_ms)]
        reports = [event for event in action.events if event.at_ms < end_ms]
        yield TimelineRow(
            action.at_ms, describe_action(action), reports, first, until_ms=action.at_ms
        )


def describe_action(action: Action) -> str:
    """Describe an action in one sentence that is safe to print."""
    match first := action.events[0]:
        case NodeCrashed():
            text = _describe_crash(action)
        case ChangeRequested():
            text = f"membership change: {change_label(first)}  (requested by {first.requested_by})"
        case ChangeCanceled():
            text = f"membership change canceled  (requested by {first.requested_by})"
        case ChangeEnded():
            text = f"membership change {first.outcome}"
        case FaultLifted():
            verb = FAULT_ENDINGS.get(first.by)
            ending = f"{first.fault} {verb}" if verb else f"healed {first.fault}"
            text = f"{ending}: {_short_name(action, action.fault)}" if action.fault else ending
        case _ if action.fault:
            text = f"injected {action.fault.id}: {_describe_fault(action, action.fault)}"
        case _:
            return describe_events(action.events)
    return escape_unprintable(text)


def _describe_crash(action: Action) -> str:
    text, notes = name_crash(action)
    if delay_s := (action.events[0].at_ms - action.at_ms) // 1000:
        notes.append(f"kvctl noticed {format_duration(delay_s)} later")
    return f"{text}  ({'; '.join(notes)})" if notes else text


def name_crash(action: Action) -> tuple[str, list[str]]:
    """Return a crash with its reasons, and any notes on its time. The caller must escape them."""
    crashes = of_type(NodeCrashed, action.events)
    reasons = "; ".join(dict.fromkeys(crash.reason for crash in crashes if crash.reason))
    text = f"{format_members(crashes)} crashed" + (f": {reasons}" if reasons else "")
    return text, ["last seen at this time"] if action.is_estimate else []


def _describe_fault(action: Action, fault: LinkFault) -> str:
    name, effect = name_fault(fault, is_on_all_links=action.is_on_all_links), unnamed_effect(fault)
    return f"{name}  ({effect})" if effect else name


def _short_name(action: Action, fault: LinkFault) -> str:
    """Name a fault without a list of its links."""
    if fault.kind == "link" and action.is_on_all_links:
        return name_fault(fault, is_on_all_links=True)
    return fault_label(fault)


def name_fault(fault: LinkFault, *, is_on_all_links: bool) -> str:
    """Name a fault with its links or its nodes. The caller must escape the result."""
    if fault.kind == "link" and is_on_all_links:
        return f"all links {fault_adjective(fault)}"
    if fault.kind == "partition" and (groups := partition_groups(fault)):
        return f"partition {' | '.join(sorted(map(format_names, groups)))}"
    has_links = fault.kind in ("link", "partition")
    return f"{fault_label(fault)} {list_links(fault)}" if has_links else fault_label(fault)


def unnamed_effect(fault: LinkFault) -> str:
    """Describe a fault's effect, or return "" if its name says everything."""
    is_implied = fault.cuts or (fault.disk_full and not fault.disk_delay_ms)
    return "" if is_implied else format_effect(fault)
