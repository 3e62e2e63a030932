"""The chart of successes, failures and latency, and the trends in table rows.

    400/s ┤▄▄▄▄▄▄▄▄▄▄▄▄▄▄▄▄┊       ┊▄▄▄▄▄▄ 300/s ok
        0 ┤████████████████▃_______▅██████ requests
    400/s ┤_____┊__________▄▆▆▆▆▆▆▆▂______ 2,412 rejected
          └──┴ 12:00:15 ────┴ 12:00:30 ───
                ▲ kill n2  ▲ kill n3

Successes and failures are not stacked. A client retries a failed request on other nodes, so their
sum would mean nothing for a node.
"""

from collections.abc import Collection, Iterable, Sequence
from typing import NamedTuple

from rich.text import Text

from kvctl.analysis.cluster_view.snapshot import LoadSample
from kvctl.dashboard.charts.area_chart import area_chart
from kvctl.dashboard.charts.line_chart import axis_top, line_chart
from kvctl.dashboard.charts.sparkline import sparkline
from kvctl.dashboard.model.throughput_history import (
    Histories,
    LoadBucket,
    Window,
    bucket_load,
    recent_load,
    total_load,
)
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.glyphs import BAD, DIM, INFO, LINE, OK, PARTITIONED, SEPARATOR, WARN
from kvctl.dashboard.widgets.node_rows import format_count, format_latency
from kvctl.dashboard.widgets.time_axis import (
    axis_labels,
    axis_line,
    format_time_of_day,
    label_lines,
    with_guides,
)

SCALE_WIDTH, LEGEND_WIDTH, PLOT_WIDTH_MIN = 8, 17, 10
TREND_HEADROOM = 1.4
"""The top of a trend's scale relative to its peak, which leaves a gap to the row above."""
PLOT_HEADROOM = 1.1
"""The same for a plot, at least."""
SPACED_HEIGHT = 4
"""The number of lines per plot from which a blank line separates the plots."""
BURST_FACTOR, STEADY_FACTOR = 4, 1.5
"""In multiples of the usual rate: the smallest burst, and what the scale covers despite one."""
RARE_FRACTION = 0.05
"""Failures whose peak is below this fraction of their scale get no spare lines."""
FAILURE_COLORS = {"rejected": BAD, "unknown": WARN, "wrong": PARTITIONED}


def _format_rate(rate: float) -> str:
    return f"{rate:.0f}/s" if rate < 10_000 else f"{rate / 1000:.0f}k/s"


def _format_latency_tick(milliseconds: float) -> str:
    return f"{milliseconds:g}ms" if milliseconds < 1000 else f"{milliseconds / 1000:g}s"


class _Plot(NamedTuple):
    """One series of a chart."""

    values: Sequence[float | None]
    top: float
    colors: Sequence[str]
    """The color of each column."""
    legend: Sequence[Text]
    """The lines beside the plot, most important first."""
    weight: int
    """The plot's share of the height."""
    is_latency: bool = False
    height_min: int = 1


class _Series(NamedTuple):
    """The samples in a chart."""

    histories: Histories
    scaling: Histories
    """The samples that the scales must cover, which exclude a preload or a cleanup."""
    is_measured: bool
    """Whether these are the clients' requests, rather than the attempts that reached the nodes."""
    is_partial: bool = False
    """Whether a run has stopped reporting, so that the current rate is a lower bound."""


