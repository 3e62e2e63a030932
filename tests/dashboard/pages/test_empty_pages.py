"""Tests that a page without rows says why it has none."""

import pytest

from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeLookups, run_dashboard, shown_in
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, all_up, no_response

pytestmark = pytest.mark.slow


def test_each_page_tells_missing_data_from_a_filter_without_matches() -> None:
    reasons = {
        "overview": "no nodes",
        "nodes": "no nodes",
        "conflicts": "scanning",
        "merkle": "no node pairs",
        "timeline": "no events",
        "logs": "loading",
    }

    async def scenario(dashboard: Dashboard) -> None:
        app = dashboard.app
        for name, reason in reasons.items():
            app.action_show_page(name)
            await dashboard.settle()
            assert reason in shown_in(dashboard, app.page.table), name
            app.navigator.set_filter("zebra")
            await dashboard.settle()
            assert "no matches for 'zebra'" in shown_in(dashboard, app.page.table), name
            app.navigator.set_filter("")
        for name in ("vnodes", "load"):
            app.action_show_page(name)
            await dashboard.settle()
            assert "no node" in shown_in(dashboard, app.page.table), name

    run_dashboard(scenario, size=(100, 24))


def test_a_failed_scan_is_not_shown_as_the_absence_of_siblings() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("3")
        page = dashboard.app.page
        await dashboard.look_up()
        assert "no keys have siblings" in shown_in(dashboard, page.table)
        page.on_lookup_failed(UnavailableError("timed out"))
        await dashboard.settle()
        assert "no results" in shown_in(dashboard, page.table) and "timed out" in dashboard.text
        assert dashboard.style_of("timed out").color != dashboard.style_of("no results").color

    run_dashboard(scenario, *all_up(), size=(80, 20), reader=FakeLookups())


def test_hints_are_absent_only_on_the_nodes_that_respond() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        def message() -> str:
            return shown_in(dashboard, dashboard.app.page.table)

        await dashboard.press("4")
        assert "no pending hints" in message() and "responding" not in message()
        introduction = dashboard.app.page.query_one("#hint-queue")
        assert introduction.border_title == "hinted handoff" and "replica" in introduction.plain
        await dashboard.observe(no_response("n2", NOW_MS))
        assert "on the responding nodes" in message() and "n2" in message()
        await dashboard.observe(*(no_response(name, NOW_MS) for name in NAMES))
        assert "unknown" in message()

    run_dashboard(scenario, *all_up(), size=(100, 24), reader=FakeLookups())
