"""The hint queues, replayed from the nodes' reports of their lengths."""

from collections.abc import Iterable
from typing import NamedTuple

from kvctl.analysis.timeline.failure_periods import ONGOING, Span
from kvctl.engine.operator_events import OperatorRemoved, OperatorWiped
from kvctl_node.protocol.events import (
    HintDelivered,
    HintEvent,
    HintRedirected,
    HintStored,
    NodeEvent,
    NodeStarted,
)

_Ends = tuple[str, str]
"""The holder and the target of a queue."""


class Backlog(NamedTuple):
    """A queue that is not empty."""

    first: HintEvent
    """The report with which it began."""
    length: int


class HintQueues:
    """The hints that are pending now, and the times at which any were."""

    def __init__(self, events: Iterable[NodeEvent]) -> None:
        self.backlogs: dict[_Ends, Backlog] = {}
        self._ended: list[Span] = []
        self._since_ms: dict[_Ends, int] = {}
        """When the holder's current process first reported each backlog."""
        for event in events:
            match event:
                case HintEvent():
                    self._on_report(event)
                case NodeStarted():  # Its last process may have died before a final report.
                    for ends in [ends for ends in self._since_ms if ends[0] == event.node]:
                        self._end_span(ends, event.at_ms)
                case OperatorWiped() | OperatorRemoved():
                    self._on_disk_gone(event)

    @property
    def spans(self) -> list[Span]:
        """For each queue, the times during which it was known to have hints."""
        return [*self._ended, *(Span(at_ms, ONGOING) for at_ms in self._since_ms.values())]

    def _on_report(self, event: HintEvent) -> None:
        ends = event.node, event.target
        first, length = self.backlogs.pop(ends, (event, 0))
        if isinstance(event, HintStored | HintDelivered | HintRedirected):
            length = event.queued
        else:
            length -= event.count
        self._since_ms.setdefault(ends, event.at_ms)
        if length > 0:
            self.backlogs[ends] = Backlog(first, length)
        else:
            self._end_span(ends, event.at_ms)

    def _on_disk_gone(self, event: OperatorWiped | OperatorRemoved) -> None:
        has_left = isinstance(event, OperatorRemoved)
        for holder, target in list(self.backlogs):
            if holder == event.member or (has_left and target == event.member):
                del self.backlogs[holder, target]
                self._end_span((holder, target), event.at_ms)

    def _end_span(self, ends: _Ends, at_ms: int) -> None:
        if (began_ms := self._since_ms.pop(ends, None)) is not None:
            self._ended.append(Span(began_ms, max(began_ms, at_ms)))
