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

from kvctl_node.protocol.events import FaultLifted, FaultSet, MemberEvent, NodeEvent, types_by_kind
from kvctl_node.protocol.link_fault import LinkFault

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
        return _ACTION_EVENTS[self](member, scheduled, at_ms=at_ms, node=OPERATOR, seq=seq)


OPERATOR_KINDS = {action.value: action for action in OperatorAction}


class ActionEvent(MemberEvent, frozen=True):
    """An action on one node."""

    scheduled: bool

    @property
    def action(self) -> OperatorAction:
        return OPERATOR_KINDS[self.kind]


class OperatorKilled(ActionEvent, frozen=True, tag="operator_killed"):
    template = "killed {member}"


class OperatorStopped(ActionEvent, frozen=True, tag="operator_stopped"):
    template = "stopped {member}"


class OperatorStarted(ActionEvent, frozen=True, tag="operator_started"):
    template = "started {member}"


class OperatorPaused(ActionEvent, frozen=True, tag="operator_paused"):
    template = "paused {member}"


class OperatorResumed(ActionEvent, frozen=True, tag="operator_resumed"):
    template = "resumed {member}"


class OperatorWiped(ActionEvent, frozen=True, tag="operator_wiped"):
    template = "wiped {member}"


OPERATOR_EVENT_KINDS = types_by_kind(globals().values())
"""The type of each kind of event that kvctl logs."""
_ACTION_EVENTS = {
    OPERATOR_KINDS[kind]: event_type
    for kind, event_type in OPERATOR_EVENT_KINDS.items()
    if issubclass(event_type, ActionEvent)
}


def revealed_event(member: str, fault: LinkFault, *, at_ms: int, seq: int) -> FaultSet:
    """Return the event that describes a fault in the file of `member` that was hidden until now."""
    return FaultSet(fault, member, at_ms=at_ms, node=OPERATOR, seq=seq)


def healed_event(member: str, fault: LinkFault, *, at_ms: int, seq: int) -> FaultLifted:
    """Return the event that records the removal of a fault from the file of `member`."""
    has_expired = fault.expires_ms is not None and fault.expires_ms <= at_ms
    return FaultLifted(
        member=member,
        fault=fault.id,
        fault_kind=fault.kind,
        hits=fault.hits,
        by="expired" if has_expired else "command",
        at_ms=at_ms,
        node=OPERATOR,
        seq=seq,
    )
