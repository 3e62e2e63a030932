"""The lines above the load chart: any current alarm, and what the recent incidents cost.

    12:00:10 for 12s (n1,n2,n3 crashed): no node was running for 12s; cost unknown
    FAILING  since 12:00:31 (killed n2): 321 of 900 requests failed
    2 more since 11:58:02: 35 requests failed

The sentences are those of an incident's summary. An incident with several causes has a line for
each phase that had a cost. The lines are in time order. If there are too many, the current one and
the worst ones stay, and the last line counts the others. A line that is too wide loses its last
clauses, which are the least important.
"""

import math
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.timeline.cause_text import name_cause, name_phase
from kvctl.analysis.timeline.impact import Impact, measure_impacts
from kvctl.analysis.timeline.incident_cost import describe_attempts, name_clients
from kvctl.analysis.timeline.incidents import Incident
from kvctl.dashboard.model.load_alarm import Alarm, load_alarm
from kvctl.dashboard.model.throughput_history import SPANS_MS, runs_in, samples_in, total_load
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, ELLIPSIS, PLAIN, WARN
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.text.plural import pluralize

LINES_MAX = 4


class _Period(NamedTuple):
    """An incident, or one of its phases."""

    incident: Incident
    impact: Impact
    name: str


def load_headlines(
    context: RenderContext, lines_max: int = LINES_MAX, width: float = math.inf
) -> list[Text]:
    """Describe the alarm and the recent incidents in at least one line, and at most `lines_max`."""
    since_ms = context.load_window.end_ms - SPANS_MS[-1]
    periods = [item for incident in context.load_incidents for item in _periods(incident, since_ms)]
    alarm, notes = load_alarm(context.view, context.load_window.end_ms), list(_unreported(context))
    is_merged = bool(alarm and not alarm.text and periods)
    current = [periods.pop()] if is_merged else []
    periods = current + sorted(
        periods, key=attrgetter("impact.severity", "impact.span"), reverse=True
    )
    room = min(lines_max, LINES_MAX) - len(notes) - bool(alarm and not is_merged)
    listed = periods if len(periods) <= room else periods[: max(1, room - 1)]
    others = periods[len(listed) :]
    has_room = 0 < len(listed) < room - bool(others) and not periods[0].incident.is_divided
    lines = [] if alarm is None or is_merged else [_alarm_line(alarm)]
    for period in sorted(listed, key=attrgetter("impact.span")):
        line, is_foremost = _cost_line(period), period is periods[0]
        lines.append(_alarm_line(alarm, line) if alarm and is_merged and is_foremost else line)
        if is_foremost and has_room and (attempts := describe_attempts(period.incident)):
            lines.append(Text(f"  {attempts}", DIM))
    if others:
        lines.append(_count_others([period.impact for period in others]))
    lines = [_drop_clauses(line, width) for line in lines]
    return [*lines, *notes][:lines_max] or [_no_failures(context)]


def _alarm_line(alarm: Alarm, cost: Text | None = None) -> Text:
    """Return the alarm's badge, followed by the cost of its incident or else by its own text."""
    color = BAD if alarm.is_severe else WARN
    text = cost or Text(alarm.text, f"bold {color}")
    return Text.assemble((f" {alarm.badge} ", f"bold reverse {color}"), " ", text)


def _drop_clauses(line: Text, width: float) -> Text:
    """Replace the last clauses of a line with an ellipsis until it fits. The first one stays."""
    first = line.plain.rfind("): ")  # The cause may contain semicolons too.
    shown, end = line, len(line)
    while shown.cell_len > width and (end := line.plain.rfind("; ", 0, end)) > first:
        shown = line[:end] + f" {ELLIPSIS}"
    return shown


def _periods(incident: Incident, since_ms: int) -> list[_Period]:
    """Return the recent phases that had a cost, or the whole incident if that says as much."""
    total, phases = measure_impacts(incident)
    if not incident.is_divided or total.is_harmless:
        return [_Period(incident, total, ", ".join(map(name_cause, incident.causes)))]
    return [
        _Period(incident, impact, name_phase(incident, phase))
        for phase, impact in phases
        if phase.span.ended_ms > since_ms and not impact.is_harmless
    ]


def _cost_line(period: _Period) -> Text:
    incident, impact, name = period
    began = format_time_of_day(impact.span.began_ms)
    is_over = incident.is_over or impact.span.ended_ms < incident.span.ended_ms
    when = f"{began} for {impact.span.length}" if is_over else f"since {began}"
    style = f"bold {BAD}" if impact.lost_ms else PLAIN if impact.is_harmless else f"bold {WARN}"
    cause = f" ({name})" if name else ""
    return Text.assemble(f"{when}{cause}: ", (impact.describe(), style))


def _count_others(impacts: Sequence[Impact]) -> Text:
    since = format_time_of_day(min(impact.span.began_ms for impact in impacts))
    failed = sum(impact.cost.failed for impact in impacts if impact.cost)
    cost = f": {pluralize(failed, 'request')} failed" if failed else ""
    return Text(f"{len(impacts)} more since {since}{cost}", WARN)


def _unreported(context: RenderContext) -> Iterator[Text]:
    """Point out the runs that have stopped reporting, and the latest gap in a suspended one."""
    window = context.load_window
    runs = runs_in(context.view, window)
    silent = [run for run in runs if run.is_silent(window.end_ms) and not run.is_in_setup]
    gaps = [(gap, run) for run in runs for gap in run.gaps if gap.ended_ms > window.start_ms]
    if silent:
        since = format_time_of_day(max(run.reported_ms for run in silent))
        text = f"no report from {name_clients(silent)} since {since}; later requests are unknown"
        yield Text(text, WARN)
    if gaps:
        gap, run = max(gaps, key=lambda pair: pair[0])
        since = format_time_of_day(gap.began_ms)
        text = f"no report from {run.source} for {gap.length} from {since}; requests unknown"
        yield Text(text, WARN)


def _no_failures(context: RenderContext) -> Text:
    window = context.load_window
    if measured := [run for run in context.charted_runs if run.samples]:
        began_ms = max(window.start_ms, min(run.samples[0].began_ms for run in measured))
        since = format_time_of_day(began_ms)
        return Text(f"no failed requests reported by {name_clients(measured)} since {since}", DIM)
    if clients := name_clients(context.charted_runs):
        return Text(f"no workload from {clients} yet; preloading and cleanup are not charted", DIM)
    histories = [node.load for node in context.view.nodes.values()]
    busy = [sample for sample in samples_in(histories, window) if not sample.is_idle]
    since = format_time_of_day(context.counted_since_ms or window.start_ms)
    if (total := total_load(histories, window)).failed:  # No event reports these.
        attempts = "~" * total.is_estimate + pluralize(total.failed, "attempt")
        return Text(f"{attempts} got an error since {since}; clients can retry", WARN)
    if any(sample.is_estimate for sample in busy):
        return Text(f"no failed attempts in the nodes' sample since {since}", DIM)
    absent = "failed attempts" if busy else "requests"
    return Text(f"the nodes have reported no {absent} since {since}", DIM)
