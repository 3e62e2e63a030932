"""Tests for the network partition dialog."""

from __future__ import annotations

import re

from textual.widgets import Static

from kvctl.dashboard.dialogs.partition import PartitionDialog, PlanPane
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import BEGAN_MS, no_response, node_response


def test_partition_is_planned_with_keys_or_mouse_and_applied_with_enter() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        def dialog() -> PartitionDialog:
            screen = dashboard.app.screen
            assert isinstance(screen, PartitionDialog)
            return screen

        def preview() -> str:
            return str(dialog().query_one("#preview", Static).render())

        await dashboard.play(
            ("X enter", ("partition", "n3,n4,n5", "n1,n2"), "(fault f1)"),
            ("X c 2 down right down 0 enter", ("partition", "n4,n5", "n1,n2"), "(fault f1)"),
            ("X c tab down right space enter", ("link", "n2>n3", {"drop": True}), "(fault f1)"),
        )
        dashboard.cluster.calls.clear()
        await dashboard.press("X", "c", "enter")
        assert not dialog().pane.plan.links(), "an empty plan keeps the dialog open"
        pane = dialog().pane
        for group in (2, 0, 1):
            await dashboard.pilot.click(PlanPane, offset=(8 + 3 * group + 1, 5))
            assert pane.plan.groups["n4"] == group
        await dashboard.pilot.click(PlanPane, offset=(8 + 3 * 3 + 1 + 5 * 2, 2))
        assert pane.plan.links() == {("n1", "n3")}
        x = dashboard.app.screen.query_one("#dialog-keys").render_line(1).text.index("c clear")
        await dashboard.pilot.click("#dialog-keys", offset=(x, 1))
        await dashboard.until(lambda: not pane.plan.links())
        await dashboard.press("h", "r", "k", "escape")
        assert dashboard.cluster.calls == [], "Escape and page keys must not act"

        # The preview tracks the cluster's state, and a partition that loses a quorum needs a second
        # confirmation.
        await dashboard.press("X", "i")
        assert "n2,n3,n4,n5 can read and write all keys" in preview()
        await dashboard.observe(no_response("n5", BEGAN_MS + 2900))
        assert "n2,n3,n4 can write all keys" in preview()
        strict = {"n": 3, "r": 2, "w": 3, "mode": "strict"}
        await dashboard.observe(node_response("n1", BEGAN_MS + 2950, quorum=strict))
        assert re.search(r" [1-9]\d* with no write quorum", preview())
        await dashboard.press("enter")
        assert "would have no write quorum" in dashboard.text
        await dashboard.play(("enter", None, "canceled"))

    run_dashboard(scenario, *busy_cluster())


def test_a_paint_while_the_dialog_is_opening_does_not_crash() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.action_partition()
        dashboard.app.page.revision += 1
        await dashboard.settle()
        assert "kvctl partition n3,n4,n5 n1,n2" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))
