"""The division of an incident into phases, wherever the effect of a cause begins or ends.

A client reports whole seconds. The second in which an effect begins or ends goes to the phase that
had this effect, because its failures are that cause's.
"""

from bisect import bisect_left
from dataclasses import dataclass, field
from itertools import pairwise

from kvctl.analysis.cluster_view.snapshot import ClientRun, LoadSample
from kvctl.analysis.timeline.causes import Cause
from kvctl.analysis.timeline.effects import find_effects
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incidents import Incident


@dataclass(eq=False)
class Phase:
    """A part of an incident during which the same causes were in effect."""

    span: Span
    causes: dict[Cause, list[str]] = field(default_factory=dict)
    """The causes in effect, each with those of its nodes that it still affected."""
    samples: list[tuple[ClientRun, LoadSample]] = field(default_factory=list)


def find_phases(incident: Incident) -> list[Phase]:
    """Return the phases, which cover the incident. Each of its samples is in exactly one."""
    began_ms, ended_ms = incident.span
    effects = list(find_effects(incident))
    onsets_ms = {effect.span.began_ms for effect in effects}
    changes_ms = onsets_ms.union(effect.span.ended_ms for effect in effects)
    starts_ms = [began_ms, *sorted(at_ms for at_ms in changes_ms if began_ms < at_ms < ended_ms)]
    phases = [Phase(Span(*ends)) for ends in pairwise([*starts_ms, ended_ms])]
    for phase in phases:
        for effect in effects:
            if effect.lasts_at(phase.span.began_ms):
                phase.causes.setdefault(effect.cause, []).extend(effect.nodes)
    for run, sample in incident.samples:
        index = max(0, bisect_left(starts_ms, sample.at_ms) - 1)
        while index and starts_ms[index] > sample.began_ms and starts_ms[index] not in onsets_ms:
            index -= 1
        phases[index].samples.append((run, sample))
    return phases
