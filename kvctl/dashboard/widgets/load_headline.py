"""The lines above the load chart, which say what an incident is costing, or what it cost.

    2,760 requests from bench failed within 28s from 12:00:10; peak p99 1.2s
    2 other incidents: 35 failed requests, 4s of slow requests

The headline names the ongoing incident, or else the worst, and the next line adds up the others.
The nodes' evidence counts only for the times at which none of kvctl's own clients was measuring.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incidents import Incident, name_clients
from kvctl.dashboard.model.throughput_history import Window, runs_in, samples_in
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, WARN
from kvctl.dashboard.widgets.node_rows import format_latency
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize

ONGOING_MS = 1500
"""An incident is ongoing if its latest report is at most this old."""
UNKNOWN_COST = "cost to clients unknown"


class _Kind(NamedTuple):
    """The incidents of one kind, and the words for them."""

    incidents: Sequence[Incident]
    describe: Callable[[RenderContext, Incident], Text]
    add_up: Callable[[Sequence[Incident]], str]
    """Returns the sum of several incidents, such as `35 failed requests`."""


def load_headlines(context: RenderContext) -> list[Text]:
    """Describe the recent incidents, most important line first. There is always at least one."""
    kinds = _distinct_incidents(context)
    notes = [*_unreported(context), *_harmless_attempts(context)]
    ranked = [
        (kind, incident)
        for kind in kinds
        for incident in sorted(kind.incidents, key=_severity, reverse=True)
    ]
    if not ranked:
        return notes or [_no_failures(context)]
    ongoing = [(kind, incident) for kind, incident in ranked if _is_ongoing(context, incident)]
    kind, main = (ongoing or ranked)[0]
    return [kind.describe(context, main), *_other_incidents(kinds, main), *notes]


def _distinct_incidents(context: RenderContext) -> list[_Kind]:
    """Return the kinds, worst first, without the incidents that are part of a worse one."""
    found = context.load_incidents
    blackouts, cuts, attempts, slow_nodes = (
        _unmeasured(context, [incident for incident in incidents if not incident.is_backlog])
        for incidents in (
            found.blackouts,
            found.link_cuts,
            found.failed_attempts,
            found.node_slowdowns,
        )
    )
    kinds = [
        _Kind(found.client_failures, _client_failure, partial(_count_failed, "failed request")),
        _Kind(blackouts, _blackout, partial(_total_length, "without responses")),
        _Kind(cuts, _link_cut, partial(_total_length, "with a client link cut")),
        _Kind(attempts, _failed_attempts, partial(_count_failed, "failed attempt")),
        _Kind(found.client_slowdowns, _client_slowdown, partial(_total_length, "of slow requests")),
        _Kind(slow_nodes, _node_slowdown, partial(_total_length, "with a slow node")),
    ]
    worse: list[Span] = []
    for index, kind in enumerate(kinds):
        distinct = _outside(worse, kind.incidents)
        kinds[index] = kind._replace(incidents=distinct)
        worse += [incident.span for incident in distinct]
    return kinds


def _other_incidents(kinds: Sequence[_Kind], main: Incident) -> Iterator[Text]:
    count, amounts = 0, []
    for kind in kinds:
        if others := [incident for incident in kind.incidents if incident is not main]:
            count += len(others)
            amounts.append(kind.add_up(others))
    if count:
        yield Text(f"{pluralize(count, 'other incident')}: {', '.join(amounts)}", WARN)


def _severity(incident: Incident) -> tuple[int, int, int]:
    return incident.failed, incident.span.duration_ms, incident.span.began_ms


# ---------------------------------------------------------------- kvctl's own clients


def _client_failure(context: RenderContext, incident: Incident) -> Text:
    summary = f"{pluralize(incident.failed, 'request')} from {incident.clients} failed"
    if _is_ongoing(context, incident):
        return _alarm("FAILING", f"{summary} in the last {_length(incident.span)}")
    text = _past(f"{summary} within", incident, BAD)
    slowdowns = context.load_incidents.client_slowdowns
    related = [item for item in slowdowns if item.span.adjoins(incident.span)]
    if peak_ms := max((item.peak_p99_ms or 0 for item in related), default=0):
        text.append(f"; peak p99 {format_latency(peak_ms)}")
    return text


def _client_slowdown(context: RenderContext, incident: Incident) -> Text:
    clients, peak_ms, length = incident.clients, incident.peak_p99_ms, _length(incident.span)
    peak = f"peak p99 {format_latency(peak_ms)}" if peak_ms else "no successes"
    if not _is_ongoing(context, incident):
        return _past(f"requests from {clients} were slow for", incident, WARN).append(f"; {peak}")
    if peak_ms is None:
        return _alarm("STALLED", f"{clients} has had no response for {length}")
    return _alarm("SLOW", f"{peak} for requests from {clients} in the last {length}", WARN)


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
        text = f"no report from {run.source} for {_length(gap)} from {since}; requests unknown"
        yield Text(text, WARN)


def _is_measuring(context: RenderContext) -> bool:
    runs, now_ms = context.view.client_runs.values(), context.load_window.end_ms
    return any(run.is_running(now_ms) and not run.is_in_setup for run in runs)


# ---------------------------------------------------------------- the nodes


def _blackout(context: RenderContext, incident: Incident) -> Text:
    if context.view.is_blacked_out and _is_ongoing(context, incident):
        return _alarm("DOWN", f"no node has responded for {_length(incident.span)}; {UNKNOWN_COST}")
    return _past("no node responded for", incident, BAD).append(f"; {UNKNOWN_COST}")


def _link_cut(context: RenderContext, incident: Incident) -> Text:
    if incident.span.ended_ms >= context.view.at_ms:
        text = f"a client link has been cut for {_length(incident.span)}; {UNKNOWN_COST}"
        return _alarm("CUT", text, WARN)
    return _past("a client link was cut for", incident, WARN).append(f"; {UNKNOWN_COST}")


def _node_slowdown(context: RenderContext, incident: Incident) -> Text:
    peak = f"peak p99 over {format_latency(incident.peak_p99_ms or 0)}"
    if _is_ongoing(context, incident):
        return _alarm("SLOW", f"{peak} at a node in the last {_length(incident.span)}", WARN)
    return _past("a node was slow for", incident, WARN).append(f"; {peak}")


def _failed_attempts(context: RenderContext, incident: Incident) -> Text:
    summary = f"{_count_failed('attempt', [incident])} failed at the nodes"
    if not _is_ongoing(context, incident):
        return _past(f"{summary} within", incident, WARN).append("; cost unknown")
    summary += f" in the last {_length(incident.span)}"
    if _is_nothing_served(context):
        return _alarm("FAILING", f"{summary}; none succeeds now")
    return Text(f"{summary}; retries may succeed", WARN)


def _harmless_attempts(context: RenderContext) -> Iterator[Text]:
    """Point out the failed attempts that cost the measured clients nothing, or any client."""
    found = context.load_incidents
    unmeasured = _unmeasured(context, found.failed_attempts)
    harmless = [
        period
        for period in found.failed_attempts
        if period not in unmeasured
        and not any(period.span.adjoins(failure.span) for failure in found.client_failures)
    ]
    if harmless:
        clients = name_clients(runs_in(context.view, context.load_window))
        count = _count_failed("attempt", harmless)
        yield Text(f"{count} failed at the nodes while all requests from {clients} succeeded", DIM)
    if backlog := [period for period in unmeasured if period.is_backlog]:
        yield Text(f"{_count_failed('attempt', backlog)} expired while a node was stalled", DIM)


def _is_nothing_served(context: RenderContext) -> bool:
    """Return whether the latest polls found failures and no success, which rules out retries."""
    histories = [node.load for node in context.view.nodes.values()]
    latest = list(samples_in(histories, Window(context.load_window.end_ms, ONGOING_MS)))
    return any(sample.failed for sample in latest) and not any(item.counts.ok for item in latest)


def _no_failures(context: RenderContext) -> Text:
    if measured := [run for run in context.charted_runs if run.samples]:
        return Text(f"no failed requests reported by {name_clients(measured)}", DIM)
    if clients := name_clients(context.charted_runs):
        return Text(f"no workload from {clients} yet; preloading and cleanup are not charted", DIM)
    histories = [node.load for node in context.view.nodes.values()]
    busy = [sample for sample in samples_in(histories, context.load_window) if not sample.is_idle]
    if any(sample.is_estimate for sample in busy):
        return Text("no failed attempts in the sample", DIM)
    if busy:  # Failures from before the first poll would be in the events.
        return Text("the nodes have reported no failed attempts", DIM)
    since_ms = context.counted_since_ms
    since = "" if since_ms is None else f" since {format_time_of_day(since_ms)}"
    return Text(f"the nodes have reported no requests{since}", DIM)


def _unmeasured(context: RenderContext, incidents: Sequence[Incident]) -> list[Incident]:
    """Return the incidents that no run of kvctl's own clients has measured throughout."""
    measured = [span for run in context.view.client_runs.values() for span in run.measured_spans]
    return _outside(measured, incidents)


