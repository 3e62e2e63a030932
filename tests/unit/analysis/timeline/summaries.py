"""Scripted faults and load, and the summaries of their incidents."""

from collections.abc import Mapping
from typing import Any

from msgspec.structs import replace

from kvctl.analysis.cluster_view.client_runs import read_runs
from kvctl.analysis.cluster_view.snapshot import ClientRun
from kvctl.analysis.timeline.incident_recovery import Leftovers
from kvctl.analysis.timeline.incident_summary import Summary, summarize
from kvctl.analysis.timeline.incidents import find_incidents
from kvctl.analysis.timeline.timeline_rows import timeline_rows
from kvctl.engine.operator_events import OPERATOR, OperatorAction
from kvctl.processes.client_load import ClientLoad, Outcomes
from tests.unit.analysis.timeline.incidents import History, to_ms

KILL, START, STOP = OperatorAction.KILL, OperatorAction.START, OperatorAction.STOP
MEMBERS = ("n1", "n2", "n3")
UNMEASURED = "cost unknown: no client was measured"
NOT_DETECTED_YET = "detected not yet: no node suspected a peer or found one late"
NOT_OVER = "recovery the incident is not over"
UNDETECTED = "detected no: no node suspected a peer or found one late"
NO_REPAIRS = "recovery no hints delivered and no keys repaired during the incident"


def bench(seconds: range, changes: Mapping[int, dict[str, Any]] | None = None) -> list[ClientRun]:
    """Return a run of 100 requests per second, with other figures in some of its seconds."""
    rows = (ClientLoad(to_ms(end), 1000, "a", "bench", True, ok=100, p99_ms=2) for end in seconds)
    return read_runs(
        replace(row, **(changes or {}).get(end, {})) for end, row in zip(seconds, rows, strict=True)
    )


def summaries(history: History, runs: list[ClientRun], now_s: int) -> list[Summary]:
    events, now_ms = sorted(history.events, key=lambda event: event.at_ms), to_ms(now_s)
    rows = timeline_rows(events, runs, members=MEMBERS, now_ms=now_ms)
    return [
        summarize(item, rows, Leftovers(events))
        for item in find_incidents(events, runs, members=MEMBERS, now_ms=now_ms)
    ]


def blocks(
    history: History, runs: list[ClientRun] | None = None, now_s: int = 999
) -> list[list[str]]:
    """Return each summary's lines, without the date and the padding."""
    found = [item.lines() for item in summaries(history, runs or [], now_s)]
    return [[" ".join(line.split()) for line in (first[21:], *rest)] for first, *rest in found]


def delay(history: History, at_s: int, fault: str = "f1") -> None:
    history.inject(OPERATOR, at_s, fault, "link", "n1>n2", "n2>n1", delay_ms=200)


def heal(history: History, at_s: int, fault: str = "f1", by: str = "command") -> None:
    history.add(OPERATOR, at_s, "fault_lifted", fault=fault, by=by)


def down(history: History, at_s: int, *running: str) -> None:
    history.add(OPERATOR, at_s, "cluster_stopped")
    history.act(STOP, at_s, *running)


def served(reads: int = 50, writes: int = 50, stale: int = 0) -> dict[str, Any]:
    """Return a second with 50 reads and 50 writes, of which these numbers succeeded."""
    return {
        "ok": reads + writes,
        "rejected": 100 - reads - writes,
        "reads": Outcomes(reads, 50 - reads),
        "writes": Outcomes(writes, 50 - writes),
        "stale": stale,
    }
