"""`kvctl timeline`: print the rows of the dashboard's timeline from the cluster's logs."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import closing
from typing import Annotated

from kvctl.analysis.cluster_view.client_runs import read_runs
from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.diagrams.space_time import (
    ClientRow,
    TimelineEntry,
    format_local_time,
    format_row_time,
)
from kvctl.analysis.happened_before import sort_causally
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.cli.context import Invocation
from kvctl.cli.parameters import Seconds
from kvctl.cli.registration import command
from kvctl.cluster.engine import BuiltinEngine
from kvctl.engine.capabilities import Capability
from kvctl.engine.event_parsing import read_event
from kvctl.engine.operator_events import OPERATOR
from kvctl.processes.client_load import may_have_lost_rows, parse_rows
from kvctl.processes.log_tail import read_lines
from kvctl.processes.logs import peek_kind
from kvctl.schemas.timeline import TimelineDocument, TimelineRowDocument
from kvctl.terminal.output import Table
from kvctl.text.node_names import natural_order, summarize_list
from kvctl_node.protocol.events import KEY_EVENTS, NodeEvent

_CLIENTS = "the clients"


@command("timeline", needs=Capability.EVENTS)
def timeline(
    run: Invocation,
    *,
    since: Annotated[
        Seconds | None, "Maximum age of the rows to show, such as 5m.", Capability.LOGS
    ] = None,
    all_: Annotated[bool, "--all", "Include minor rows, such as routine anti-entropy."] = False,
) -> None:
    """Summarize incidents: their cause, detection, cost and recovery.

    The rows are those of the dashboard's timeline page. They come from the cluster's log files, so
    the command also works after `kvctl down`. Failed requests are counted by `kvctl bench` and the
    dashboard's background traffic. Failed attempts are counted by the nodes for all clients, and
    include retries. A row that began before --since and reaches into it is printed in full.

    Examples:
      kvctl timeline                         everything that the logs still hold
      kvctl timeline --since 5m              the last five minutes
      kvctl timeline -o jsonl | jq .text     machine-readable output
    """
    now_ms = time.time_ns() // 1_000_000
    since_ms = 0 if since is None else now_ms - since * 1000
    retained_ms: dict[str, int] = {}
    events = sort_causally(_read_events(run, retained_ms))
    config = run.engine.config
    rows = timeline_rows(
        events,
        _read_runs(run, retained_ms),
        members=config.names,
        now_ms=now_ms,
        replica_timeout_ms=config.timing.replica_timeout_ms,
    )
    rows = [row for row in rows if row.until_ms >= since_ms and (all_ or not row.is_minor)]
    truncated = {name: at_ms for name, at_ms in retained_ms.items() if at_ms > since_ms}
    document = TimelineDocument(tuple(map(_document, rows)), max(truncated.values(), default=None))
    table = Table(("TIME", "EVENT"), [(format_row_time(row), row.text) for row in rows])
    run.out.result(document, table, document.rows)
    if not rows:
        run.out.note_if_table("no events in this period")
    if document.incomplete_before is not None:
        run.out.warn(
            f"the timeline may be incomplete before {format_local_time(document.incomplete_before)}"
            f": older records of {summarize_list(truncated)} have been rotated out or erased"
        )


def _read_events(run: Invocation, retained_ms: dict[str, int]) -> Iterator[NodeEvent]:
    """Yield all events but those about individual writes.

    If a log has lost its oldest events, add the time of its first one to `retained_ms`.
    """
    with closing(run.engine.events_and_actions()) as files:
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


def _document(row: TimelineEntry) -> TimelineRowDocument:
    if isinstance(row, ClientRow):
        kind, sources = "client_requests_failed", row.sources
    else:
        kind = row.anchor.kind
        sources = tuple(sorted({event.node for event in row.events}, key=natural_order))
    return TimelineRowDocument(
        row.at_ms, row.until_ms, row.text, kind, sources, row.failed, row.is_ongoing, row.is_minor
    )