def chart_lines(context: RenderContext, size: tuple[int, int], node: str = "") -> list[Text]:
    """Chart the load of one node, or else of the cluster, and label the faults on the time axis.

    If there are more plots than lines, omit the last ones. Return no lines if two do not fit.
    """
    width, height = size
    plot_width, window = width - SCALE_WIDTH - LEGEND_WIDTH, context.load_window
    if height < 4 or plot_width < PLOT_WIDTH_MIN:
        return []
    labels = axis_labels(context.incident_marks, window, plot_width)
    guides = [label.column for label in labels]
    view, runs = context.view, () if node else context.charted_runs
    if runs:
        by_run = [run.samples for run in runs]
        is_partial = any(run.is_silent(window.end_ms) and not run.is_in_setup for run in runs)
        series = _Series(by_run, by_run, is_measured=True, is_partial=is_partial)
    else:
        by_node = [view.nodes[name].load for name in ([node] if node else view.nodes)]
        series = _Series(by_node, list(map(view.without_setup, by_node)), is_measured=False)
    plots = _outcome_plots(series, window, plot_width, guides)
    spare = height - sum(plot.height_min for plot in plots)
    footer = label_lines(labels, width - SCALE_WIDTH, max(1, spare // 2))
    room = height - 1 - max(1, len(footer))
    plots = plots[:room]
    gap = 1 if room >= SPACED_HEIGHT * len(plots) else 0
    spacer = Text(" " * SCALE_WIDTH) + with_guides(" " * plot_width, guides, [""] * plot_width)
    lines = []
    for plot, rows in zip(plots, _share_height(plots, room - gap * len(plots)), strict=True):
        lines += [spacer] * gap + _plot_lines(plot, rows, guides)
    # An empty chart has no ticks, because scrolling them would keep an idle dashboard busy.
    is_empty = not labels and not any(any(plot.values) for plot in plots)
    axis = LINE * plot_width if is_empty else axis_line(window, plot_width)
    end = "now" if context.rewound_ms is None else format_time_of_day(context.rewound_ms)
    lines.append(Text(f"{'└':>{SCALE_WIDTH}}{axis} {end}", DIM))
    return lines + [Text(" " * SCALE_WIDTH) + line for line in footer]


def _outcome_plots(
    series: _Series, window: Window, width: int, guides: Collection[int]
) -> list[_Plot]:
    """Return the plots of the successes, the failures and the latency."""
    buckets = bucket_load(series.histories, window, width)
    is_filtered = list(map(len, series.scaling)) != list(map(len, series.histories))
    scaling = bucket_load(series.scaling, window, width) if is_filtered else buckets
    recent, total = recent_load(series.histories, window), total_load(series.histories, window)
    noun = "requests" if series.is_measured else "responses"
    prefix = "~" if total.is_estimate else ""
    rate = "-" if recent.ok is None else prefix + _format_rate(recent.ok)
    steady = _without_bursts([bucket.ok for bucket in scaling], guides)
    is_lower_bound = series.is_partial and recent.ok is not None
    legend = _legend(f"{rate} ok", OK, "or more" if is_lower_bound else noun)
    ok = [bucket.ok for bucket in buckets]
    plots = [_Plot(ok, _scale_top(steady), [OK] * width, legend, weight=6)]
    if total.failed or series.is_measured:
        plots.append(_failure_plot(buckets, total, steady, series.is_measured))
    p99 = "-" if recent.p99_ms is None else format_latency(recent.p99_ms)
    scope = "ok, end to end" if series.is_measured else "of ok responses"
    legend = _legend(f"p99 {p99}", INFO, scope)
    top = axis_top(peak_of(bucket.p99_ms for bucket in scaling))
    p99_ms = [bucket.p99_ms for bucket in buckets]
    return [*plots, _Plot(p99_ms, top, [INFO] * width, legend, weight=3, is_latency=True)]


def _failure_plot(
    buckets: Sequence[LoadBucket], total: LoadSample, successes: Sequence[float], is_measured: bool
) -> _Plot:
    """Return the plot of all failures, with a line in its legend for each kind."""
    values = [bucket.failed for bucket in buckets]
    top = _scale_top(values, successes)  # On its own scale, one failure would fill the plot.
    prefix = "~" if total.is_estimate else ""
    legend = [
        Text(f"{prefix}{_format_total(count)} {kind}", f"bold {FAILURE_COLORS[kind]}")
        for kind, count in total.failures.items()
    ] or [Text("0 failed", DIM)]
    return _Plot(
        values,
        top,
        list(map(_failure_color, buckets)),
        [*legend, Text("requests" if is_measured else "attempts", DIM)],
        weight=0 if peak_of(values) < RARE_FRACTION * top else 4,
        height_min=len(legend),
    )


def _failure_color(bucket: LoadBucket) -> str:
    """Return the color of the most frequent kind, except that no wrong response is ever hidden."""
    rates = bucket.failures
    kind = "wrong" if "wrong" in rates else max(rates, key=rates.__getitem__, default="rejected")
    return FAILURE_COLORS[kind]


def _legend(figure: str, color: str, note: str) -> list[Text]:
    return [Text(figure, f"bold {color}"), Text(note, DIM)]


def _without_bursts(rates: Sequence[float | None], guides: Collection[int]) -> list[float]:
    """Return the rates that the scale must cover, given the columns of the faults and recoveries.

    A burst, as when a client catches up after a stall, would flatten the load during the incident.
    """
    busy = sorted(filter(None, rates))
    if not busy or not guides:
        return busy
    before_marks = [rates[max(0, column - 1)] for column in guides]
    usual = max(busy[len(busy) // 3], peak_of(before_marks))
    if busy[-1] <= BURST_FACTOR * usual:
        return busy
    return [rate for rate in busy if rate <= STEADY_FACTOR * usual]


def _scale_top(*series: Iterable[float | None]) -> float:
    return axis_top(max(1.0, peak_of(*series) * PLOT_HEADROOM))


def _format_total(count: int) -> str:
    return f"{count:,}" if count < 100_000 else format_count(count)


def _share_height(plots: Sequence[_Plot], height: int) -> list[int]:
    """Give each plot its minimum height if that fits, and divide the remaining lines by weight."""
    heights = [plot.height_min for plot in plots]
    if sum(heights) > height:
        heights = [1] * len(plots)
    for _ in range(height - sum(heights)):
        claims = [plot.weight / (rows + 1) for plot, rows in zip(plots, heights, strict=True)]
        heights[claims.index(max(claims))] += 1
    return heights


def _plot_lines(plot: _Plot, height: int, guides: Collection[int]) -> list[Text]:
    """Draw a plot between its scale and its legend."""
    if plot.is_latency:
        rows = line_chart(plot.values, len(plot.values), height, plot.top)
        top = _format_latency_tick(plot.top)
    else:
        rows = area_chart(plot.values, height, plot.top)
        top = _format_rate(plot.top)
    ticks = {height - 1: "0 ┤"}
    if height > 1 or any(plot.values):  # Otherwise, the top would seem to label the zero line.
        ticks[0] = f"{top} ┤"
    first = max(0, (height - plot.height_min) // 2)
    legend = {index: Text(" ") + line for index, line in enumerate(plot.legend, first)}
    return [
        Text.assemble(
            (ticks.get(index, SEPARATOR).rjust(SCALE_WIDTH), DIM),
            with_guides(row, guides, plot.colors),
            legend.get(index, ""),
        )
        for index, row in enumerate(rows)
    ]


def trend(values: Sequence[float | None], width: int, peak: float) -> str:
    """Draw a sparkline for a table row, low enough that it does not touch the row above.

    Pass the same `peak` for all rows of a column, so that their heights are comparable.
    """
    return sparkline(values, width, top=peak * TREND_HEADROOM)


def peak_of(*series: Iterable[float | None]) -> float:
    """Return the highest value in any of the series, or 0 if there is none."""
    return max((value or 0.0 for values in series for value in values), default=0.0)


def format_span(span_ms: int) -> str:
    """Format the duration of a window."""
    return f"{span_ms // 1000}s" if span_ms < 120_000 else f"{span_ms // 60_000} min"
