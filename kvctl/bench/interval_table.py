"""Intervals as the rows of a table. The widths are fixed, because rows are printed one by one."""

from collections.abc import Iterable

from kvctl.schemas.reports import BenchInterval
from kvctl.text.durations import format_duration
from kvctl.text.plural import pluralize

_WIDTHS = {
    "ELAPSED": 7,
    "OK": 8,
    "REJECTED": 8,
    "INDETERMINATE": 13,
    "WRONG": 5,
    "P50 MS": 7,
    "P99 MS": 7,
    "MAX MS": 7,
}
_NOTABLE_WAIT_MS = 100.0
"""The age below which a waiting request is not worth a remark. A healthy run always has some."""


def _align(cells: Iterable[str]) -> str:
    return "  ".join(map(str.rjust, cells, _WIDTHS.values()))


HEADER = _align(_WIDTHS)
_REMARK_INDENT = " " * (_WIDTHS["ELAPSED"] + 2)


def format_interval(interval: BenchInterval, *, plain: bool = False) -> str:
    """Return the row to print under `HEADER`, followed by a line for each of its remarks.

    With `plain`, return only the row, as bare numbers separated by tabs.
    """
    counts = (interval.ops, interval.rejected, interval.indeterminate, interval.wrong)
    latencies = map(_format_latency, (interval.p50_ms, interval.p99_ms, interval.max_ms))
    if plain:
        return "\t".join((f"{interval.elapsed_s:.1f}", *map(str, counts), *latencies))
    row = _align((f"{interval.elapsed_s:.1f}s", *(f"{count:,}" for count in counts), *latencies))
    return "\n".join((row, *(_REMARK_INDENT + remark for remark in interval_remarks(interval))))


def interval_remarks(interval: BenchInterval) -> list[str]:
    """Describe what a row hides: stale responses, and requests older than its highest latency."""
    remarks = []
    oldest_ms = interval.oldest_waiting_ms or 0.0
    if oldest_ms > max(interval.max_ms or 0.0, _NOTABLE_WAIT_MS):
        remarks.append(describe_waiting(interval))
    if interval.stale:
        remarks.append(f"{pluralize(interval.stale, 'stale response')}, which the quorums permit")
    return remarks


def describe_waiting(interval: BenchInterval) -> str:
    """Return the number of waiting requests and the age of the oldest, as a phrase."""
    age = format_duration((interval.oldest_waiting_ms or 0.0) / 1000)
    return f"{pluralize(interval.waiting, 'request')} still waiting, the oldest for {age}"


def _format_latency(latency_ms: float | None) -> str:
    return "-" if latency_ms is None else f"{latency_ms:.2f}"