def _outside(spans: Sequence[Span], incidents: Sequence[Incident]) -> list[Incident]:
    return [item for item in incidents if not any(span.covers(item.span) for span in spans)]


# ---------------------------------------------------------------- shared wording


def _is_ongoing(context: RenderContext, incident: Incident) -> bool:
    if incident.clients and not _is_measuring(context):
        return False
    return context.load_window.end_ms - incident.span.ended_ms <= ONGOING_MS


def _alarm(badge: str, text: str, color: str = BAD) -> Text:
    return Text.assemble((f" {badge} ", f"bold reverse {color}"), " ", (text, f"bold {color}"))


def _count_failed(noun: str, incidents: Sequence[Incident]) -> str:
    mark = "~" if any(incident.load.is_estimate for incident in incidents) else ""
    return mark + pluralize(sum(incident.failed for incident in incidents), noun)


def _total_length(description: str, incidents: Sequence[Incident]) -> str:
    return f"{_length(*(incident.span for incident in incidents))} {description}"


def _past(summary: str, incident: Incident, color: str) -> Text:
    began = format_time_of_day(incident.span.began_ms)
    return Text.assemble((f"{summary} {_length(incident.span)}", f"bold {color}"), f" from {began}")


def _length(*spans: Span) -> str:
    return format_duration(max(1, round(sum(span.duration_ms for span in spans) / 1000)))
