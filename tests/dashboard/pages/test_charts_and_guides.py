"""Tests for the load charts, and for the panes below the hints and conflicts tables."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import NodeResponse
from kvctl.analysis.cluster_view.snapshot import ClusterView, LoadSample
from kvctl.dashboard.charts.line_chart import axis_top, line_chart
from kvctl.dashboard.feeds.base import FeedKind
from kvctl.dashboard.render_context import RenderContext
from kvctl.dashboard.widgets.load_chart import chart_lines, trend
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import CART
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    event,
    node_response,
    put_observation,
)


def test_line_chart_draws_a_line_with_gaps_on_a_round_scale() -> None:
    assert line_chart([0, None, 8, None, 4], 5, 2, top=8) == ["  ⠉ ⣀", "⣀    "]
    assert line_chart([], 3, 1, top=1) == ["   "]
    assert [axis_top(value) for value in (0, 0.25, 57, 100, 101)] == [1, 0.1 * 3, 60, 100, 200]


def test_load_charts_are_titled_lines_whose_span_follows_the_history() -> None:
    def chart(seconds: int) -> list[str]:
        samples = [
            LoadSample(NOW_MS - 1000 * age, 57.0, (2.5,), is_disturbed=age < 10)
            for age in reversed(range(seconds))
        ]
        context = RenderContext(ClusterView(), NOW_MS, FeedKind.LIVE)
        return [line.plain for line in chart_lines(context, [samples], 100, 18)]

    lines = chart(40)
    assert len(lines) == 18 and max(map(len, lines)) == 100
    assert "throughput  latest 57/s  peak 57/s" in lines[0] and "60/s │" in lines[1]
    assert "max latency  latest 2.5ms" in lines[8]
    assert not any(line.partition("│")[2].strip() for line in lines[3:8]), "no fill below the line"
    assert lines[-2].endswith("━") and "1.0 min ago" in lines[-1]
    assert "2.0 min ago" in chart(100)[-1]
    assert trend([0, 9, None], 3, 9) == "▁▆ ", "full blocks would touch the row above"


def test_load_trends_share_one_scale_per_column() -> None:
    def poll(node: str, second: int, rate: int, took_ms: float) -> NodeResponse:
        at_ms = NOW_MS + 1000 * second
        put = replace(put_observation("cart", at_ms), took_ms=took_ms)
        return replace(node_response(node, at_ms), operations=(put,), answered=rate * second)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        rows = {row.key: row.cells for row in dashboard.app.page.table.rows}
        for column in (3, -1):
            assert [max(rows[name][column].text) for name in ("n1", "n2")] == ["▁", "▆"]
        assert "0-100/s/node" in dashboard.text and "0-417.0ms" in dashboard.text

    loads = (("n1", 2, 17.0), ("n2", 100, 417.0))
    polls = [poll(node, second, *load) for second in range(6) for node, *load in loads]
    run_dashboard(scenario, *all_up(), *polls, size=(80, 24), clock=lambda: NOW_MS + 5000)


@pytest.mark.ci
def test_load_page_says_that_failures_include_retried_attempts() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        assert "retried" not in dashboard.text
        put = replace(put_observation("cart", NOW_MS), outcome="unavailable")
        await dashboard.observe(replace(node_response("n1", NOW_MS), operations=(put,), answered=1))
        assert "FAILED includes retried attempts)" in dashboard.text

    run_dashboard(scenario, *all_up(), size=(80, 24))


@pytest.mark.ci
def test_hints_page_explains_the_selected_queue_and_lists_events() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("4")
        assert "To see hinted handoff" in dashboard.text and "no events yet" in dashboard.text
        stored = event("n4", 1, "hint_stored", at_ms=NOW_MS, target="n3", count=2, queued=12)
        await dashboard.observe(*busy_cluster()[6:], stored)
        for text in ("n4 has 12 hints for n3", "writes n3 missed", "n4 stored 2 hints for n3"):
            assert text in dashboard.text
        assert "To see hinted handoff" not in dashboard.text
        pending = node_response("n5", NOW_MS, hints=[{"target": "n3", "count": 1}])
        await dashboard.observe(node_response("n4", NOW_MS), pending)
        assert [row.key for row in dashboard.app.page.table.rows] == ["n5 n3", "n4 n3"]

    run_dashboard(scenario, *all_up(), size=(80, 24))


@pytest.mark.ci
def test_conflicts_page_previews_each_resolution_and_lists_events() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("3")
        assert ":put cart apples --blind --via n1" in dashboard.text
        await dashboard.look_up()
        await dashboard.press("right")
        lines = [" ".join(row.split()) for row in dashboard.rows]
        assert r"t keep n2:2 apple\nmilk\n" in lines
        assert r"m merge lines apple\nbread\nmilk\n" in lines
        assert "n2 has siblings for cart:7" in dashboard.text

    created = event("n2", 1, "sibling_created", key="cart:7")
    run_dashboard(scenario, *all_up(), created, reader=FakeLookups(CART))
