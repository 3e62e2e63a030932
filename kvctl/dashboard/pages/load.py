"""The load page, which shows how requests fared during faults, and autoscaling."""

from collections.abc import Mapping, Sequence

from textual.app import ComposeResult
from textual.widget import Widget

from kvctl.analysis.cluster_view.snapshot import ClusterView
from kvctl.analysis.timeline.incident_cost import name_clients
from kvctl.dashboard.model.throughput_history import (
    Histories,
    LoadBucket,
    bucket_load,
    recent_load,
    total_load,
)
from kvctl.dashboard.pages.base import Lookup, Page, panel
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.autoscale_pane import autoscale_lines
from kvctl.dashboard.widgets.fixed_table import (
    UNKNOWN,
    Cell,
    Column,
    FixedTable,
    Row,
    column_widths,
)
from kvctl.dashboard.widgets.glyphs import BAD, DIM, PLAIN, WARN, node_color
from kvctl.dashboard.widgets.load_chart import chart_lines, format_span, peak_of, trend
from kvctl.dashboard.widgets.load_headline import load_headlines
from kvctl.dashboard.widgets.node_rows import format_latency, node_marker
from kvctl.dashboard.widgets.time_axis import format_time_of_day
from kvctl.dashboard.widgets.wrapped_text import TextPane

COLUMNS = (
    Column("", 1),
    Column("NODE", 7),
    Column("OK/S", 6, right=True),
    Column("TREND", 20, max_width=90),
    Column("REJECTED", 9, right=True),
    Column("UNKNOWN", 7, right=True),
    Column("P50", 7, right=True),
    Column("P99", 7, right=True),
    Column("LATENCY", 20, max_width=90, optional=True),
)
TOTAL = "total"
NARRATED_HEIGHT_MIN = 22
"""Below this height, a demo gives the table's lines to the chart, unless it is autoscaling."""
LINES_PER_HEADLINE = 3
"""The height of the chart's pane for each line of headlines."""
AUTOSCALE_INTERVAL_MS = 2000


def load_table(context: RenderContext, table_width: int) -> tuple[list[Column], list[Row]]:
    """Return the columns, and a row for the cluster total and for each node.

    The plots in a column share one scale, which its heading states. The total has no plots, because
    the chart shows it. While the chart has the clients' figures, the nodes' total is left out,
    because it would seem to contradict them.
    """
    titles = [column.title for column in COLUMNS]
    widths = dict(zip(titles, column_widths(COLUMNS, table_width), strict=True))
    history = {name: node.load for name, node in context.view.nodes.items()}
    buckets = {
        name: bucket_load([samples], context.load_window, widths["TREND"])
        for name, samples in history.items()
    }
    rates = {name: [bucket.ok for bucket in buckets[name]] for name in history}
    latencies = {name: [bucket.p99_ms for bucket in buckets[name]] for name in history}
    peak_rate, peak_ms = _trend_peaks(context, buckets, widths["TREND"])
    rows = []
    if not context.charted_runs:
        rows.append(_row(context, TOTAL, Cell(""), list(history.values()), ("", "")))
    for name, index in context.node_indexes.items():
        if context.matches(name):
            symbol = node_marker(context, index, node_color(index))
            trends = (
                trend(rates[name], widths["TREND"], peak_rate),
                trend(latencies[name], widths["LATENCY"], peak_ms),
            )
            rows.append(_row(context, name, symbol, [history[name]], trends))
    scales = {"TREND": f"{peak_rate:.0f}/s", "LATENCY": format_latency(peak_ms)}
    columns = [
        column._replace(title=f"{column.title} 0-{scales[column.title]}")
        if column.title in scales and peak_rate
        else column
        for column in COLUMNS
    ]
    return columns, rows


def _trend_peaks(
    context: RenderContext, buckets: Mapping[str, Sequence[LoadBucket]], width: int
) -> tuple[float, float]:
    """Return the highest rate and p99 of any node, apart from a preload or a cleanup."""
    scaling: list[LoadBucket] = []
    for name, node in context.view.nodes.items():
        samples = context.view.without_setup(node.load)
        is_filtered = len(samples) < len(node.load)
        scaling += (
            bucket_load([samples], context.load_window, width) if is_filtered else buckets[name]
        )
    return peak_of(bucket.ok for bucket in scaling), peak_of(bucket.p99_ms for bucket in scaling)


