"""Tests for the pane that narrates a demo below the dashboard."""

from __future__ import annotations

from unittest import mock

import pytest
from rich.text import Text

from kvctl.dashboard.widgets.narration_pane import CONTINUE_HINT, Narration, Subject
from kvctl.demos.dashboard_reporter import DashboardReporter
from kvctl.demos.dashboard_views import parse_view
from kvctl.demos.library import load_bundled_scenario
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    all_up,
    cluster_observation,
    node_response,
    partitioned,
)


@pytest.mark.sample(every=2)
@pytest.mark.parametrize("size", [(80, 24), (120, 35)], ids=str)
def test_the_narration_stays_visible_while_long_output_scrolls(size: tuple[int, int]) -> None:
    narration = Narration()
    narration.add_lines(Text("First paragraph."), Text("Second paragraph."), Text("$ kvctl scan"))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "$ kvctl scan" in dashboard.text)
        assert "First paragraph." in dashboard.text and "Second paragraph." in dashboard.text
        narration.add_lines(*(Text(f"output {number:02}") for number in range(30)))
        await dashboard.until(lambda: "output 29" in dashboard.text)
        assert "First paragraph." in dashboard.text and "Second paragraph." in dashboard.text
        assert "output 00" not in dashboard.text
        assert dashboard.header.startswith("LIVE") and "● up" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), size=size, narration=narration)


@pytest.mark.ci
def test_a_step_about_gossip_shows_the_whole_matrix() -> None:
    narration = Narration()
    narration.subject = Subject("overview", "gossip")
    narration.add_lines(*[Text("output")] * 20)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "output" in dashboard.text)
        await dashboard.until(lambda: dashboard.text.count("self") == 5)

    cut = partitioned(NOW_MS - 500, since_ms=NOW_MS - 900)
    run_dashboard(scenario, *all_up(), *cut, narration=narration, size=(80, 24))


@pytest.mark.ci
def test_a_click_on_the_hint_continues_the_demo() -> None:
    narration = Narration()
    narration.hint = CONTINUE_HINT

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: CONTINUE_HINT in dashboard.text)
        with mock.patch.object(narration, "proceed") as proceed:
            await dashboard.click(CONTINUE_HINT)
            await dashboard.until(lambda: proceed.called)

    run_dashboard(scenario, *all_up(), narration=narration)


@pytest.mark.slow
def test_n_continues_the_demo_on_the_page_that_also_uses_that_key() -> None:
    narration = Narration()
    narration.subject, narration.hint = Subject("merkle"), CONTINUE_HINT

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: dashboard.app.page.NAME == "merkle")
        await dashboard.press("n")
        proceed.assert_called_once()

    with mock.patch.object(narration, "proceed") as proceed:
        run_dashboard(scenario, *all_up(), narration=narration)


@pytest.mark.parametrize(
    ("demo", "command", "expected"),
    [
        ("storage", "kvctl get $cart --explain", ("commit log", "memtable", "SSTables", "Bloom")),
        ("capacity", "kvctl node set n5 --capacity 2", ("ranges replicated on n5",)),
        ("two-observers", "kvctl gossip --heartbeats", ("7 own",)),
        ("quorums", "kvctl get $price -r 1 --via $b", ("recent requests",)),
        ("quorums", "kvctl where $price", ("$price  n",)),
    ],
)
def test_a_small_screen_shows_what_a_step_is_about(
    demo: str, command: str, expected: tuple[str, ...]
) -> None:
    narration, played = Narration(), load_bundled_scenario(demo)
    reporter = DashboardReporter(narration, played)
    step = next(step for step in played.steps if step.run == command)
    if step.dashboard:
        reporter.on_view(*parse_view(step.dashboard))
    reporter.on_command(command, 0)
    narration.add_lines(*[Text("output")] * 20)
    single_node = [cluster_observation(("n1",), n=1, r=1, w=1), node_response("n1", NOW_MS)]

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "output" in dashboard.text)
        await dashboard.until(lambda: all(text in dashboard.text for text in expected))

    observations = single_node if played.cluster.nodes == 1 else all_up()
    run_dashboard(scenario, *observations, narration=narration, size=(80, 24))
