"""The times during which one node suspected another, or had marked it down.

A node's opinions end with its process, and do not count while it is paused.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable
from typing import NamedTuple

from kvctl.analysis.timeline.failure_periods import ONGOING, Span
from kvctl.engine.operator_events import (
    NodeCrashed,
    OperatorKilled,
    OperatorPaused,
    OperatorRemoved,
    OperatorResumed,
    OperatorStarted,
    OperatorStopped,
)
from kvctl.text.node_names import format_names, sort_names
from kvctl_node.protocol.events import (
    MemberAlive,
    MemberDown,
    MemberLeft,
    MemberRefuted,
    MemberSuspected,
    NodeEvent,
    NodeStarted,
    WasStalled,
)

CLAUSES_MAX = 2


class Suspicion(NamedTuple):
    """One observer's opinion that `subject` is not up."""

    observer: str
    subject: str
    is_down: bool
    span: Span


def find_suspicions(events: Iterable[NodeEvent]) -> list[Suspicion]:
    """Return the suspicions. One that becomes a verdict of down counts as two."""
    views = _LivenessViews()
    for event in events:
        views.apply(event)
    return [*views.ended, *(item for view in views.held.values() for item in view.values())]


def describe_opinions(pairs: Collection[tuple[str, str]], *, is_down: bool) -> str:
    """Describe (observer, subject) pairs, joining the subjects that have the same observers."""
    groups: dict[str, list[str]] = {}
    for subject in sort_names({subject for _, subject in pairs}):
        reporters = [observer for observer, other in pairs if other == subject]
        groups.setdefault(format_names(reporters), []).append(subject)
    claims = {format_names(subjects): observers for observers, subjects in groups.items()}
    clauses = []
    for subjects, observers in list(claims.items()):
        if subjects not in claims:
            continue
        who, whom = observers, subjects
        if claims.get(observers) == subjects:
            del claims[observers]
            who, whom = f"{subjects} and {observers}", "each other"
        is_one = any(observer == who for observer, _ in pairs)
        clauses.append(
            f"{who} marked {whom} down" if is_down else f"{who} suspect{'s' * is_one} {whom}"
        )
    if len(clauses) > CLAUSES_MAX:
        rest = "other nodes were marked down" if is_down else "other nodes are suspected too"
        clauses[CLAUSES_MAX:] = [rest]
    return "; ".join(clauses)


class _LivenessViews:
    """What each node holds against its peers, according to the events so far."""

    def __init__(self) -> None:
        self.ended: list[Suspicion] = []
        self.held: defaultdict[str, dict[str, Suspicion]] = defaultdict(dict)
        """The suspicions by observer and subject."""
        self._paused: dict[str, dict[str, Suspicion]] = {}
        """What each paused node will hold again when it resumes."""
        self._halted: set[str] = set()
        """The nodes whose exit is on record. They can still log while they shut down."""
        self._removed: set[str] = set()

    def apply(self, event: NodeEvent) -> None:
        node, subject, at_ms = event.node, event.subject, event.at_ms
        match event:
            case MemberSuspected() | MemberDown():
                self._begin(event, is_down=isinstance(event, MemberDown))
            case MemberRefuted() if subject in self._view(node):  # It is not up without contact.
                self._begin(event, is_down=False)
            case MemberAlive() | MemberLeft():
                self._end(node, [subject], at_ms)
                self._paused.get(node, {}).pop(subject, None)
            case NodeStarted():
                self._forget(node, at_ms)
                self._halted.discard(node)
            case OperatorKilled() | OperatorStopped() | NodeCrashed():
                self._forget(subject, at_ms)
                self._halted.add(subject)
            case OperatorRemoved():
                self._remove(subject, at_ms)
            case OperatorStarted():
                self._halted.discard(subject)
                self._removed.discard(subject)
            case OperatorPaused():
                self._paused[subject] = dict(self._view(subject))
                self._end(subject, self._paused[subject], at_ms)
            case OperatorResumed() | WasStalled():
                self._resume(subject or node, at_ms)

    def _begin(self, event: NodeEvent, *, is_down: bool) -> None:
        node, subject, at_ms = event.node, event.subject, event.at_ms
        self._end(node, [subject], at_ms)
        if node not in self._halted and subject not in self._removed:
            self._view(node)[subject] = Suspicion(node, subject, is_down, Span(at_ms, ONGOING))

    def _view(self, observer: str) -> dict[str, Suspicion]:
        """Return a node's opinions. Its last events can be sorted after the record of a pause."""
        return self._paused.get(observer, self.held[observer])

    def _end(self, observer: str, subjects: Iterable[str], at_ms: int) -> None:
        for subject in subjects:
            if item := self.held[observer].pop(subject, None):
                self.ended.append(item._replace(span=item.span.within(Span(0, at_ms))))

    def _forget(self, observer: str, at_ms: int) -> None:
        self._paused.pop(observer, None)
        self._end(observer, list(self.held[observer]), at_ms)

    def _remove(self, name: str, at_ms: int) -> None:
        self._removed.add(name)
        self._forget(name, at_ms)
        for observer in self.held:
            self._end(observer, [name], at_ms)

    def _resume(self, observer: str, at_ms: int) -> None:
        for subject, item in self._paused.pop(observer, {}).items():
            if subject not in self._removed:
                self.held[observer].setdefault(subject, item._replace(span=Span(at_ms, ONGOING)))
