"""Tests for the figures in the load page's table."""

from __future__ import annotations

from msgspec.structs import replace

from kvctl.analysis.cluster_view.snapshot import LoadSample
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.pages.load import load_table
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.fixed_table import Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, THICK_LINE, WARN, node_color
from kvctl.dashboard.widgets.load_chart import trend
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    all_up,
    no_response,
    view_after,
)

NOW_MS = BEGAN_MS + 6000
LOADS = {
    "n1": (
        LoadSample(BEGAN_MS + 1000, 10, (1.0, 2.0)),
        LoadSample(BEGAN_MS + 5000, 30, (9.0,), failed=3, is_disturbed=True),
    ),
    "n2": (LoadSample(BEGAN_MS + 1000, 50, (4.0,)), LoadSample(BEGAN_MS + 5000, 40, (5.0, 6.0))),
    "n3": (LoadSample(BEGAN_MS + 1000, 7, (3.0,), failed=1),),
}


def table(text_filter: str = "") -> tuple[list[Column], dict[str, Row]]:
    """Return the table for `LOADS`, with plots of three buckets, after n3 has died."""
    view = view_after(*all_up(), no_response("n3", NOW_MS))
    nodes = {name: replace(node, load=LOADS.get(name, ())) for name, node in view.nodes.items()}
    context = RenderContext(replace(view, nodes=nodes), NOW_MS, FeedKind.LIVE, filter=text_filter)
    columns, rows = load_table(context, 3)
    return columns, {row.key: row for row in rows}


def test_each_node_has_its_own_figures_and_the_total_combines_them() -> None:
    _, rows = table()
    figures = [[row.cells[index].text for index in (1, 2, 4, 5, 6)] for row in rows.values()]
    assert figures == [
        ["faults", "", "", "", ""],
        ["total", "72", "4.0ms", "9.0ms", "4"],
        ["n1", "20", "2.0ms", "9.0ms", "3"],
        ["n2", "45", "5.0ms", "6.0ms", "0"],
        ["n3", "-", "3.0ms", "3.0ms", "1"],
        ["n4", "0", "-", "-", "0"],
        ["n5", "0", "-", "-", "0"],
    ]


def test_the_plots_of_the_nodes_use_the_scales_in_the_headings() -> None:
    columns, rows = table()
    assert (columns[3].title, columns[7].title) == ("TREND 0-50/s/node", "SLOWEST 0-9.0ms")
    plots = {key: (row.cells[3].text, row.cells[7].text) for key, row in rows.items()}
    assert plots["n1"] == (trend([10, None, 30], 3, 50), trend([2, None, 9], 3, 9))
    assert plots["n3"] == (trend([7, None, None], 3, 50), trend([3, None, None], 3, 9))
    assert plots["total"] == (trend([67, None, 70], 3, 70), trend([4, None, 9], 3, 9))
    assert plots["faults"] == (f"  {THICK_LINE}",) * 2


def test_colors_mark_faults_failures_silent_nodes_and_each_nodes_plots() -> None:
    _, rows = table()
    styles = {key: [cell.style for cell in row.cells] for key, row in rows.items()}
    assert styles["faults"][3] == WARN
    assert styles["n1"][6] == BAD != styles["n2"][6]
    assert styles["n3"][1] == DIM != styles["n2"][1]
    assert styles["n2"][0] == styles["n2"][3] == styles["n2"][7] == node_color(1)


def test_a_filter_hides_nodes_without_changing_the_total_or_the_scales() -> None:
    columns, rows = table()
    assert table("n1") == (columns, {key: rows[key] for key in ("faults", "total", "n1")})
