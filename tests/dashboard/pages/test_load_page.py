"""Tests for the parts of the load page around its table."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import AutoscaleReport
from kvctl.analysis.cluster_view.snapshot import LoadSample
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.dashboard.widgets.narration_pane import Narration, Subject
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, FakeLookups, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import NAMES, all_up

pytestmark = pytest.mark.slow

SCALING = AutoscaleDocument(
    enabled=True, running=True, added=(), load=0.92, why="", blocked=(), age_ms=2000, next_step=""
)


async def show_load(dashboard: Dashboard, sample: LoadSample) -> None:
    view = dashboard.app.view
    nodes = {**view.nodes, "n1": replace(view.nodes["n1"], load=(sample,))}
    dashboard.app.monitor.replace(replace(view, nodes=nodes))
    await dashboard.settle()


def test_the_notes_the_chart_and_the_autoscaler_appear_when_they_apply() -> None:
    reader = FakeLookups()
    reader.autoscaler = SCALING

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        page = dashboard.app.page
        chart, autoscale = page.query_one("#load-chart"), page.query_one("#autoscale")
        await dashboard.look_up()
        assert autoscale.display and "92%" in autoscale.plain
        assert page.lookup(dashboard.app.view) is None, "the next query is not due yet"
        for failed in (0, 2):
            await show_load(dashboard, LoadSample(NOW_MS - 1000, 10, (1.0,), failed=failed))
            title = str(page.table.border_title)
            assert "trends cover" in title and ("FAILED" in title) == bool(failed)
        assert chart.plain and chart.border_title and not chart.has_class("-empty")
        for key, node in (("home", ""), ("down", ""), ("down", "n1")):
            await dashboard.press(key)
            assert page.cursor_node == node

        await dashboard.pilot.resize_terminal(100, 18)
        await dashboard.settle()
        assert not (chart.plain or chart.border_title) and chart.has_class("-empty")

    run_dashboard(scenario, *all_up(), size=(100, 34), reader=reader)


def test_a_demo_omits_an_empty_row_of_faults_and_an_unused_autoscaler() -> None:
    narration = Narration()
    narration.subject = Subject("load", "")

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.action_show_page("load")
        await dashboard.settle()
        page = dashboard.app.page
        assert [row.key for row in page.table.rows] == ["total", *NAMES]
        await show_load(dashboard, LoadSample(NOW_MS - 2500, 10, (1.0,), is_disturbed=True))
        assert [row.key for row in page.table.rows] == ["faults", "total", *NAMES]
        assert not page.query_one("#autoscale").display
        for at_ms, status in enumerate((None, SCALING), NOW_MS):
            await dashboard.observe(AutoscaleReport(at_ms, status))
            assert page.query_one("#autoscale").display == (status is not None)

    run_dashboard(scenario, *all_up(), size=(100, 34), narration=narration)
