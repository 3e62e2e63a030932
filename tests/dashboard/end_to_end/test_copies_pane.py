"""Tests for the pane that shows each node's copy of a key."""

from __future__ import annotations

import pytest

from kvctl.api import Cluster
from kvctl.dashboard.app import KvctlApp
from kvctl.lab.steps.session import Run
from kvctl.lab.tui.app import LabApp
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_app
from tests.dashboard.end_to_end.test_browser_and_traffic import press_until, run_on
from tests.dashboard.scripted_feed import ScriptedFeed

pytestmark = pytest.mark.slow


def test_the_lab_shows_a_write_spreading_and_takes_no_step() -> None:
    run = Run(None, ["put [b]cart [red]x --blind --via n1"])

    async def scenario(lab: Dashboard) -> None:
        await lab.press("colon")
        await lab.type("inspect [b]cart")
        await lab.until(lambda: lab.text.count("lacks n1:1") == 2)
        assert "copies of [b]cart" in lab.text and "STORED IN" not in lab.text
        assert len(run.history) == 1
        await lab.press("a")
        await lab.until(lambda: lab.text.count("[red]x  up to date") == 3)
        await lab.press("escape")
        assert "COMPARISON" not in lab.text

    run_app(scenario, LabApp(run, paints_per_s=0), (80, 24))


@pytest.mark.ci
def test_the_conflicts_page_opens_the_pane_by_key_and_by_menu() -> None:
    run = Run(None, ["put k a --blind --via n1", "put k b --blind --via n2", "settle"])

    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await lab.look_up()
        for keys in ("I", "escape enter I"):
            await press_until(lab, keys, "COMPARISON")

    run_app(scenario, LabApp(run, paints_per_s=0))


@pytest.mark.ci
def test_a_replay_says_that_it_has_no_records() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.query_one("#operations").focus()
        await press_until(dashboard, "enter I", "a recording does not contain")
        assert "copies of user:" in dashboard.text

    run_app(scenario, KvctlApp(ScriptedFeed(*busy_cluster()), clock=lambda: NOW_MS, paints_per_s=0))


@pytest.mark.ci
def test_the_key_browser_opens_the_pane_which_follows_a_hint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b", "bread")
        await press_until(dashboard, "I", "hint for n3")
        assert "(no copy)" in dashboard.text
        cluster.start("n3")
        await dashboard.until(lambda: dashboard.text.count("up to date") == 3)

    with Cluster(nodes=3) as cluster, cluster.client() as client:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        cluster.kill("n3")
        client.put("cart", "bread")
        run_on(cluster, scenario)
