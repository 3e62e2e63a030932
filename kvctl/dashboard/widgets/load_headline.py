"""The lines above the load chart: any current alarm, and what the recent incidents cost.

    FAILING  since 12:00:31: 321 of 900 requests failed
      963 attempts got an error from n1 (no quorum); clients can retry
    12:00:10 for 2s: none of 300 requests failed; p99 rose from 6ms to 413ms
    2 more incidents since 11:58:02: 35 requests failed

The sentences are those of an incident's summary. The latest incident comes first, and the last line
counts those for which there is no room.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rich.text import Text

from kvctl.analysis.timeline.incident_cost import (
    client_cost,
    describe_attempts,
    describe_cost,
    name_clients,
)
from kvctl.analysis.timeline.incidents import Incident
from kvctl.dashboard.model.load_alarm import load_alarm
from kvctl.dashboard.model.throughput_history import runs_in, samples_in, total_load
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, PLAIN, WARN
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.text.plural import pluralize

LINES_MAX = 4


def load_headlines(context: RenderContext, lines_max: int = LINES_MAX) -> list[Text]:
    """Describe the alarm and the recent incidents in at least one line, and at most `lines_max`."""
    incidents = sorted(context.load_incidents, key=lambda incident: -incident.span.ended_ms)
    alarm, notes = load_alarm(context.view, context.load_window.end_ms), list(_unreported(context))
    is_merged = bool(alarm and not alarm.text and incidents)
    room = min(lines_max, LINES_MAX) - len(notes) - bool(alarm and not is_merged)
    listed = incidents if len(incidents) <= room else incidents[: max(1, room - 1)]
    lines = list(map(_cost_line, listed))
    if others := incidents[len(listed) :]:
        lines.append(_count_others(others))
    if 0 < len(lines) < room and (attempts := describe_attempts(incidents[0])):
        lines.insert(1, Text(f"  {attempts}", DIM))
    if alarm:
        color = BAD if alarm.is_severe else WARN
        text = lines.pop(0) if is_merged else Text(alarm.text, f"bold {color}")
        lines.insert(0, Text.assemble((f" {alarm.badge} ", f"bold reverse {color}"), " ", text))
    return [*lines, *notes][:lines_max] or [_no_failures(context)]


def _cost_line(incident: Incident) -> Text:
    began, cost = format_time_of_day(incident.span.began_ms), client_cost(incident)
    period = f"{began} for {incident.span.length}" if incident.is_over else f"since {began}"
    if cost is None:
        return Text(f"{period}: cost {describe_cost(cost)}")
    style = f"bold {BAD}" if cost.failed else f"bold {WARN}" if cost.slow_ms else PLAIN
    return Text.assemble(f"{period}: ", (describe_cost(cost, is_brief=True), style))


def _count_others(incidents: Sequence[Incident]) -> Text:
    since = format_time_of_day(min(incident.span.began_ms for incident in incidents))
    failed = sum(sample.failed for incident in incidents for _, sample in incident.samples)
    cost = f": {pluralize(failed, 'request')} failed" if failed else ""
    return Text(f"{pluralize(len(incidents), 'more incident')} since {since}{cost}", WARN)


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
