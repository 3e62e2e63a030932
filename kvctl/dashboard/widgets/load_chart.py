"""Bar charts of throughput and maximum latency over time."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import groupby

from rich.text import Text

from kvctl.analysis.diagrams.sparkline import bar_chart as drawn_columns
from kvctl.analysis.load_history import BUCKET_MS, LoadBucket, bucket_load
from kvctl.analysis.model.state import LoadSample
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import DIM, LINE, OK, SEPARATOR, THICK_LINE, WARN
from kvctl.dashboard.widgets.node_rows import format_latency

SCALE_WIDTH = 9


def chart_lines(
    context: RenderContext, history: Sequence[Sequence[LoadSample]], width: int, height: int
) -> list[Text]:
    """Chart the combined throughput and latency of some nodes, in amber during faults.

    Return an empty list if there is not enough space.
    """
    chart_height = (height - 3) // 2
    if chart_height < 2:
        return []
    buckets = bucket_load(history, context.now_ms, width - SCALE_WIDTH)
    rates, slowest = [item.rate for item in buckets], [item.slowest_ms for item in buckets]
    highest = max((item or 0.0 for item in rates), default=0.0)
    longest = max((item or 0.0 for item in slowest), default=0.0)
    lines = _chart(buckets, rates, chart_height, f"{highest:.{int(0 < highest < 10)}f}/s")
    lines += [Text(), *_chart(buckets, slowest, chart_height, format_latency(longest))]
    return [*lines, *_time_axis(buckets)]


def _chart(
    buckets: list[LoadBucket], values: list[float | None], height: int, top: str
) -> list[Text]:
    lines = []
    for row, bars in enumerate(drawn_columns(values, height)):
        scale = top if row == 0 else "0" if row == height - 1 else ""
        line = Text(f"{scale:>{SCALE_WIDTH - 2}} {SEPARATOR}", DIM)
        for is_disturbed, segment in groupby(
            zip(buckets, bars, strict=True), lambda pair: pair[0].is_disturbed
        ):
            line.append("".join(block for _, block in segment), WARN if is_disturbed else OK)
        lines.append(line)
    return lines


def _time_axis(buckets: list[LoadBucket]) -> list[Text]:
    """Return a time axis with labeled ends, emphasized during faults and outages."""
    axis = Text(" " * SCALE_WIDTH)
    for is_disturbed, segment in groupby(bucket.is_disturbed for bucket in buckets):
        glyph = THICK_LINE if is_disturbed else LINE
        axis.append(glyph * len(list(segment)), WARN if is_disturbed else DIM)
    start, now = f"{format_span(len(buckets))} ago", "now"
    legend = ""
    if any(bucket.is_disturbed for bucket in buckets):
        legend = f"{THICK_LINE} fault active or node down"
    times = Text(" " * SCALE_WIDTH + start, DIM)
    times.append(f"{legend:^{max(0, len(buckets) - len(start) - len(now))}}", WARN)
    times.append(now)
    return [axis, times]


def format_span(bucket_count: int) -> str:
    """Format the duration of `bucket_count` load buckets."""
    seconds = bucket_count * BUCKET_MS / 1000
    return f"{seconds:.0f}s" if seconds < 60 else f"{seconds / 60:.1f} min"