def _row(
    context: RenderContext, name: str, symbol: Cell, histories: Histories, trends: tuple[str, str]
) -> Row:
    recent = recent_load(histories, context.load_window)
    total = total_load(histories, context.load_window)
    rate_trend, latency_trend = trends
    is_offline = name in context.offline
    prefix = "~" if total.is_estimate else ""
    rate = None if is_offline else recent.ok

    def failures(count: int, color: str) -> Cell:
        if not any(histories) or (is_offline and not count):
            return UNKNOWN
        return Cell(f"{prefix}{count:,}", f"bold {color}" if count else PLAIN)

    return Row(
        name,
        (
            symbol,
            Cell(name, DIM if is_offline else "bold"),
            UNKNOWN if rate is None else Cell(f"{prefix}{rate:.0f}"),
            Cell(rate_trend, symbol.style),
            failures(total.counts.rejected, BAD),
            failures(total.counts.unknown, WARN),
            Cell(_format_latency(recent.p50_ms)),
            Cell(_format_latency(recent.p99_ms)),
            Cell(latency_trend, symbol.style),
        ),
    )


def _format_latency(milliseconds: float | None) -> str:
    return "-" if milliseconds is None else format_latency(milliseconds)


class LoadPage(Page):
    """The page that shows load per node and for the entire cluster."""

    NAME = "load"
    LISTS_NODES = True
    SUMMARY = "requests, failures and latency over time"
    DEFAULT_CSS = """
    LoadPage #load { height: auto; max-height: 40%; }
    LoadPage #load.-collapsed { height: 0; }
    LoadPage #autoscale { display: none; height: auto; }
    LoadPage #load-chart { height: 1fr; }
    """

    def compose(self) -> ComposeResult:
        yield panel("requests", TextPane(id="load-chart"))
        yield panel("autoscaling", TextPane(id="autoscale"))
        yield panel("by node", FixedTable(id="load"))

    @property
    def cursor_node(self) -> str:
        key = self.table.cursor_key
        return "" if key == TOTAL else key

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Return a query of the autoscaler's state if one is due."""
        if not self.claim_lookup(view.cluster_id, view.at_ms, AUTOSCALE_INTERVAL_MS):
            return None
        return lambda reader: reader.autoscale()

    def paint(self, context: RenderContext) -> None:
        view = context.view
        columns, rows = load_table(context, self.table.size.width)
        self.table.show(columns, rows if view.nodes else [], "no nodes have responded yet")
        period = f"in the last {format_span(context.load_window.span_ms)}"
        if (since_ms := context.counted_since_ms) is not None:
            period = f"since {format_time_of_day(since_ms)}"
        _set_title(self.table, f"inside each node: attempts that reached it {period}, with retries")
        pane = self.query_one("#autoscale", TextPane)
        status = None if view.autoscale is None else view.autoscale.status
        pane.display = status is not None
        if status is not None:
            pane.show(*autoscale_lines(status, len(view.nodes), context.shell), layout=True)
        is_crowded = self.narrated_view is not None and self.size.height < NARRATED_HEIGHT_MIN
        is_collapsed = is_crowded and status is None  # Hiding the table would take its focus.
        self.table.set_class(is_collapsed, "-collapsed").set_class(not is_collapsed, "panel")
        self._paint_chart(context)

    def _paint_chart(self, context: RenderContext) -> None:
        chart = self.query_one("#load-chart", TextPane)
        (width, height), window, runs = chart.size, context.load_window, context.charted_runs
        headlines = load_headlines(context, max(1, height // LINES_PER_HEADLINE), width)
        chart.show(*headlines, *chart_lines(context, (width, height - len(headlines))))
        subject = f"requests from {name_clients(runs)}" if runs else "the nodes' responses"
        title = f"{subject} in the last {format_span(window.span_ms)}"
        histories = [node.load for node in context.view.nodes.values()]
        if not runs and total_load(histories, window).is_estimate:
            title += " (~ is an estimate from a sample of the requests)"
        _set_title(chart, title)


def _set_title(pane: Widget, title: str) -> None:
    if title != pane.border_title:  # Setting it redraws the pane.
        pane.border_title = title
