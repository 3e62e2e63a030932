"""The Markdown table of a benchmark, and its place in the manual."""

from __future__ import annotations

import platform
import re
import textwrap
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

import psutil

from tests.benchmarks.loads import IN_FLIGHT, Result

PAGE = Path(__file__).parents[2] / "kvctl/manual/topics/performance.md"
_SECTION = re.compile(r"(?<=^## Results\n\n).*?(?=\n^## )", re.M | re.S)
_HEADER = (
    "| Operation | Store | Ops/s | p50 (ms) | p99 (ms) | Server CPU (µs/op) | Client CPU (µs/op) |",
    "| --- | --- | --- | --- | --- | --- | --- |",
)


def format_row(workload: str, store: str, result: Result) -> str:
    """Return one row of the table."""
    return (
        f"| {workload} | {store} | {result.ops_per_s:,.0f} | {result.p50_ms:.1f} "
        f"| {result.p99_ms:.1f} | {result.server_cpu_us:,.0f} | {result.client_cpu_us:,.0f} |"
    )


def format_report(
    results: Mapping[tuple[str, str], Sequence[Result]],
    rounds: int,
    seconds: float,
    warm_up_s: float,
) -> str:
    """Return the medians by workload and store, followed by the conditions of the measurement."""
    rows = [
        format_row(workload, store, Result(*map(median, zip(*runs, strict=True))))
        for (workload, store), runs in results.items()
    ]
    conditions = (
        f"Each figure is the median of {rounds} runs of {seconds:g} s with {IN_FLIGHT} requests in "
        f"flight, after a warm-up of {warm_up_s:g} s per row. Measured on "
        f"{datetime.now(UTC):%Y-%m-%d}. Hardware: {_describe_machine()}."
    )
    return "\n".join([*_HEADER, *rows, "", *textwrap.wrap(conditions, 100), ""])


def replace_report(page: str, report: str) -> str:
    """Return `page` with `report` as its Results section. Raise `ValueError` if it has none."""
    updated, replaced = _SECTION.subn(lambda _: report, page)
    if replaced != 1:
        raise ValueError("the page must have one Results section, followed by another section")
    return updated


def _describe_machine() -> str:
    cpuinfo = Path("/proc/cpuinfo")
    model = re.search(
        r"^model name\s*: (.+)", cpuinfo.read_text() if cpuinfo.exists() else "", re.M
    )
    return (
        f"{psutil.cpu_count()} CPUs ({model[1] if model else platform.machine()}), "
        f"{psutil.virtual_memory().total / 2**30:.0f} GiB of memory, {platform.system()}, "
        f"Python {platform.python_version()}"
    )
