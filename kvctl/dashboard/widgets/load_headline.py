"""The lines above the load chart, which say what an incident is costing, or what it cost.

    2,760 requests from bench failed within 28s from 12:00:10; peak p99 1.2s
    35 attempts failed at the nodes within 1s from 12:00:10; retries may have succeeded

Each kind of incident gets at most one statement. Those about the present come first.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.failure_periods import PERIOD_GAP_MAX_MS, Span
from kvctl.analysis.incidents import Incident, name_clients
from kvctl.dashboard.model.load_incidents import LoadIncidents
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


class _Statement(NamedTuple):
    text: Text
    is_ongoing: bool = False


def load_headlines(context: RenderContext) -> list[Text]:
    """Describe the recent incidents, most important first. There is always at least one line."""
    incidents = context.load_incidents
    statements = [
        *_client_failures(context, incidents),
        *_client_slowdowns(context, incidents),
        *_blackouts(context, incidents.blackouts),
        *_link_cuts(context, incidents.link_cuts),
        *_unreported(context),
        *_no_client_failures(context, incidents),
        *_node_slowdowns(context, incidents.node_slowdowns),
        *_failed_attempts(context, incidents.failed_attempts),
    ]
    statements.sort(key=lambda statement: not statement.is_ongoing)
    return [statement.text for statement in statements] or [_no_failed_attempts(context)]


# ---------------------------------------------------------------- kvctl's own clients


def _client_failures(context: RenderContext, incidents: LoadIncidents) -> Iterator[_Statement]:
    failures = incidents.client_failures
    if not failures:
        return
    main = _main_incident(context, failures)
    summary = f"{pluralize(main.failed, 'request')} from {main.clients} failed"
    if _is_ongoing(context, main) and _is_measuring(context):
        yield _alarm("FAILING", f"{summary} in the last {_length(main.span)}")
    else:
        text = _past(f"{summary} within", main, BAD)
        related = [item for item in incidents.client_slowdowns if item.span.adjoins(main.span)]
        if peak_ms := max((item.peak_p99_ms or 0 for item in related), default=0):
            text.append(f"; peak p99 {format_latency(peak_ms)}")
        yield _Statement(text)
    if others := sum(incident.failed for incident in failures) - main.failed:
        yield _Statement(Text(f"{pluralize(others, 'more request')} failed at other times", BAD))


def _client_slowdowns(context: RenderContext, incidents: LoadIncidents) -> Iterator[_Statement]:
    slowdowns = [
        incident
        for incident in incidents.client_slowdowns
        if not any(_is_within(incident.span, other.span) for other in incidents.client_failures)
    ]
    if not slowdowns:
        return
    main = _main_incident(context, slowdowns)
    peak = f"peak p99 {format_latency(main.peak_p99_ms)}" if main.peak_p99_ms else "no successes"
    if not (_is_ongoing(context, main) and _is_measuring(context)):
        text = _past(f"requests from {main.clients} were slow for", main, WARN)
        yield _Statement(text.append(f"; {peak}"))
    elif main.peak_p99_ms is None:
        yield _alarm("STALLED", f"{main.clients} has had no response for {_length(main.span)}")
    else:
        summary = f"{peak} for requests from {main.clients} in the last {_length(main.span)}"
        yield _alarm("SLOW", summary, WARN)


def _unreported(context: RenderContext) -> Iterator[_Statement]:
    """Point out the runs that have stopped reporting, and the latest gap in a suspended one."""
    window = context.load_window
    runs = runs_in(context.view, window)
    silent = [run for run in runs if run.is_silent(window.end_ms) and not run.is_in_setup]
    gaps = [(gap, run) for run in runs for gap in run.gaps if gap.ended_ms > window.start_ms]
    if silent:
        since = format_time_of_day(max(run.reported_ms for run in silent))
        text = f"no report from {name_clients(silent)} since {since}; later requests are unknown"
        yield _Statement(Text(text, WARN))
    if gaps:
        gap, run = max(gaps, key=lambda pair: pair[0])
        since = format_time_of_day(gap.began_ms)
        text = f"no report from {run.source} for {_length(gap)} from {since}; requests unknown"
        yield _Statement(Text(text, WARN))


def _no_client_failures(context: RenderContext, incidents: LoadIncidents) -> Iterator[_Statement]:
    runs = context.charted_runs
    if not runs or incidents.client_failures:
        return
    if measured := [run for run in runs if run.samples]:
        text = f"no failed requests reported by {name_clients(measured)}"
    else:
        text = f"no workload from {name_clients(runs)} yet; preloading and cleanup are not charted"
    yield _Statement(Text(text, DIM))


def _is_measuring(context: RenderContext) -> bool:
    runs, now_ms = context.view.client_runs.values(), context.load_window.end_ms
    return any(run.is_running(now_ms) and not run.is_in_setup for run in runs)


# ---------------------------------------------------------------- the nodes


def _blackouts(context: RenderContext, blackouts: Sequence[Incident]) -> Iterator[_Statement]:
    if context.view.is_blacked_out:
        text = f"no node has responded for {_length(blackouts[-1].span)}"
        yield _alarm("DOWN", text if _is_measuring(context) else f"{text}; {UNKNOWN_COST}")
    elif unmeasured := _unmeasured(context, blackouts):
        main = _main_incident(context, unmeasured)
        yield _Statement(_past("no node responded for", main, BAD).append(f"; {UNKNOWN_COST}"))


def _link_cuts(context: RenderContext, cuts: Sequence[Incident]) -> Iterator[_Statement]:
    if unmeasured := _unmeasured(context, cuts):
        main = _main_incident(context, unmeasured)
        if main.span.ended_ms >= context.view.at_ms:
            text = f"a client link has been cut for {_length(main.span)}; {UNKNOWN_COST}"
            yield _alarm("CUT", text, WARN)
        else:
            past = _past("a client link was cut for", main, WARN)
            yield _Statement(past.append(f"; {UNKNOWN_COST}"))


def _node_slowdowns(context: RenderContext, slowdowns: Sequence[Incident]) -> Iterator[_Statement]:
    if unmeasured := _unmeasured(context, slowdowns):
        main = _main_incident(context, unmeasured)
        peak = f"peak p99 over {format_latency(main.peak_p99_ms or 0)}"
        if _is_ongoing(context, main):
            yield _alarm("SLOW", f"{peak} at a node in the last {_length(main.span)}", WARN)
        else:
            yield _Statement(_past("a node was slow for", main, WARN).append(f"; {peak}"))


def _failed_attempts(context: RenderContext, incidents: Sequence[Incident]) -> Iterator[_Statement]:
    periods = [incident for incident in incidents if not incident.is_backlog]
    if periods:
        main = _main_incident(context, periods)
        yield _describe_attempts(context, main)
        others = sum(incident.failed for incident in periods) - main.failed
        if others and not context.charted_runs:  # Otherwise, a plot has their total.
            count = _estimate_mark(main) + pluralize(others, "more attempt")
            yield _Statement(Text(f"{count} failed at the nodes at other times", DIM))
    if backlog := sum(incident.failed for incident in incidents if incident.is_backlog):
        text = Text(f"{pluralize(backlog, 'attempt')} expired while a node was paused", DIM)
        yield _Statement(text)


def _describe_attempts(context: RenderContext, period: Incident) -> _Statement:
    count, length = (
        _estimate_mark(period) + pluralize(period.failed, "attempt"),
        _length(period.span),
    )
    runs, is_ongoing = context.charted_runs, _is_ongoing(context, period)
    summary = f"{count} {'of any client ' if runs else ''}failed at the nodes"
    if not is_ongoing:
        text = _past(f"{summary} within", period, WARN)
        return _Statement(text if runs else text.append("; cost unknown"))
    text = Text(f"{summary} in the last {length}", WARN)
    if runs:
        return _Statement(text, not any(run.is_running(context.load_window.end_ms) for run in runs))
    if _is_nothing_served(context):
        return _alarm("FAILING", f"{text.plain}; none succeeds now")
    return _Statement(text.append("; retries may succeed"), is_ongoing=True)


def _estimate_mark(incident: Incident) -> str:
    return "~" if incident.is_estimate else ""


def _is_nothing_served(context: RenderContext) -> bool:
    """Return whether the latest polls found failures and no success, which rules out retries."""
    histories = [node.load for node in context.view.nodes.values()]
    latest = list(samples_in(histories, Window(context.load_window.end_ms, ONGOING_MS)))
    return any(sample.failed for sample in latest) and not any(item.counts.ok for item in latest)


def _no_failed_attempts(context: RenderContext) -> Text:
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
    return [item for item in incidents if not any(_is_within(item.span, span) for span in measured)]


# ---------------------------------------------------------------- shared wording


def _main_incident(context: RenderContext, incidents: Sequence[Incident]) -> Incident:
    """Return the ongoing incident, or else the worst since the last fault that any followed."""
    latest = incidents[-1]
    if _is_ongoing(context, latest):
        return latest
    faults_ms = [mark.at_ms for mark in context.incident_marks if not mark.is_recovery]
    # A sample can begin before the fault that it includes.
    cause_ms = max((ms for ms in faults_ms if ms <= latest.span.began_ms + ONGOING_MS), default=0)
    candidates = [item for item in incidents[:-1] if item.span.ended_ms > cause_ms]
    return max((latest, *candidates), key=lambda item: (item.failed, item.span.duration_ms))


def _is_ongoing(context: RenderContext, incident: Incident) -> bool:
    return context.load_window.end_ms - incident.span.ended_ms <= ONGOING_MS


def _is_within(inner: Span, outer: Span) -> bool:
    """Return whether `outer` contains `inner`, give or take the gap that a period may have."""
    excess_ms = max(outer.began_ms - inner.began_ms, inner.ended_ms - outer.ended_ms)
    return excess_ms <= PERIOD_GAP_MAX_MS


def _alarm(badge: str, text: str, color: str = BAD) -> _Statement:
    line = Text.assemble((f" {badge} ", f"bold reverse {color}"), " ", (text, f"bold {color}"))
    return _Statement(line, is_ongoing=True)


def _past(summary: str, incident: Incident, color: str) -> Text:
    began = format_time_of_day(incident.span.began_ms)
    return Text.assemble((f"{summary} {_length(incident.span)}", f"bold {color}"), f" from {began}")


def _length(span: Span) -> str:
    return format_duration(max(1, round(span.duration_ms / 1000)))
