"""The lines above the load chart, which say what the recent incidents cost.

    FAILING  321 attempts failed at the nodes in the last 12s; none succeeds now
    3 requests from bench failed within 2s from 12:00:10
    2 more incidents since 11:58:02: 35 requests and 90 attempts failed

Each line is about one incident, and names its source and its period. The lines follow the order of
`load_incidents`, and the last one counts the incidents for which there is no room.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from rich.text import Text

from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incidents import Incident, IncidentKind, is_measured, name_clients
from kvctl.dashboard.model.throughput_history import Window, runs_in, samples_in
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, WARN
from kvctl.dashboard.widgets.node_rows import format_latency
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.text.plural import pluralize

LINES_MAX = 4
LATEST_POLL_MS = 1500
_SENTENCES = {
    IncidentKind.CLIENT_FAILURE: (
        "{requests} from {clients} failed within",
        "{requests} from {clients} failed in the last",
    ),
    IncidentKind.FAILED_ATTEMPTS: (
        "{attempts} failed at the nodes within",
        "{attempts} failed at the nodes in the last",
    ),
    IncidentKind.BLACKOUT: ("no node responded for", "no node has responded for"),
    IncidentKind.LINK_CUT: ("a client link was cut for", "a client link has been cut for"),
    IncidentKind.CLIENT_SLOWDOWN: (
        "requests from {clients} were slow for",
        "requests from {clients} have been slow for",
    ),
    IncidentKind.NODE_SLOWDOWN: ("a node was slow for", "a node has been slow for"),
}
"""The words before the duration of a past incident, and of an ongoing one."""


def load_headlines(context: RenderContext, lines_max: int = LINES_MAX) -> list[Text]:
    """Describe the recent incidents in at least one line, and at most `lines_max`."""
    incidents, notes = context.load_incidents, list(_unreported(context))
    if not incidents:
        return notes[:lines_max] or [_no_failures(context)]
    room = max(2, min(lines_max, LINES_MAX) - len(notes))
    listed = incidents if len(incidents) <= room else incidents[: room - 1]
    lines = [(_ongoing if item.is_ongoing else _past)(context, item) for item in listed]
    if others := incidents[len(listed) :]:
        lines.append(_count_others(others))
    lines += notes
    if any(run.samples for run in context.charted_runs) and not _has_failed(context):
        lines.append(_no_failures(context))
    return lines[:lines_max]


def _ongoing(context: RenderContext, incident: Incident) -> Text:
    now_ms = max(context.load_window.end_ms, incident.span.ended_ms)
    length, kind = Span(incident.span.began_ms, now_ms).length, incident.kind
    text = f"{_summary(incident)} {length}{_remark(context, incident)}"
    badge, color = "SLOW", WARN
    if kind is IncidentKind.CLIENT_FAILURE:
        badge, color = "FAILING", BAD
    elif kind is IncidentKind.FAILED_ATTEMPTS:
        badge = "ONGOING"
        if _is_nothing_served(context) and not incident.is_backlog:
            badge, color, text = "FAILING", BAD, f"{text}; none succeeds now"
    elif kind is IncidentKind.BLACKOUT:
        badge, color = "DOWN", BAD
    elif kind is IncidentKind.LINK_CUT:
        badge = "CUT"
    elif incident.peak_p99_ms is None:
        badge, color, text = "STALLED", BAD, f"{incident.clients} has had no response for {length}"
    return Text.assemble((f" {badge} ", f"bold reverse {color}"), " ", (text, f"bold {color}"))


def _past(context: RenderContext, incident: Incident) -> Text:
    is_outage = incident.kind in (IncidentKind.CLIENT_FAILURE, IncidentKind.BLACKOUT)
    text = f"{_summary(incident)} {incident.span.length}"
    began = f" from {format_time_of_day(incident.span.began_ms)}{_remark(context, incident)}"
    return Text.assemble((text, f"bold {BAD if is_outage else WARN}"), began)


def _summary(incident: Incident) -> str:
    requests, attempts = (_count_failed(noun, [incident]) for noun in ("request", "attempt"))
    sentence = _SENTENCES[incident.kind][incident.is_ongoing]
    return sentence.format(requests=requests, attempts=attempts, clients=incident.clients)


def _remark(context: RenderContext, incident: Incident) -> str:
    if incident.kind in (IncidentKind.CLIENT_FAILURE, IncidentKind.FAILED_ATTEMPTS):
        return ", after a node's stall" if incident.is_backlog else ""
    if incident.peak_p99_ms:
        bound = "" if incident.runs else "over "
        return f"; peak p99 {bound}{format_latency(incident.peak_p99_ms)}"
    return "" if is_measured(context.view, incident.span) else "; cost to clients unknown"


def _count_others(incidents: Sequence[Incident]) -> Text:
    since = format_time_of_day(min(incident.span.began_ms for incident in incidents))
    text = pluralize(len(incidents), "more incident")
    if ongoing := sum(incident.is_ongoing for incident in incidents):
        text += f" ({ongoing} ongoing)"
    requests = [item for item in incidents if item.kind is IncidentKind.CLIENT_FAILURE]
    attempts = [item for item in incidents if item.kind is IncidentKind.FAILED_ATTEMPTS]
    totals = [_count_failed("request", requests)] if requests else []
    totals += [_count_failed("attempt", attempts)] if attempts else []
    cost = f": {' and '.join(totals)} failed" if totals else ""
    return Text(f"{text} since {since}{cost}", WARN)


def _count_failed(noun: str, incidents: Sequence[Incident]) -> str:
    mark = "~" if any(incident.load.is_estimate for incident in incidents) else ""
    return mark + pluralize(sum(incident.failed for incident in incidents), noun)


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


def _has_failed(context: RenderContext) -> bool:
    return any(item.kind is IncidentKind.CLIENT_FAILURE for item in context.load_incidents)


def _is_nothing_served(context: RenderContext) -> bool:
    """Return whether the latest polls found failures and no success, which rules out retries."""
    histories = [node.load for node in context.view.nodes.values()]
    latest = list(samples_in(histories, Window(context.load_window.end_ms, LATEST_POLL_MS)))
    return any(sample.failed for sample in latest) and not any(item.counts.ok for item in latest)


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
    if any(sample.is_estimate for sample in busy):
        return Text(f"no failed attempts in the nodes' sample since {since}", DIM)
    absent = "failed attempts" if busy else "requests"
    return Text(f"the nodes have reported no {absent} since {since}", DIM)
