"""The load page, which shows throughput and latency over the last few minutes."""

from __future__ import annotations

from textual.app import ComposeResult

from kvctl.analysis.diagrams.sparkline import sparkline
from kvctl.analysis.load_history import Step, recent_figures, steps_of
from kvctl.analysis.model.state import LoadSample
from kvctl.dashboard.pages.base import Page, panel
from kvctl.dashboard.render_context import Scene
from kvctl.dashboard.widgets.fixed_table import Cell, Column, FixedTable, Row, widths_of
from kvctl.dashboard.widgets.glyphs import (
    BAD,
    DIM,
    EMPTY,
    FULL,
    OK,
    PLAIN,
    WARN,
    color_of_node,
    sign_of_node,
)
from kvctl.dashboard.widgets.load_chart import chart_lines, span_text
from kvctl.dashboard.widgets.node_rows import milliseconds_text
from kvctl.dashboard.widgets.wrapped_text import TextPane

COLUMNS = (
    Column("", 1),
    Column("NODE", 7),
    Column("OPS/S", 7, right=True),
    Column("TREND", 11, most=90),
    Column("P50", 7, right=True),
    Column("P99", 7, right=True),
    Column("FAILED", 6, right=True),
    Column("MAX LATENCY", 11, most=90),
)
TOTAL, FAULTS = "total", "faults"


def load_rows(scene: Scene, trend: int) -> list[Row]:
    """Return the fault indicator row, the cluster total and a row for each node."""
    history = {name: node.load for name, node in scene.view.nodes.items()}
    all_buckets = steps_of(list(history.values()), scene.now_ms, trend)
    rows = [_band(all_buckets)]
    rows.append(_row(scene, TOTAL, Cell(""), list(history.values()), all_buckets))
    for name, index in scene.places.items():
        if scene.matches(name):
            samples = [history[name]]
            buckets = steps_of(samples, scene.now_ms, trend)
            symbol = Cell(sign_of_node(index), color_of_node(index))
            rows.append(_row(scene, name, symbol, samples, buckets))
    return rows


def _band(steps: list[Step]) -> Row:
    """Return a row that marks the buckets in which a fault was active or a node was down."""
    marks = "".join(
        FULL if bucket.is_disturbed else " " if bucket.rate is None else EMPTY for bucket in steps
    )
    blank = Cell("")
    band = Cell(marks, WARN if any(bucket.is_disturbed for bucket in steps) else DIM)
    return Row(FAULTS, (blank, Cell(FAULTS, DIM), blank, band, blank, blank, blank, band))


def _row(
    scene: Scene, name: str, sign: Cell, nodes: list[tuple[LoadSample, ...]], steps: list[Step]
) -> Row:
    summary = recent_figures(nodes, scene.now_ms)
    width = len(steps)
    return Row(
        name,
        (
            sign,
            Cell(name, "bold"),
            Cell(f"{summary.operations_per_s:.0f}"),
            Cell(sparkline([bucket.rate for bucket in steps], width), OK),
            Cell(_latency_text(summary.p50_ms)),
            Cell(_latency_text(summary.p99_ms)),
            Cell(str(summary.failed), BAD if summary.failed else PLAIN),
            Cell(sparkline([bucket.slowest_ms for bucket in steps], width), color_of_node(0)),
        ),
    )


def _latency_text(milliseconds: float | None) -> str:
    return "-" if milliseconds is None else milliseconds_text(milliseconds)


class LoadPage(Page):
    """The page that shows load per node and for the entire cluster."""

    NAME = "load"
    SUMMARY = "throughput, latency and faults over time"
    DEFAULT_CSS = """
    LoadPage #load { height: auto; max-height: 60%; }
    LoadPage #load-chart { height: 1fr; }
    """

    def compose(self) -> ComposeResult:
        yield panel("load", FixedTable(id="load"))
        yield panel("cluster throughput and max latency", TextPane(id="load-chart"))

    @property
    def selected_node(self) -> str:
        key = self.table.cursor_key
        return "" if key in (TOTAL, FAULTS) else key

    def paint(self, scene: Scene) -> None:
        trend_width = widths_of(COLUMNS, self.table.size.width)[-1]
        rows = load_rows(scene, trend_width) if scene.view.nodes else []
        self.table.show(COLUMNS, rows, "no nodes have responded yet")
        self.table.border_title = f"load by node (trends cover the last {span_text(trend_width)})"
        chart = self.query_one("#load-chart", TextPane)
        history = [node.load for node in scene.view.nodes.values()]
        chart.show(*chart_lines(scene, history, *chart.size))
