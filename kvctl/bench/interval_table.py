"""Intervals as the rows of a table. The widths are fixed, because rows are printed one by one."""

from __future__ import annotations

from collections.abc import Iterable

from kvctl.schemas.reports import BenchInterval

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


def _align(cells: Iterable[str]) -> str:
    return "  ".join(map(str.rjust, cells, _WIDTHS.values()))


HEADER = _align(_WIDTHS)


def format_interval(interval: BenchInterval, *, plain: bool = False) -> str:
    """Return the row to print under `HEADER`, or with `plain`, bare numbers separated by tabs."""
    counts = (interval.ops, interval.rejected, interval.indeterminate, interval.wrong)
    latencies = map(_format_latency, (interval.p50_ms, interval.p99_ms, interval.max_ms))
    if plain:
        return "\t".join((f"{interval.elapsed_s:.1f}", *map(str, counts), *latencies))
    return _align((f"{interval.elapsed_s:.1f}s", *(f"{count:,}" for count in counts), *latencies))


def _format_latency(latency_ms: float | None) -> str:
    return "-" if latency_ms is None else f"{latency_ms:.2f}"
