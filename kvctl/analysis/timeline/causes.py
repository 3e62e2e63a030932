"""The causes of incidents, each paired with whatever ended it.

A fault is in force until it is lifted, a membership change until it ends, and a node's outage until
the next thing happens to that node. `kvctl down` ends every outage, and is itself in force until a
node is started. Faults outlast it. A wipe is one momentary cause, including its stop and start.
"""

import math
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter
from typing import NamedTuple

from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.failure_periods import ONGOING, Span
from kvctl.analysis.timeline.interventions import FAULT_ENDINGS, Action, find_actions
from kvctl.analysis.timeline.roster import Roster
from kvctl.engine.operator_events import (
    OPERATOR,
    ActionEvent,
    ChangeCanceled,
    ChangeEnded,
    ChangeRequested,
    ClusterStopped,
    NodeCrashed,
    OperatorAction,
    OperatorKilled,
    OperatorPaused,
    OperatorStarted,
    OperatorStopped,
    OperatorWiped,
)
from kvctl_node.protocol.events import FaultLifted, MemberLeft, NodeEvent, NodeStarted, WasStalled


class Ending(NamedTuple):
    """The end of a cause, or of its effect on some nodes."""

    at_ms: int
    verb: str
    """What happened, such as `healed` or `started`."""
    nodes: tuple[str, ...] = ()


@dataclass(eq=False)
class Cause:
    """An action, and what has become of it."""

    action: Action
    nodes: tuple[str, ...] = ()
    """The nodes of an action on nodes, or of a crash."""
    is_lasting: bool = True
    """False for an action that leaves nothing in force, such as a wipe."""
    endings: list[Ending] = field(default_factory=list)

    @property
    def at_ms(self) -> int:
        return self.action.at_ms

    @property
    def span(self) -> Span:
        if self.is_in_force():
            return Span(self.at_ms, ONGOING)
        return Span(self.at_ms, max((end.at_ms for end in self.endings), default=self.at_ms))

    @property
    def is_shutdown(self) -> bool:
        return isinstance(self.action.events[0], ClusterStopped)

    @property
    def is_stop(self) -> bool:
        return isinstance(self.action.events[0], OperatorStopped)

    def remaining_nodes(self, at_ms: float = math.inf) -> list[str]:
        """Return the nodes whose outage had not ended by `at_ms`."""
        back = {name for ending in self.endings if ending.at_ms <= at_ms for name in ending.nodes}
        return [name for name in self.nodes if name not in back]

    def is_in_force(self, at_ms: float = math.inf) -> bool:
        """Return whether the cause had begun and not ended at `at_ms`, or by default, now."""
        if not self.is_lasting or at_ms < self.at_ms:
            return False
        if self.nodes:
            return bool(self.remaining_nodes(at_ms))
        return all(ending.at_ms > at_ms for ending in self.endings)


def without_interrupted_shutdowns(events: Sequence[NodeEvent], roster: Roster) -> list[NodeEvent]:
    """Omit each `kvctl down` whose stops, which directly follow it, left a node running."""
    halted: set[str] = set()
    interrupted: set[int] = set()
    pending: ClusterStopped | None = None
    for event in (*(event for event in events if event.node == OPERATOR), None):
        if pending and not isinstance(event, OperatorStopped):
            if not halted >= roster.at(pending.at_ms):
                interrupted.add(id(pending))
            pending = None
        match event:
            case ClusterStopped():
                pending = event
            case OperatorStopped() | OperatorKilled() | NodeCrashed():
                halted.add(event.member)
            case OperatorStarted():
                halted.discard(event.member)
    return [event for event in events if id(event) not in interrupted]


def find_causes(events: Sequence[NodeEvent], roster: Roster) -> list[Cause]:
    """Return the causes in time order, including each `kvctl down`."""
    shutdowns = [Action(event.at_ms, [event]) for event in of_type(ClusterStopped, events)]
    pairing = _Pairing([event for event in events if isinstance(event, NodeStarted | WasStalled)])
    for action in sorted([*shutdowns, *find_actions(events, roster)], key=attrgetter("at_ms")):
        pairing.add(action)
    pairing.end_unrecorded(math.inf)
    pairing.end_departed(_departures(events))
    return pairing.causes


def _departures(events: Iterable[NodeEvent]) -> dict[str, int]:
    """Return when each node left the cluster, unless its name has been used again since."""
    left_ms: dict[str, int] = {}
    for event in events:
        if isinstance(event, MemberLeft):
            left_ms.setdefault(event.member, event.at_ms)
        elif isinstance(event, OperatorStarted):
            left_ms.pop(event.member, None)
    return left_ms


