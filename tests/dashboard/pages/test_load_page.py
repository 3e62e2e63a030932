"""Tests for the parts of the load page around its table."""

from pathlib import Path

import pytest

from kvctl.analysis.cluster_view.observation import AutoscaleReport
from kvctl.cluster.state.autoscale import AutoscaleDocument
from kvctl.dashboard.widgets.narration_pane import Narration, Subject
from kvctl.processes.client_load import ClientLoad
from tests.dashboard.dashboard_pilot import Dashboard, FakeLookups, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import all_up
from tests.unit.dashboard.scripted_load import IDLE, SERVING, ScriptedLoad, estimated, outage

pytestmark = pytest.mark.slow

SCALING = AutoscaleDocument(
    enabled=True, running=True, added=(), load=0.92, why="", blocked=(), age_ms=2000, next_step=""
)


def test_the_autoscaler_is_shown_only_while_it_is_on() -> None:
    reader = FakeLookups()
    reader.autoscaler = SCALING

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        page = dashboard.app.page
        autoscale = page.query_one("#autoscale")
        await dashboard.look_up()
        assert autoscale.display and "92%" in autoscale.plain
        assert page.lookup(dashboard.app.view) is None, "the next query is not due yet"
        await dashboard.observe(AutoscaleReport(dashboard.app.view.autoscale.at_ms + 1, None))
        assert not autoscale.display

    run_dashboard(scenario, *all_up(), size=(100, 34), reader=reader)


def test_a_small_screen_shows_an_outage_a_minute_later() -> None:
    load = outage().run(60, n1=SERVING, n2=SERVING, n3=SERVING)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        for text in ("kill n2", "kill n3", "start n2,n3", "3,000 rejected", "cost unknown"):
            assert text in dashboard.text
        chart = dashboard.app.page.query_one("#load-chart")
        assert (
            chart.border_title.startswith("the nodes' responses") and "~" not in chart.border_title
        )
        assert "in the last 90s" in dashboard.app.page.table.border_title
        for key, node in (("home", ""), ("down", "n1")):
            await dashboard.press(key)
            assert dashboard.app.page.cursor_node == node

    run_dashboard(scenario, *load.observations, size=(80, 24), clock=lambda: load.now_ms)


def test_a_demo_on_a_small_screen_gives_the_entire_page_to_the_chart() -> None:
    narration, load = Narration(), outage()
    narration.subject = Subject("load", "")

    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.action_show_page("load")
        await dashboard.until(
            lambda: "kill n2" in dashboard.text and "each node" not in dashboard.text
        )
        await dashboard.resize(120, 50)
        await dashboard.until(lambda: "REJECTED" in dashboard.text)

    run_dashboard(scenario, *load.observations, size=(80, 24), narration=narration)


def test_the_chart_and_the_timeline_say_whose_requests_failed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    load = ScriptedLoad().clients(T={"rejected": 2, "unknown": 1}).run(5, n1=IDLE, n2=IDLE, n3=IDLE)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        for text in ("requests from T in the last 10s", "15 of 15 requests failed", "10 rejected"):
            assert text in dashboard.text
        assert [row.key for row in dashboard.app.page.table.rows] == ["n1", "n2", "n3"]
        await dashboard.press("6", "v")
        assert "15 requests from T failed within 5s, ongoing" in dashboard.text
        assert "counted by the clients: 10 rejected, 5 unknown" in dashboard.text
        await dashboard.press("v", "E", "enter")
        assert "10 rejected, 5 unknown" in dashboard.text, "the menu has them too"

    run_dashboard(scenario, *load.observations, size=(80, 24), clock=lambda: load.now_ms)
    assert "15 requests from T failed" in Path("kvctl-timeline-demo.svg").read_text()


def test_the_title_explains_estimates_only_while_the_chart_has_them() -> None:
    load = estimated("ok")

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("8")
        chart = dashboard.app.page.query_one("#load-chart")
        assert "estimate" in chart.border_title
        assert "since" in dashboard.app.page.table.border_title, "the history is still short"
        await dashboard.observe(ClientLoad(load.now_ms, 1000, "a", "bench", True, ok=5))
        assert "bench" in chart.border_title and "estimate" not in chart.border_title

    run_dashboard(scenario, *load.observations, size=(80, 24), clock=lambda: load.now_ms)
