"""Tests that a key or value reaches the screen and the cluster exactly as it was typed."""

import pytest

from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_app, run_dashboard

pytestmark = pytest.mark.slow


def test_an_absent_key_has_its_replicas_and_a_menu_with_its_whole_name() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("colon")
        await dashboard.type("inspect user[name]")
        await dashboard.look_up()
        assert "no node has a copy" in dashboard.text
        assert [row.key for row in dashboard.app.page.table.rows] == list(replicas)
        await dashboard.press("enter")
        assert "─ user[name] ─" in dashboard.text

    run = Run()
    replicas = run.cluster.ring.owners_of(run.cluster.ring.partition_of(b"user[name]"))
    run_app(scenario, LabApp(run, paints_per_s=0), (80, 24))


def test_the_prompts_keep_spaces_and_raw_bytes() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play((r":put k $'\xff'", ("put", "k", b"\xff"), "acknowledged"))
        for opener, key in (("w", "a "), ("I", " a")):
            await dashboard.press("2", opener)
            await dashboard.type(key)
            assert dashboard.app.page.key == key
            assert dashboard.lines[1].startswith(f"'{key}'")

    run_dashboard(scenario, *busy_cluster())
