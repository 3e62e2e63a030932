"""The events of the cluster's own log, which records the causes that no node can be relied on for.

    {"at": 1763878461123, "node": "(operator)", "generation": 0, "seq": 3,
     "kind": "operator_killed", "clock": {}, "member": "n2", "scheduled": false}

An action on several nodes has one event for each, all with the same time. `scheduled` is true if
the action ended a fault that was injected with `--for`.

The log also has a `FaultSet` and a `FaultLifted` for each fault as a whole. In an old log, these
have a `member` instead, and stand for the report of a node that was not running.
"""

from collections.abc import Sequence
from enum import Enum

from kvctl.engine.action_text import PAST_TENSE
from kvctl_node.protocol.events import MemberEvent, NodeEvent, types_by_kind

OPERATOR = "(operator)"
"""The `node` of these events. It is not a valid node name."""


class OperatorAction(Enum):
    """An action on a node. The name is its verb, and the value is the kind of its event."""

    KILL = "operator_killed"
    STOP = "operator_stopped"
    START = "operator_started"
    PAUSE = "operator_paused"
    RESUME = "operator_resumed"
    WIPE = "operator_wiped"
    REMOVE = "operator_removed"

    @property
    def past_tense(self) -> str:
        return PAST_TENSE[self.name.lower()]

    @property
    def is_recovery(self) -> bool:
        return self in (OperatorAction.START, OperatorAction.RESUME)

    def event(
        self, member: str, *, at_ms: int = 0, seq: int = 0, scheduled: bool = False
    ) -> NodeEvent:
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
    template = PAST_TENSE["kill"] + " {member}"


class OperatorStopped(ActionEvent, frozen=True, tag="operator_stopped"):
    template = PAST_TENSE["stop"] + " {member}"


class OperatorStarted(ActionEvent, frozen=True, tag="operator_started"):
    template = PAST_TENSE["start"] + " {member}"


class OperatorPaused(ActionEvent, frozen=True, tag="operator_paused"):
    template = PAST_TENSE["pause"] + " {member}"


class OperatorResumed(ActionEvent, frozen=True, tag="operator_resumed"):
    template = PAST_TENSE["resume"] + " {member}"


class OperatorWiped(ActionEvent, frozen=True, tag="operator_wiped"):
    template = PAST_TENSE["wipe"] + " {member}"
    was_running: bool = False
    """Whether the wipe began by stopping the node."""


class OperatorRemoved(ActionEvent, frozen=True, tag="operator_removed"):
    template = PAST_TENSE["remove"] + " {member}"


class ClusterStopped(NodeEvent, frozen=True, tag="cluster_stopped"):
    """`kvctl down`. The stops of the nodes that were running follow it."""

    template = "took the cluster down"


class NodeCrashed(MemberEvent, frozen=True, tag="node_crashed"):
    """An exit that no command caused. The event has the time at which kvctl noticed it."""

    template = "noticed that {member} had crashed"
    reason: str
    """The error with which the node exited, or "" if it left none."""
    last_seen_ms: int
    """When the node last wrote to its logs, or 0 if they are gone."""


class FaultHidden(NodeEvent, frozen=True, tag="fault_hidden"):
    template = "injected the hidden fault {fault}"
    fault: str
    expires_ms: int | None


class ChangeRequested(NodeEvent, frozen=True, tag="change_requested"):
    template = "began a membership change for {requested_by}"
    joining: Sequence[str]
    leaving: Sequence[str]
    lost: bool
    """Whether the leaving nodes are force-removed."""
    capacities: dict[str, float]
    requested_by: str


class ChangeCanceled(NodeEvent, frozen=True, tag="change_canceled"):
    template = "canceled the membership change for {requested_by}"
    requested_by: str


class ChangeEnded(NodeEvent, frozen=True, tag="change_ended"):
    template = "saw the membership change end: {outcome}"
    outcome: str
    """`completed`, `rolled back`, `stopped` after some of its steps, or `failed` to begin."""


OPERATOR_EVENT_KINDS = types_by_kind(globals().values())
"""The type of each kind of event that kvctl logs."""
_ACTION_EVENTS = {
    OPERATOR_KINDS[kind]: event_type
    for kind, event_type in OPERATOR_EVENT_KINDS.items()
    if issubclass(event_type, ActionEvent)
}
