"""Tests for the figures in the load page's table."""

from kvctl.dashboard.pages.load import load_table
from kvctl.dashboard.widgets.fixed_table import Column, Row
from kvctl.dashboard.widgets.glyphs import BAD, DIM, WARN, node_color
from kvctl_node.protocol.request_counts import RequestCounts
from tests.unit.dashboard.scripted_load import (
    HEALTHY,
    REJECTING,
    SETUP,
    ScriptedLoad,
    estimated,
    served,
)


def table(text_filter: str = "") -> tuple[list[Column], dict[str, Row]]:
    """Return the table 20 seconds after some failures and the death of n3."""
    load = ScriptedLoad().run(4, n1=REJECTING, n3=RequestCounts(unknown=1))
    load.run(20, n1=served(5, 1), n2=served(100, 50))
    columns, rows = load_table(load.context(text_filter), 120)
    return columns, {row.key: row for row in rows}


def test_each_node_has_its_own_figures_and_the_total_combines_them() -> None:
    _, rows = table()
    figures = [[row.cells[index].text for index in (1, 2, 4, 5, 7)] for row in rows.values()]
    assert figures == [
        ["total", "105", "1,200", "4", "49.8ms"],
        ["n1", "5", "1,200", "0", "1.0ms"],
        ["n2", "100", "0", "0", "49.8ms"],
        ["n3", "-", "-", "4", "-"],
    ]


def test_the_plots_of_the_nodes_use_the_scales_in_the_headings() -> None:
    columns, rows = table()
    assert (columns[3].title, columns[8].title) == ("TREND 0-100/s", "LATENCY 0-49.8ms")
    for column in (3, 8):
        assert [rows[name].cells[column].text[-1] for name in ("n1", "n2", "n3")] == list("▁▆ ")


def test_a_preload_and_a_cleanup_set_no_scale() -> None:
    load = ScriptedLoad()
    for row, counts in ((SETUP, served(5000, 300)), (HEALTHY, served(100, 50))) * 2:
        load.clients(a=row).run(5, n1=counts)
    columns, _ = load_table(load.context(), 120)
    assert (columns[3].title, columns[8].title) == ("TREND 0-100/s", "LATENCY 0-49.8ms")


def test_colors_mark_failures_silent_nodes_and_each_nodes_plots() -> None:
    _, rows = table()
    styles = {key: [cell.style for cell in row.cells] for key, row in rows.items()}
    assert BAD in styles["n1"][4] and WARN in styles["n3"][5] and not styles["n2"][4]
    assert styles["n3"][1] == DIM != styles["n2"][1]
    assert styles["n2"][0] == styles["n2"][3] == styles["n2"][8] == node_color(1)


def test_a_filter_hides_nodes_without_changing_the_total_or_the_scales() -> None:
    columns, rows = table()
    assert table("n1") == (columns, {key: rows[key] for key in ("total", "n1")})


def figures_of(load: ScriptedLoad, name: str) -> list[str]:
    """Return a row's rate, rejections and median latency."""
    _, rows = load_table(load.context(), 120)
    (row,) = [row for row in rows if row.key == name]
    return [row.cells[index].text for index in (2, 4, 6)]


def test_a_figure_is_marked_if_it_is_an_estimate_and_left_out_if_it_is_unknown() -> None:
    assert figures_of(estimated("unavailable"), "n1") == ["~0", "~300", "-"]
    load = ScriptedLoad()
    assert figures_of(load, "n1") == ["-", "-", "-"]
    rate, rejected, p50 = figures_of(load.run(5, n1=served(100, 2), n2=served(100)), "n1")
    assert (rate, rejected) == ("100", "0") and 1.5 <= float(p50.removesuffix("ms")) <= 2
    assert figures_of(load.run(1, n2=served(100)), "n1")[0] == "-"
