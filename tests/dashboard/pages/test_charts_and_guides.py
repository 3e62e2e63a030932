"""Tests for the basic charts, and for the panes below the hints and conflicts tables."""

import pytest

from kvctl.dashboard.charts.area_chart import area_chart
from kvctl.dashboard.charts.line_chart import axis_top, line_chart
from kvctl.dashboard.widgets.load_chart import trend
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.dashboard.pages.readers import CART
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, event, node_response


def test_line_chart_draws_a_line_with_gaps_on_a_round_scale() -> None:
    assert line_chart([0, None, 8, None, 4], 5, 2, top=8) == ["  ⠉ ⣀", "⣀    "]
    assert line_chart([], 3, 1, top=1) == ["   "]
    assert [axis_top(value) for value in (0, 0.25, 57, 100, 101)] == [1, 0.1 * 3, 60, 100, 200]


def test_area_chart_tells_a_gap_from_zero_and_from_a_small_value() -> None:
    assert area_chart([None, 0, 0.01, 8, 12, 99], 2, top=16) == ["    ▄↑", " _▁███"]


def test_a_trend_does_not_touch_the_row_above() -> None:
    assert trend([0, 9, None], 3, 9) == "▁▆ "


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
