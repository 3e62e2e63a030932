"""The faults and recoveries that label the time axis of a load chart."""

from collections.abc import Iterable

from kvctl.analysis.cluster_view.snapshot import ClusterView, StateChange
from kvctl.analysis.event_format import of_type
from kvctl.analysis.timeline.incidents import Incident
from kvctl.analysis.timeline.interventions import Intervention, interventions
from kvctl.dashboard.model.throughput_history import LEAD_IN_MS
from kvctl.engine.operator_events import (
    NodeCrashed,
    OperatorKilled,
    OperatorPaused,
    OperatorResumed,
    OperatorStarted,
    OperatorStopped,
    OperatorWiped,
)

DETECTION_MS = 10_000
"""How long an operator's action may take to show in a node's process."""
_CAUSES = {
    "exited": (OperatorKilled, OperatorStopped, OperatorWiped),
    "started": (OperatorStarted, OperatorWiped),
    "paused": (OperatorPaused,),
    "resumed": (OperatorResumed, OperatorStarted),
}
_REVERSALS = {
    "exited": (OperatorStarted,),
    "started": (OperatorKilled, OperatorStopped),
    "paused": (OperatorResumed, OperatorStarted),
    "resumed": (OperatorPaused,),
}


def incident_marks(view: ClusterView, incidents: Iterable[Incident] = ()) -> list[Intervention]:
    """Return the faults and recoveries since the load history or an incident began, oldest first.

    An operator's action reads `kill n2`. A change that no action explains reads `n2 exited`.
    """
    marks = interventions(view.events) + [
        Intervention(change.at_ms, f"{change.node} {change.what}".strip(), change.is_recovery)
        for change in view.state_changes
        if not _is_explained(view, change)
    ]
    histories = [node.load for node in view.nodes.values()]
    histories += [run.samples for run in view.client_runs.values()]
    starts_ms = [samples[0].began_ms for samples in histories if samples]
    starts_ms += [incident.span.began_ms - LEAD_IN_MS for incident in incidents]
    began_ms = min(starts_ms, default=view.at_ms)
    return sorted((mark for mark in marks if mark.at_ms >= began_ms), key=lambda mark: mark.at_ms)


def _is_explained(view: ClusterView, change: StateChange) -> bool:
    """Return whether a recent action or a recorded crash caused the change.

    An action cannot have caused it if another action reversed that one, and the node was then seen
    in the state that it has now left.
    """
    after_ms = change.at_ms if change.after_ms is None else change.after_ms
    actions = [event for event in view.events if event.subject == change.node]
    reversals = _REVERSALS.get(change.what, ())
    reversed_ms = max(
        (
            event.at_ms
            for event in actions
            if isinstance(event, reversals) and event.at_ms < after_ms
        ),
        default=0,
    )
    earliest_ms = max(reversed_ms, change.at_ms - DETECTION_MS)
    if change.what == "exited" and any(  # kvctl can record a crash long after the exit.
        crash.last_seen_ms <= change.at_ms and earliest_ms <= crash.at_ms
        for crash in of_type(NodeCrashed, actions)
    ):
        return True
    causes = _CAUSES.get(change.what, ())
    return any(
        isinstance(event, causes) and earliest_ms <= event.at_ms <= change.at_ms
        for event in actions
    )
