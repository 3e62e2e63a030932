"""Line charts of throughput, maximum latency and other values over time."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import groupby

from rich.text import Text

from kvctl.analysis.cluster_view.snapshot import LoadSample
from kvctl.dashboard.charts.line_chart import axis_top, line_chart
from kvctl.dashboard.charts.sparkline import sparkline
from kvctl.dashboard.model.throughput_history import BUCKET_MS, LoadBucket, bucket_load
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import DIM, INFO, LINE, OK, SEPARATOR, THICK_LINE, WARN
from kvctl.dashboard.widgets.node_rows import format_latency

SCALE_WIDTH = 9
LATENCY_COLOR = INFO
BUCKETS_MIN = 30
"""The shortest time span of a chart, in buckets. The span grows with the history."""
TREND_HEADROOM = 1.4
"""The top of a trend's scale relative to its peak, which leaves a gap to the row above."""
_MIDDLE_TICK_HEIGHT = 5


def chart_lines(
    context: RenderContext, history: Sequence[Sequence[LoadSample]], width: int, height: int
) -> list[Text]:
    """Chart the combined throughput and latency of some nodes, and mark faults on the time axis.

    If only one plot fits, omit the latency. Return an empty list if none does.
    """
    has_latency, plot_width = height >= 8, width - SCALE_WIDTH
    plot_height = (height - 4) // 2 if has_latency else height - 3
    if plot_height < 2 or plot_width < 1:
        return []
    buckets = bucket_load(history, context.now_ms, plot_width)
    unused = next((i for i, item in enumerate(buckets) if item.rate is not None), len(buckets))
    buckets = buckets[-BUCKETS_MIN * max(1, -((unused - len(buckets)) // BUCKETS_MIN)) :]
    rates, slowest = [item.rate for item in buckets], [item.slowest_ms for item in buckets]
    size = (width, plot_height)
    latency = _titled_chart("max latency", slowest, format_latency, LATENCY_COLOR, size)
    return [
        *_titled_chart("throughput", rates, _format_rate, OK, size),
        *(latency if has_latency else ()),
        *_time_axis(buckets, plot_width),
    ]


def _titled_chart(
    title: str,
    values: Sequence[float | None],
    format_value: Callable[[float], str],
    color: str,
    size: tuple[int, int],
) -> list[Text]:
    """Return a line with the title and the latest and peak values, then a plot of `size`."""
    width, height = size
    peak = peak_of(values)
    latest = "-" if not values or values[-1] is None else format_value(values[-1])
    figures = f"  latest {latest}  peak {format_value(peak)}"
    lines = [Text.assemble(" " * SCALE_WIDTH, (title, f"bold {color}"), (figures, DIM))]
    top = axis_top(peak)
    ticks = {0: format_value(top), height - 1: "0"}
    if height >= _MIDDLE_TICK_HEIGHT and height % 2 and top % 2 == 0:
        ticks[height // 2] = format_value(top / 2)
    for row, dots in enumerate(line_chart(values, width - SCALE_WIDTH, height, top)):
        scale = f"{ticks.get(row, ''):>{SCALE_WIDTH - 2}} {SEPARATOR}"
        lines.append(Text.assemble((scale, DIM), (dots, color)))
    return lines


def trend(values: Sequence[float | None], width: int, peak: float) -> str:
    """Draw a sparkline for a table row, low enough that it does not touch the row above.

    Pass the same `peak` for all rows of a column, so that their heights are comparable.
    """
    return sparkline(values, width, top=peak * TREND_HEADROOM)


def peak_of(*series: Iterable[float | None]) -> float:
    """Return the highest value in any of the series, or 0 if there is none."""
    return max((value or 0.0 for values in series for value in values), default=0.0)


def _format_rate(rate: float) -> str:
    return f"{rate:.{int(0 < rate < 10)}f}/s" if rate < 100_000 else f"{rate / 1000:.0f}k/s"


def _time_axis(buckets: list[LoadBucket], width: int) -> list[Text]:
    """Return a time axis with labeled ends, emphasized during faults and outages."""
    axis = Text(" " * SCALE_WIDTH)
    columns = (buckets[x * len(buckets) // width].is_disturbed for x in range(width))
    for is_disturbed, segment in groupby(columns):
        glyph = THICK_LINE if is_disturbed else LINE
        axis.append(glyph * len(list(segment)), WARN if is_disturbed else DIM)
    start, now = f"{format_span(len(buckets))} ago", "now"
    legend = ""
    if any(bucket.is_disturbed for bucket in buckets):
        legend = f"{THICK_LINE} fault active or node down"
    times = Text(" " * SCALE_WIDTH + start, DIM)
    times.append(f"{legend:^{max(0, width - len(start) - len(now))}}", WARN)
    times.append(now)
    return [axis, times]


def format_span(bucket_count: int) -> str:
    """Format the duration of `bucket_count` load buckets."""
    seconds = bucket_count * BUCKET_MS / 1000
    return f"{seconds:.0f}s" if seconds < 60 else f"{seconds / 60:.1f} min"
