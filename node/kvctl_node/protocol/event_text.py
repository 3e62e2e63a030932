"""Event descriptions, which the node's log and kvctl's event views share."""

import re
from collections.abc import Mapping
from typing import Any

from kvctl_node.protocol.events import (
    ClockCorrected,
    FaultLifted,
    FaultSet,
    HintDropped,
    HintStored,
    KeysRepaired,
    KeyWritten,
    NodeEvent,
    RebuildStarted,
)
from kvctl_node.protocol.link_fault import LinkFault

_SINGULAR = {
    "attempts": "attempt",
    "hints": "hint",
    "idempotency records": "idempotency record",
    "keys": "key",
    "messages": "message",
    "ranges": "range",
    "records": "record",
    "tombstones": "tombstone",
    "writes": "write",
}
_COUNTED = re.compile(rf"\{{(\w+)\}} ({'|'.join(_SINGULAR)})\b")
_HINT_DROP_REASONS = {
    "copy dropped": "the local record was removed",
    "damaged": "the local record is corrupt",
    "expired": "the hint TTL expired",
    "limit": "the hint storage limit was reached",
    "this node leaves": "the node is leaving the cluster",
}
"""Readable forms of the `reason` values of `hint_dropped`, which scripts may rely on."""
_UPDATES = {
    "increment": "coordinated an increment of {key}",
    "add": "coordinated an add to the set {key}",
    "remove": "coordinated a remove from the set {key}",
}
"""The description of a `key_written` event for each value of its `update` field."""
_HOST_FAULT_KINDS = ("clock", "disk")
"""The kinds of fault that have no links or messages."""
LISTED_MAX = 6
"""The number of items to show when a long list is abbreviated."""


def describe_action(event: NodeEvent, *, with_queue: bool = True) -> str:
    """Return what a node did, such as `marked n3 down`. The caller must escape the result.

    `with_queue` selects whether the description of stored hints says how many are pending.
    """
    fields = {"generation": event.generation, **event.details()}
    if isinstance(event, HintDropped):
        fields["reason"] = _HINT_DROP_REASONS.get(event.reason, event.reason)
    template = _COUNTED.sub(lambda match: _pluralize(match, fields), _template(event, with_queue))
    return template.format_map({name: format_value(value) for name, value in fields.items()})


def _template(event: NodeEvent, with_queue: bool) -> str:
    match event:
        case KeyWritten():
            revision = f" at revision {event.dot[1]}" if event.how == "paxos" else ""
            return _UPDATES.get(event.update, event.template) + revision
        case HintStored():
            return _hint_stored_template(event) + (" ({queued} pending)" if with_queue else "")
        case KeysRepaired() if event.tombstones:
            return "repaired {count} records with {peer}, including {tombstones} tombstones"
        case RebuildStarted(partitions=0):
            return "checked for ranges to rebuild ({reason}) and found none"
        case ClockCorrected(by_ms=0):
            return "stopped correcting its clock"
        case FaultLifted(hits=None):
            return "removed fault {fault}"
        case FaultSet(fault=fault):
            note = " (hidden until now)" if fault.injected_ms else ""
            if fault.kind not in _HOST_FAULT_KINDS:
                return event.template + note
            return "applied fault {fault} to its {fault_kind}" + _describe_host_effect(fault) + note
        case FaultLifted() if event.fault_kind in _HOST_FAULT_KINDS:
            return "removed fault {fault} from its {fault_kind}"
    return event.template


def _hint_stored_template(event: HintStored) -> str:
    """Return a template that tells hints from writes, unless each write got its own hint."""
    if event.writes is None:
        if event.count > event.queued:
            return "stored {count} writes for {target} as hints"
    elif not event.count:
        return "added {writes} writes to existing hints for {target}"
    elif event.writes > event.count:
        return "stored {count} hints for {target}, covering {writes} writes"
    return "stored {count} hints for {target}"


def _describe_host_effect(fault: LinkFault) -> str:
    """Return a clause such as `: full`, or "" if the event does not record the fault's effect."""
    if fault.disk_full:
        return ": full"
    if fault.disk_delay_ms:
        return f": {abs(fault.disk_delay_ms)}ms per commit"
    if skew_ms := fault.skew_ms:
        return f": {abs(skew_ms) / 1000:.13g}s {'ahead' if skew_ms > 0 else 'behind'}"
    return ""


def _pluralize(match: re.Match[str], fields: Mapping[str, Any]) -> str:
    """Return the template for a number of keys, which is singular if the count is 1."""
    name, plural = match.groups()
    return f"{{{name}}} {_SINGULAR[plural] if fields.get(name) == 1 else plural}"


def format_value(value: Any) -> str:
    """Format a field's value for use in a sentence, abbreviating long lists."""
    if not isinstance(value, list | tuple):
        return str(value)
    rest = len(value) - LISTED_MAX
    named = ", ".join(map(format_value, value[:LISTED_MAX] if rest > 1 else value))
    return f"{named} and {rest} more" if rest > 1 else named
