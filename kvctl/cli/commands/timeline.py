"""`kvctl timeline`: summarize the incidents, or list the rows, from the cluster's logs."""

import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from typing import Annotated

from kvctl.analysis.cluster_view.client_runs import read_runs
from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.diagrams.space_time import (
    ClientRow,
    TimelineEntry,
    format_local_time,
    format_row_time,
    spans_days,
)
from kvctl.analysis.happened_before import sort_causally
from kvctl.analysis.keys.logged_writes import LoggedWrites
from kvctl.analysis.keys.lost_writes import DataLosses, LostWrites, find_lost_writes
from kvctl.analysis.timeline.cause_text import describe_cause
from kvctl.analysis.timeline.causes import Cause
from kvctl.analysis.timeline.failure_periods import Span
from kvctl.analysis.timeline.incident_cost import Cost, failed_attempts
from kvctl.analysis.timeline.incident_recovery import Leftovers, hints_delivered
from kvctl.analysis.timeline.incident_summary import Summary, summarize
from kvctl.analysis.timeline.incidents import find_incidents
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Seconds
from kvctl.cli.registration import command
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.event_parsing import read_event
from kvctl.engine.key_copies import KeyCopies
from kvctl.engine.operator_events import OPERATOR
from kvctl.engine.roles import Copies, Events, Logs
from kvctl.processes.client_load import may_have_lost_rows, parse_rows
from kvctl.processes.log_tail import read_lines
from kvctl.processes.logs import peek_kind
from kvctl.schemas.timeline import (
    CauseDocument,
    CostDocument,
    IncidentDocument,
    LostWriteDocument,
    PhaseDocument,
    TimelineDocument,
    TimelineRowDocument,
)
from kvctl.terminal.display import terminal_width
from kvctl.terminal.output import OutputFormat, Table
from kvctl.text.node_names import natural_order, summarize_list
from kvctl.text.plural import pluralize
from kvctl_node.errors import StoreError
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent

_CLIENTS = "the clients"


@command("timeline", needs=Events)
def timeline(
    run: Invocation,
    *,
    since: Annotated[
        Seconds | None, "Length of the recent period to show, such as 5m.", Logs
    ] = None,
    rows: Annotated[bool, "List what happened row by row, instead of summarizing it."] = False,
    all_: Annotated[
        bool, "--all", "List the rows, including minor ones such as routine anti-entropy."
    ] = False,
) -> None:
    """Summarize incidents: their cause, detection, cost and recovery.

    An incident begins with its first cause or symptom, and lasts until its causes have ended and
    the cluster has recovered. Its cost is what `kvctl bench` and the dashboard's background traffic
    measured, and any acknowledged writes that it destroyed. The command reads the cluster's log
    files, so it also works after `kvctl down`. Anything that reaches into the period of --since is
    printed in full. `-o json` has both the incidents and the rows, and `-o jsonl` has a line for
    each row.

    Examples:
      kvctl timeline                            every incident in the logs
      kvctl timeline --since 5m --rows          each step of the last 5 minutes
      kvctl timeline -o json | jq .incidents    machine-readable output
    """
    now_ms = time.time_ns() // 1_000_000
    since_ms = 0 if since is None else now_ms - since * 1000
    retained_ms: dict[str, int] = {}
    events = sort_causally(_read_events(run, retained_ms))
    runs, config = _read_runs(run, retained_ms), run.engine.config
    entries = timeline_rows(
        events,
        runs,
        members=config.names,
        now_ms=now_ms,
        replica_timeout_ms=config.timing.replica_timeout_ms,
    )
    incidents = find_incidents(events, runs, members=config.names, now_ms=now_ms)
    incidents = [item for item in incidents if item.span.ended_ms >= since_ms or not item.is_over]
    leftovers = Leftovers(events)
    summaries = [summarize(incident, entries, leftovers) for incident in incidents]
    summaries = _with_lost_writes(run, summaries, DataLosses(events))
    entries = [row for row in entries if row.until_ms >= since_ms and (all_ or not row.is_minor)]
    is_listing = rows or all_
    shown_ms = min([since_ms, *(item.span.began_ms for item in incidents if not is_listing)])
    truncated = {name: at_ms for name, at_ms in retained_ms.items() if at_ms > shown_ms}
    document = TimelineDocument(
        rows=tuple(map(_row_document, entries)),
        incidents=tuple(map(_incident_document, summaries)),
        incomplete_before=max(truncated.values(), default=None),
    )
    if is_listing or run.out.is_json:
        _print_rows(run, document, entries, now_ms)
    else:
        run.out.record(lambda: document)
        _print_summaries(run, summaries)
    if (at_ms := document.incomplete_before) is not None:
        when = format_local_time(at_ms, with_date=spans_days(at_ms, now_ms))
        run.out.warn(
            f"the timeline may be incomplete before {when}: older records of "
            f"{summarize_list(truncated)} have been rotated out or erased"
        )