class _Pairing:
    """The causes so far, and those of them that are in force."""

    def __init__(self, signs_of_life: Sequence[NodeEvent]) -> None:
        self.causes: list[Cause] = []
        self._signs_of_life = signs_of_life
        self._faults: dict[str, Cause] = {}
        self._outages: dict[str, Cause] = {}
        self._change: Cause | None = None
        self._changed_ms = math.inf
        """When the latest membership change ended."""
        self._shutdown: Cause | None = None

    def add(self, action: Action) -> None:
        at_ms = action.at_ms
        match first := action.events[0]:
            case ActionEvent() | NodeCrashed():
                self._on_nodes(action, first)
            case ClusterStopped():
                self.end_unrecorded(at_ms)
                self._end_outages(list(self._outages), at_ms, "taken down")
                self._shutdown = self._shutdown or self._begin(action)
            case ChangeRequested():
                self._change = self._begin(action)
            case ChangeEnded() if self._change:
                self._change.endings.append(Ending(at_ms, first.outcome))
                self._change, self._changed_ms = None, at_ms
            case FaultLifted() if first.fault in self._faults:
                verb = FAULT_ENDINGS.get(first.by, "healed")
                self._faults.pop(first.fault).endings.append(Ending(at_ms, verb))
            case FaultLifted() | ChangeEnded() | ChangeCanceled():
                self._begin(action, is_lasting=False)
            case _ if action.fault:
                self._faults[action.fault.id] = self._begin(action)

    def _on_nodes(self, action: Action, first: ActionEvent | NodeCrashed) -> None:
        names = tuple(
            dict.fromkeys(event.subject for event in action.events if type(event) is type(first))
        )
        operation = first.action if isinstance(first, ActionEvent) else None
        if operation is OperatorAction.WIPE:
            self._on_wipe(action, names)
        elif operation and operation.is_recovery:
            self._end_outages(names, action.at_ms, operation.past_tense)
            if self._shutdown:
                self._shutdown.endings.append(Ending(action.at_ms, operation.past_tense))
                self._shutdown = None
        else:
            self.end_unrecorded(action.at_ms, names)
            self._end_outages(names, action.at_ms, operation.past_tense if operation else "crashed")
            if operation is OperatorAction.REMOVE:
                self.causes = [cause for cause in self.causes if not self._is_retirement(cause)]
            elif not (self._shutdown and operation is OperatorAction.STOP):
                self._outages |= dict.fromkeys(names, self._begin(action, names))

    def _on_wipe(self, action: Action, names: tuple[str, ...]) -> None:
        """Begin a wipe, in place of the stop with which it began and of any kill after that."""
        stopped = {
            item.member for item in of_type(OperatorWiped, action.events) if item.was_running
        }
        steps = {self._outages.pop(name) for name in stopped & self._outages.keys()}
        stops = [cause for cause in self.causes if cause.is_stop and set(cause.nodes) == stopped]
        if steps:
            steps.update(stops[-1:])
        self.causes = [cause for cause in self.causes if cause not in steps]
        began_ms = min((step.at_ms for step in steps), default=action.at_ms)
        self._begin(action._replace(at_ms=began_ms), names, is_lasting=False)

    def _is_retirement(self, cause: Cause) -> bool:
        """Return whether a stop was only the last step in the removal of its nodes."""
        removed = OperatorAction.REMOVE.past_tense
        is_removed = not cause.is_in_force() and all(end.verb == removed for end in cause.endings)
        return cause.is_stop and is_removed and cause.at_ms >= self._changed_ms

    def _begin(
        self, action: Action, nodes: tuple[str, ...] = (), *, is_lasting: bool = True
    ) -> Cause:
        self.causes.append(Cause(action, nodes, is_lasting))
        return self.causes[-1]

    def _end_outages(self, names: Iterable[str], at_ms: int, verb: str) -> None:
        by_cause: dict[Cause, list[str]] = {}
        for name in names:
            if name in self._outages:
                by_cause.setdefault(self._outages.pop(name), []).append(name)
        for cause, ended in by_cause.items():
            cause.endings.append(Ending(at_ms, verb, tuple(ended)))

    def end_unrecorded(self, before_ms: float, names: Iterable[str] | None = None) -> None:
        """End the outages of nodes that came back without kvctl, as after a `kill -CONT`."""
        for name in self._outages.keys() & (self._outages if names is None else names):
            cause = self._outages[name]
            is_paused = isinstance(cause.action.events[0], OperatorPaused)
            for event in self._signs_of_life:
                is_start = isinstance(event, NodeStarted)
                is_later = event.node == name and cause.at_ms < event.at_ms < before_ms
                if is_later and (is_start or is_paused):
                    self._end_outages([name], event.at_ms, "started" if is_start else "resumed")
                    break

    def end_departed(self, left_ms: Mapping[str, int]) -> None:
        """End the outages of the nodes whose removal only their peers have recorded."""
        for name in [name for name in left_ms if name in self._outages]:
            cause = self._outages[name]
            at_ms = max(left_ms[name], cause.at_ms)
            self._end_outages([name], at_ms, OperatorAction.REMOVE.past_tense)
            if not cause.is_in_force(cause.at_ms):
                self.causes.remove(cause)  # It only stopped nodes that had already left.
