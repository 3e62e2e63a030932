"""The division of an incident into phases, wherever a cause begins or ends.

A client reports whole seconds. The second in which a cause begins or ends goes to the phase in
which that cause was in force, because its failures are that cause's.
"""

from bisect import bisect_left
from dataclasses import dataclass, field
from itertools import pairwise

from kvctl.analysis.cluster_view.snapshot import ClientRun, LoadSample
from kvctl.analysis.timeline.causes import Cause
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incidents import Incident


@dataclass(eq=False)
class Phase:
    """A part of an incident during which the same causes were in force."""

    span: Span
    causes: list[Cause]
    """The causes in force, and any momentary one that began the phase, such as a wipe."""
    is_blackout: bool
    """Whether every node was stopped, dead or paused."""
    samples: list[tuple[ClientRun, LoadSample]] = field(default_factory=list)


def find_phases(incident: Incident) -> list[Phase]:
    """Return the phases, which cover the incident. Each of its samples is in exactly one."""
    began_ms, ended_ms = incident.span
    onsets_ms = {cause.at_ms for cause in incident.causes}
    changes_ms = onsets_ms.union(end.at_ms for cause in incident.causes for end in cause.endings)
    starts_ms = [began_ms, *sorted(at_ms for at_ms in changes_ms if began_ms < at_ms < ended_ms)]
    phases = [_phase(incident, Span(*ends)) for ends in pairwise([*starts_ms, ended_ms])]
    for run, sample in incident.samples:
        index = max(0, bisect_left(starts_ms, sample.at_ms) - 1)
        while index and starts_ms[index] > sample.began_ms and starts_ms[index] not in onsets_ms:
            index -= 1
        phases[index].samples.append((run, sample))
    return phases


def _phase(incident: Incident, span: Span) -> Phase:
    at_ms = span.began_ms
    causes = [item for item in incident.causes if item.is_in_force(at_ms) or item.at_ms == at_ms]
    halted = {name for cause in causes if cause.is_lasting for name in cause.remaining_nodes(at_ms)}
    return Phase(span, causes, is_blackout=bool(halted) and halted >= incident.roster.at(at_ms))
