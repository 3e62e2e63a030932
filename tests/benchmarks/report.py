"""The Markdown table of a benchmark, and its place in the manual."""

import platform
import re
import sys
import sysconfig
import textwrap
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from pathlib import Path
from statistics import median

import psutil

from tests.benchmarks.loads import WORKLOADS, Result, Row

PAGE = Path(__file__).parents[2] / "kvctl/manual/reference/performance.md"
_SECTION = re.compile(r"(?<=^## Results\n\n).*?(?=\n^## )", re.M | re.S)
_HEADER = (
    "| In flight | Operation | Store | Ops/s | p50 (ms) | p99 (ms) | Server CPU (µs/op) "
    "| Client CPU (µs/op) |",
    "| --- | --- | --- | --- | --- | --- | --- | --- |",
)


def format_row(row: Row, result: Result) -> str:
    """Return one row of the table."""
    digits = 2 if result.p50_ms < 1 or row.in_flight == 1 else 1
    return (
        f"| {row.in_flight} | {row.workload} | {row.store} | {result.ops_per_s:,.0f} "
        f"| {result.p50_ms:.{digits}f} | {result.p99_ms:.{digits}f} "
        f"| {_format_cpu(result.server_cpu_us)} | {_format_cpu(result.client_cpu_us)} |"
    )


def _format_cpu(cpu_us: float) -> str:
    return f"{cpu_us:.1f}" if cpu_us < 2 else f"{cpu_us:,.0f}"


def format_report(
    results: Mapping[Row, Sequence[Result]], rounds: int, seconds: float, warm_up_s: float
) -> str:
    """Return each row's medians, followed by the conditions of the measurement."""
    rows = [
        format_row(row, Result(*map(median, zip(*results[row], strict=True))))
        for row in sorted(results, key=lambda row: (row.in_flight, WORKLOADS.index(row.workload)))
    ]
    conditions = (
        f"Each figure is the median of {rounds} runs of {seconds:g} s, after a warm-up of "
        f"{warm_up_s:g} s per row. Measured on {datetime.now(UTC):%Y-%m-%d}. "
        f"Hardware: {describe_machine()}."
    )
    note = textwrap.fill(conditions, 100, break_on_hyphens=False)
    return "\n".join([*_HEADER, *rows, "", note, ""])


def update_page(page: str, report: str) -> str:
    """Return `page` with `report` as its Results section. Raise `ValueError` if it has none."""
    section = _SECTION.search(page)
    if section is None:
        raise ValueError("the page must have a Results section, followed by another section")
    return page[: section.start()] + report + page[section.end() :]


def _describe_python() -> str:
    """Name the Python build, because one without profile-guided optimization is much slower."""
    options = sysconfig.get_config_var("CONFIG_ARGS") or ""
    if "conda-forge" in sys.version:
        build = "conda-forge's build"
    elif sys.platform == "linux" and sys.base_prefix == "/usr":
        build = f"the build in {platform.freedesktop_os_release()['PRETTY_NAME']}"
    else:
        build = "an optimized build" if "--enable-optimizations" in options else "not optimized"
    return f"Python {platform.python_version()}, {build}"


def describe_machine() -> str:
    """Describe the hardware, the operating system and the Python build."""
    cpuinfo = Path("/proc/cpuinfo")
    model = re.search(
        r"^model name\s*: (.+)", cpuinfo.read_text() if cpuinfo.exists() else "", re.M
    )
    return (
        f"{psutil.cpu_count()} CPUs ({model[1] if model else platform.machine()}), "
        f"{psutil.virtual_memory().total / 2**30:.0f} GiB of memory, {platform.system()}, "
        f"{_describe_python()}"
    )
