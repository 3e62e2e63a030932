"""Event descriptions, which the node's log and kvctl's event views share."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from kvctl_node.protocol.events import EVENT_KINDS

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
_HOST_FAULTS = {
    "fault_set": "applied fault {fault} to its {fault_kind}",
    "fault_lifted": "removed fault {fault} from its {fault_kind}",
}
"""The descriptions for clock and disk faults, which have no links or messages."""
LISTED_MAX = 6
"""The number of items to show when a long list is abbreviated."""


def describe_action(kind: str, fields: Mapping[str, Any]) -> str | None:
    """Return what a node did, such as `marked n3 down`. The caller must escape the result.

    Returns None if the kind is unknown or a field is missing, as in an event from another release.
    """
    template = EVENT_KINDS.get(kind)
    if template is None:
        return None
    values = {name: format_value(value) for name, value in fields.items()}
    try:
        if kind == "hint_dropped":
            values["reason"] = _HINT_DROP_REASONS.get(values["reason"], values["reason"])
        elif kind == "hint_stored":
            template = _hint_stored_template(fields) or template
        elif kind == "key_written":
            template = _UPDATES.get(values.get("update", ""), template)
            if fields.get("how") == "paxos":
                template += " at revision {revision}"
                values["revision"] = format_value(fields["dot"][1])
        elif fields.get("fault_kind") in ("clock", "disk"):
            template = _HOST_FAULTS[kind] + _describe_host_effect(fields)
        elif kind == "rebuild_started" and fields["partitions"] == 0:
            template = "checked for ranges to rebuild ({reason}) and found none"
        if kind == "fault_set" and "injected_ms" in fields:
            template += " (hidden until now)"
        return _COUNTED.sub(lambda match: _pluralize(match, fields), template).format_map(values)
    except (LookupError, TypeError):
        return None


def _hint_stored_template(fields: Mapping[str, Any]) -> str:
    """Return a template that tells hints from writes, or "" if each write got its own hint."""
    if "writes" not in fields:  # In such a logged event, `count` is the number of writes.
        if fields["count"] > fields["queued"]:
            return "stored {count} writes for {target} as hints ({queued} pending)"
    elif not fields["count"]:
        return "added {writes} writes to existing hints for {target} ({queued} pending)"
    elif fields["writes"] > fields["count"]:
        return "stored {count} hints for {target}, covering {writes} writes ({queued} pending)"
    return ""


def _describe_host_effect(fields: Mapping[str, Any]) -> str:
    """Return a clause such as `: full`, or "" if the event does not record the fault's effect."""
    if fields.get("disk_full"):
        return ": full"
    if delay_ms := fields.get("disk_delay_ms"):
        return f": {abs(delay_ms)}ms per commit"
    if skew_ms := fields.get("skew_ms"):
        return f": {abs(skew_ms) / 1000:.13g}s {'ahead' if skew_ms > 0 else 'behind'}"
    return ""


def _pluralize(match: re.Match[str], fields: Mapping[str, Any]) -> str:
    """Return the template for a number of keys, which is singular if the count is 1."""
    name, plural = match.groups()
    return f"{{{name}}} {_SINGULAR[plural] if fields.get(name) == 1 else plural}"


def format_value(value: Any) -> str:
    """Format a field's value for use in a sentence, abbreviating long lists."""
    if not isinstance(value, list):
        return str(value)
    rest = len(value) - LISTED_MAX
    named = ", ".join(map(format_value, value[:LISTED_MAX] if rest > 1 else value))
    return f"{named} and {rest} more" if rest > 1 else named