def _with_lost_writes(
    run: Invocation, summaries: list[Summary], losses: DataLosses
) -> list[Summary]:
    """Add the lost writes. The nodes are read only if one has lost data during an incident."""
    spans = [summary.incident.span for summary in summaries]
    if not any(began <= at_ms <= ended for began, ended in spans for at_ms in losses.times_ms):
        return summaries
    logged = LoggedWrites(Events.of(run.engine).events())
    endangered = [item for writes in logged.of_each_key() for item in losses.endangered(writes)]

    def inspect(key: str) -> KeyCopies:
        return Copies.of(run.engine).inspect(key.encode(), timeout_s=run.request_timeout_s)

    def search(span: Span) -> LostWrites:
        own = (item for item in endangered if span.began_ms <= item.lost_ms <= span.ended_ms)
        lost = find_lost_writes(own, inspect)
        return lost._replace(is_complete=lost.is_complete and not logged.is_sample)

    try:
        return [summary._replace(lost=search(summary.incident.span)) for summary in summaries]
    except StoreError as error:
        run.out.warn(f"cannot check for lost writes: {error.message}")
        return summaries


def _print_rows(
    run: Invocation, document: TimelineDocument, rows: Sequence[TimelineEntry], now_ms: int
) -> None:
    with_date = spans_days(now_ms, *(row.at_ms for row in rows))
    cells = [(format_row_time(row, with_date=with_date), row.text) for row in rows]
    run.out.result(document, Table(("TIME", "EVENT"), cells), document.rows)
    if not rows:
        run.out.note_if_table("no events in this period")


def _print_summaries(run: Invocation, summaries: Sequence[Summary]) -> None:
    has_total = len(summaries) > 1 and run.out.format is OutputFormat.TABLE
    if has_total:
        run.out.wrapped_line(_describe_total(summaries))
    for index, summary in enumerate(summaries):
        if index or has_total:
            run.out.line("")
        for line in summary.lines(terminal_width(sys.stdout)):
            run.out.line(line)
    if not summaries:
        run.out.note_if_table("no incidents in this period; pass --rows to list its events")


def _describe_total(summaries: Sequence[Summary]) -> str:
    """Return a sentence such as `3 incidents, all over: 20 of 700 measured requests failed.`"""
    state = "all over" if summaries[-1].incident.is_over else "the last one not over"
    harm = []
    if lost := sum(len(summary.lost.writes) for summary in summaries):
        bound = "" if all(summary.lost.is_complete for summary in summaries) else "at least "
        harm.append(f"{bound}{pluralize(lost, 'acknowledged write')} lost")
    costs = [cost for summary in summaries if (cost := summary.impacts.total.cost)]
    if requests := sum(cost.requests for cost in costs):
        failed = sum(cost.failed for cost in costs)
        harm.append(f"{failed:,} of {pluralize(requests, 'measured request')} failed")
    return f"{len(summaries)} incidents, {state}{': ' if harm else ''}{'; '.join(harm)}."


