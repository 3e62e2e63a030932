"""The signs of an incident: its causes, its symptoms and the work of recovering from it."""

from collections.abc import Iterable, Iterator, Sequence
from enum import Enum, auto
from typing import NamedTuple

from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.timeline.causes import Cause
from kvctl.analysis.timeline.failure_periods import ONGOING, Span
from kvctl.analysis.timeline.hint_queues import HintQueues
from kvctl.analysis.timeline.suspicions import Suspicion
from kvctl.analysis.timeline.transfers import find_transfers
from kvctl.engine.operator_events import ActionEvent, OperatorStarted
from kvctl_node.protocol.events import (
    CopiesBroughtHome,
    GainFinished,
    HintEvent,
    MemberAlive,
    MemberLeft,
    NodeEvent,
    NodeStarted,
    RebuildFinished,
    RequestsFailed,
)

AFTERMATH_MS = 5000
"""How long an effect can follow its cause, as when a request times out and then leaves a hint."""
SUSPICION_LAG_MS = 2500
"""The same for a suspicion. A new outage takes longer to detect, and so is a new incident."""
RecoveryReport = MemberAlive | MemberLeft | NodeStarted | HintEvent | RebuildFinished | GainFinished
"""The nodes' events that can end a sign. If one is lost, its incident may never end."""


class Role(Enum):
    """What a sign says about the cluster."""

    CAUSE = auto()
    SUSPICION = auto()
    RECOVERY = auto()
    """A node's startup, a handoff or a transfer of ranges."""
    FAILURE = auto()
    SLOW_RESPONSE = auto()

    @property
    def begins_incident(self) -> bool:
        return self in (Role.CAUSE, Role.SUSPICION, Role.FAILURE)

    @property
    def is_state(self) -> bool:
        """Whether the cluster has not recovered for as long as the sign lasts."""
        return self in (Role.CAUSE, Role.SUSPICION, Role.RECOVERY)


class Sign(NamedTuple):
    """Something that belongs to an incident, if there is one at the time."""

    role: Role
    span: Span
    lag_ms: int = 0
    """How long before the span its origin may lie."""
    cause: Cause | None = None

    @property
    def position(self) -> tuple[int, int]:
        """The sort key. Requests are reported afterward, so they follow a cause in their period."""
        if not self.role.is_state:
            return self.span.ended_ms, 0
        return self.span.began_ms, 1 if self.cause else 2


def find_signs(
    events: Sequence[NodeEvent],
    runs: Iterable[ClientRun],
    causes: Sequence[Cause],
    suspicions: Iterable[Suspicion],
) -> list[Sign]:
    """Return the signs in time order. `kvctl down` interrupts every state of the cluster."""
    shutdowns = [cause.span for cause in causes if cause.is_shutdown]
    signs = list(_requests(events, runs))
    states = [
        *(Sign(Role.SUSPICION, item.span, SUSPICION_LAG_MS) for item in suspicions),
        *(Sign(Role.RECOVERY, span, AFTERMATH_MS) for span in _recoveries(events)),
    ]
    for sign in states:
        parts = _between(shutdowns, sign.span)
        signs += [sign._replace(span=part) for part in parts if part.began_ms == sign.span.began_ms]
    for cause in causes:
        if not cause.is_shutdown:
            spans = _between(shutdowns, cause.span) if cause.is_lasting else [cause.span]
            signs += [Sign(Role.CAUSE, span, cause=cause) for span in spans]
    return sorted(signs, key=lambda sign: sign.position)


def _between(shutdowns: Iterable[Span], span: Span) -> list[Span]:
    """Return the parts of a span during which the cluster was up."""
    parts, (began_ms, ended_ms) = [], span
    for down_ms, up_ms in shutdowns:
        if began_ms < up_ms and down_ms <= ended_ms:
            if began_ms < down_ms:
                parts.append(Span(began_ms, down_ms))
            if ended_ms <= up_ms:
                return parts
            began_ms = up_ms
    return [*parts, Span(began_ms, ended_ms)]


def _requests(events: Iterable[NodeEvent], runs: Iterable[ClientRun]) -> Iterator[Sign]:
    """Yield the failed and slow requests, and the failed attempts of any client."""
    for run in runs:
        for sample in run.samples:
            waited_ms = max(int(sample.p99_ms or 0), sample.oldest_waiting_ms) - sample.duration_ms
            if sample.failed:
                yield Sign(Role.FAILURE, sample.span, max(AFTERMATH_MS, waited_ms))
            elif waited_ms > 0:
                yield Sign(Role.SLOW_RESPONSE, sample.span, waited_ms)
    for event in events:
        if isinstance(event, RequestsFailed):
            yield Sign(Role.FAILURE, Span(event.first_ms, event.last_ms), AFTERMATH_MS)


def _recoveries(events: Sequence[NodeEvent]) -> Iterator[Span]:
    yield from HintQueues(events).spans
    for start, end in find_transfers(events):
        yield Span(start.at_ms, end.at_ms if end else ONGOING)
    last_actions: dict[str, ActionEvent] = {}
    for event in events:
        if isinstance(event, ActionEvent):
            last_actions[event.member] = event
        elif isinstance(event, NodeStarted):
            if isinstance(start_command := last_actions.pop(event.node, None), OperatorStarted):
                yield Span(start_command.at_ms, event.at_ms)
        elif isinstance(event, MemberAlive | CopiesBroughtHome):
            yield Span(event.at_ms, event.at_ms)
