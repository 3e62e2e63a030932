"""The load page, which shows recent throughput and latency, and autoscaling."""

from __future__ import annotations

from typing import NamedTuple

from textual.app import ComposeResult

from kvctl.analysis.cluster_view.snapshot import ClusterView, LoadSample
from kvctl.dashboard.model.throughput_history import LoadBucket, bucket_load, summarize_recent_load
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
from kvctl.dashboard.widgets.glyphs import BAD, DIM, OK, PLAIN, THICK_LINE, WARN, node_color
from kvctl.dashboard.widgets.load_chart import (
    LATENCY_COLOR,
    chart_lines,
    format_span,
    peak_of,
    trend,
)
from kvctl.dashboard.widgets.node_rows import format_latency, node_marker
from kvctl.dashboard.widgets.wrapped_text import TextPane

COLUMNS = (
    Column("", 1),
    Column("NODE", 7),
    Column("OPS/S", 7, right=True),
    Column("TREND", 11, max_width=90),
    Column("P50", 7, right=True),
    Column("P99", 7, right=True),
    Column("FAILED", 6, right=True),
    Column("SLOWEST", 11, max_width=90),
)
TOTAL, FAULTS = "total", "faults"
CHART_TITLE = "entire cluster"
AUTOSCALE_INTERVAL_MS = 2000


class _Peaks(NamedTuple):
    """The values at the top of a row's two plots."""

    rate: float
    slowest_ms: float


def load_table(context: RenderContext, trend_width: int) -> tuple[list[Column], list[Row]]:
    """Return the columns, and the fault indicator row, the cluster total and a row for each node.

    The plots in a column share one scale, which its heading states. The exception is the total
    throughput, next to which the throughput of a single node would look flat.
    """
    history = {name: node.load for name, node in context.view.nodes.items()}
    total = bucket_load(list(history.values()), context.now_ms, trend_width)
    by_node = {
        name: bucket_load([samples], context.now_ms, trend_width)
        for name, samples in history.items()
    }
    peaks = _Peaks(
        peak_of(bucket.rate for buckets in by_node.values() for bucket in buckets),
        peak_of(bucket.slowest_ms for bucket in total),
    )
    total_peaks = peaks._replace(rate=peak_of(bucket.rate for bucket in total))
    rows = [_fault_row(total)]
    rows.append(_row(context, TOTAL, Cell(""), list(history.values()), total, total_peaks))
    for name, index in context.node_indexes.items():
        if context.matches(name):
            symbol = node_marker(context, index, node_color(index))
            rows.append(_row(context, name, symbol, [history[name]], by_node[name], peaks))
    scales = {"TREND": f"{peaks.rate:.0f}/s/node", "SLOWEST": format_latency(peaks.slowest_ms)}
    columns = [
        column._replace(title=f"{column.title} 0-{scales[column.title]}")
        if column.title in scales and peaks.rate
        else column
        for column in COLUMNS
    ]
    return columns, rows


def _fault_row(buckets: list[LoadBucket]) -> Row:
    """Return a row that marks the buckets in which a fault was active or a node was down."""
    marks = "".join(THICK_LINE if bucket.is_disturbed else " " for bucket in buckets)
    blank = Cell("")
    band = Cell(marks, WARN)
    return Row(FAULTS, (blank, Cell(FAULTS, DIM), blank, band, blank, blank, blank, band))


def _row(
    context: RenderContext,
    name: str,
    symbol: Cell,
    nodes: list[tuple[LoadSample, ...]],
    buckets: list[LoadBucket],
    peaks: _Peaks,
) -> Row:
    summary = summarize_recent_load(nodes, context.now_ms)
    rates = trend([bucket.rate for bucket in buckets], len(buckets), peaks.rate)
    slowest = trend([bucket.slowest_ms for bucket in buckets], len(buckets), peaks.slowest_ms)
    is_offline = name in context.offline
    return Row(
        name,
        (
            symbol,
            Cell(name, DIM if is_offline else "bold"),
            UNKNOWN if is_offline else Cell(f"{summary.operations_per_s:.0f}"),
            Cell(rates, symbol.style or OK),
            Cell(_format_latency(summary.p50_ms)),
            Cell(_format_latency(summary.p99_ms)),
            Cell(str(summary.failed), BAD if summary.failed else PLAIN),
            Cell(slowest, symbol.style or LATENCY_COLOR),
        ),
    )


def _format_latency(milliseconds: float | None) -> str:
    return "-" if milliseconds is None else format_latency(milliseconds)


class LoadPage(Page):
    """The page that shows load per node and for the entire cluster."""

    NAME = "load"
    LISTS_NODES = True
    SUMMARY = "throughput, latency and faults over time"
    DEFAULT_CSS = """
    LoadPage #load { height: auto; max-height: 70%; }
    LoadPage #autoscale { display: none; height: auto; }
    LoadPage #load-chart { height: 1fr; }
    """

    def compose(self) -> ComposeResult:
        yield panel("load", FixedTable(id="load"))
        yield panel("autoscaling", TextPane(id="autoscale"))
        yield panel(CHART_TITLE, TextPane(id="load-chart"))

    @property
    def cursor_node(self) -> str:
        key = self.table.cursor_key
        return "" if key in (TOTAL, FAULTS) else key

    def lookup(self, view: ClusterView) -> Lookup | None:
        """Return a query of the autoscaler's state if one is due."""
        if not self.claim_lookup(view.cluster_id, view.at_ms, AUTOSCALE_INTERVAL_MS):
            return None
        return lambda reader: reader.autoscale()

    def paint(self, context: RenderContext) -> None:
        trend_width = column_widths(COLUMNS, self.table.size.width)[-1]
        columns, rows = load_table(context, trend_width)
        # The first row marks the faults. A demo's narration leaves no room for it if it is empty.
        if self.narrated_view is not None and not rows[0].cells[-1].text.strip():
            del rows[0]
        self.table.show(columns, rows if context.view.nodes else [], "no nodes have responded yet")
        history = [node.load for node in context.view.nodes.values()]
        notes = f"trends cover the last {format_span(trend_width)}"
        if summarize_recent_load(history, context.now_ms).failed:
            # The traffic line counts a request as ok if a retry on another node succeeds.
            notes += "; FAILED includes retried attempts"
        self.table.border_title = f"load by node ({notes})"
        pane, report = self.query_one("#autoscale", TextPane), context.view.autoscale
        if self.narrated_view is not None and report is not None and report.status is None:
            report = None  # The demo is not about autoscaling.
        pane.display = report is not None
        if report is not None:
            pane.show(*autoscale_lines(report, len(context.view.nodes), context.shell), layout=True)
        chart = self.query_one("#load-chart", TextPane)
        lines = chart_lines(context, history, *chart.size)
        chart.show(*lines)
        title = CHART_TITLE if lines else ""
        if title != chart.border_title:
            chart.border_title = title
            chart.set_class(not lines, "-empty")