def _read_events(run: Invocation, retained_ms: dict[str, int]) -> Iterator[NodeEvent]:
    """Yield all events but those about individual writes.

    If a log has lost its oldest events, add the time of its first one to `retained_ms`.
    """
    with closing(Events.of(run.engine).events_and_actions()) as files:
        for name, file in files.by_name.items():
            is_first = True
            for line in file.new_lines():
                if (is_first or peek_kind(line) not in KEY_EVENTS) and (event := read_event(line)):
                    if is_first and (event.seq > 1 or event.generation > 1):
                        retained_ms["the operator" if name == OPERATOR else name] = event.at_ms
                    is_first = False
                    if event.kind not in KEY_EVENTS:
                        yield event


def _read_runs(run: Invocation, retained_ms: dict[str, int]) -> list[ClientRun]:
    """Return the runs in the client load log, and note its first row as `_read_events` does."""
    if not isinstance(run.engine, BuiltinEngine):
        return []
    path = run.engine.directory.client_load_path
    rows = list(parse_rows(read_lines(path)))
    if rows and may_have_lost_rows(path):
        retained_ms[_CLIENTS] = rows[0].at_ms
    return read_runs(rows)


def _row_document(row: TimelineEntry) -> TimelineRowDocument:
    if isinstance(row, ClientRow):
        kind, sources = "client_requests_failed", row.sources
    else:
        kind = row.kind
        sources = tuple(sorted({event.node for event in row.events}, key=natural_order))
    return TimelineRowDocument(
        row.at_ms, row.until_ms, row.text, kind, sources, row.failed, row.is_ongoing, row.is_minor
    )


def _incident_document(summary: Summary) -> IncidentDocument:
    incident, (total, phases) = summary.incident, summary.impacts
    return IncidentDocument(
        at=incident.span.began_ms,
        until=incident.span.ended_ms,
        ongoing=not incident.is_over,
        causes=tuple(map(_cause_document, incident.causes)),
        detected_at=min((finding.at_ms for finding in summary.findings), default=None),
        cost=_cost_document(total.cost),
        marked_down_ms=dict(total.marked_down_ms),
        all_down_ms=total.blackout_ms,
        phases=tuple(
            PhaseDocument(
                at=phase.span.began_ms,
                until=phase.span.ended_ms,
                causes=tuple(map(incident.causes.index, phase.causes)),
                cost=_cost_document(impact.cost),
                marked_down_ms=dict(impact.marked_down_ms),
                all_down_ms=impact.blackout_ms,
            )
            for phase, impact in phases
        ),
        failed_attempts=failed_attempts(incident),
        hints_delivered=hints_delivered(incident),
        lost_writes=tuple(
            LostWriteDocument(key, write.at_ms, write.dot, write.acked)
            for key, write, _ in summary.lost.writes
        ),
        in_force=tuple(summary.in_force()),
        lines=tuple(summary.lines()),
    )


def _cost_document(cost: Cost | None) -> CostDocument | None:
    if cost is None:
        return None
    return CostDocument(
        requests=cost.requests,
        failed=cost.failed,
        usual_p99_ms=cost.p99.usual_ms,
        peak_p99_ms=cost.p99.peak_ms,
        usual_p50_ms=cost.p50.usual_ms,
        peak_p50_ms=cost.p50.peak_ms,
        unmeasured_ms=cost.unmeasured_ms,
        no_read_ms=cost.no_read_ms,
        no_write_ms=cost.no_write_ms,
        stale=cost.stale,
    )


def _cause_document(cause: Cause) -> CauseDocument:
    return CauseDocument(
        at=cause.at_ms,
        until=None if cause.is_in_force() else cause.span.ended_ms,
        kind=cause.action.events[0].kind,
        text=describe_cause(cause),
        fault=cause.action.fault.id if cause.action.fault else None,
        nodes=cause.nodes,
    )
