"""The events that record what kvctl did to a node, which the node itself cannot report.

    {"at": 1763878461123, "node": "(operator)", "generation": 0, "seq": 3,
     "kind": "operator_killed", "clock": {}, "member": "n2", "scheduled": false}

An action on several nodes has one event for each, all with the same time. `scheduled` is true if
the action ended a fault that was injected with `--for`.

kvctl also records a `fault_lifted` event for a fault that it removes from the file of a node that
is not running, unless a running node reports the end of that fault. Likewise, it records the
`fault_set` event of a hidden fault that it reveals in, or removes from, the file of such a node.
"""

from __future__ import annotations

from enum import Enum

from kvctl_node.protocol.events import NodeEvent
from kvctl_node.protocol.link_fault import LinkFault, fault_set_fields

OPERATOR = "(operator)"
"""The `node` of these events. It is not a valid node name."""


class OperatorAction(Enum):
    """An action on a node. The name is its command, and the value is the kind of its event."""

    KILL = "operator_killed"
    STOP = "operator_stopped"
    START = "operator_started"
    PAUSE = "operator_paused"
    RESUME = "operator_resumed"
    WIPE = "operator_wiped"

    @property
    def past_tense(self) -> str:
        return self.value.removeprefix("operator_")

    @property
    def is_recovery(self) -> bool:
        return self in (OperatorAction.START, OperatorAction.RESUME)

    def event(self, member: str, *, at_ms: int, seq: int, scheduled: bool = False) -> NodeEvent:
        """Return the event that records this action on `member`."""
        fields = {"member": member, "scheduled": scheduled}
        return NodeEvent(at_ms, OPERATOR, 0, seq, self.value, fields)


OPERATOR_KINDS = {action.value: action for action in OperatorAction}


def revealed_event(member: str, fault: LinkFault, *, at_ms: int, seq: int) -> NodeEvent:
    """Return the event that describes a fault in the file of `member` that was hidden until now."""
    fields = {"member": member, **fault_set_fields(fault)}
    return NodeEvent(at_ms, OPERATOR, 0, seq, "fault_set", fields)


def healed_event(member: str, fault: LinkFault, *, at_ms: int, seq: int) -> NodeEvent:
    """Return the event that records the removal of a fault from the file of `member`."""
    has_expired = fault.expires_ms is not None and fault.expires_ms <= at_ms
    fields = {
        "member": member,
        "fault": fault.id,
        "fault_kind": fault.kind,
        "hits": fault.hits,
        "by": "expired" if has_expired else "command",
    }
    return NodeEvent(at_ms, OPERATOR, 0, seq, "fault_lifted", fields)


def injection_time_ms(event: NodeEvent) -> int:
    """Return when the fault of a `fault_set` event began. A hidden fault is reported later."""
    injected_ms = event.fields.get("injected_ms")
    return injected_ms if isinstance(injected_ms, int) else event.at_ms
