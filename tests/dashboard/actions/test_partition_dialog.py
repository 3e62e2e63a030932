"""Tests for the network partition dialog."""

import re

import pytest
from textual.widgets import Static

from kvctl.dashboard.dialogs.partition import PartitionDialog
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import (
    BEGAN_MS,
    NAMES,
    cut_fault,
    no_response,
    node_response,
)


@pytest.mark.ci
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
            ("X space down down left enter", ("partition", "n1,n4,n5", "n2,n3"), "(fault f1)"),
            ("X c 2 down right down 0 enter", ("partition", "n4,n5", "n1,n2"), "(fault f1)"),
            ("X c tab down right space enter", ("link", "n2>n3", {"drop": True}), "(fault f1)"),
        )
        dashboard.cluster.calls.clear()
        await dashboard.press("X", "c", "enter")
        assert not dialog().pane.plan.links(), "an empty plan keeps the dialog open"
        pane = dialog().pane
        for group in (2, 1):
            await dashboard.click("● n4")
            assert pane.plan.groups["n4"] == group
        await dashboard.click("tab links")
        await dashboard.pilot.click(pane, offset=(9 + 5 * 2, 0))
        assert pane.plan.links() == {("n1", "n3")}
        await dashboard.click("c clear")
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
        assert re.search(r" [1-9]\d* of 64 ranges would have no write quorum", preview())
        await dashboard.press("enter")
        assert "would have no write quorum" in dashboard.text
        await dashboard.play(("enter", None, "canceled"))

    run_dashboard(scenario, *busy_cluster())


def test_the_dialog_predicts_the_confirmation_and_the_letters_and_colors_of_the_result() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("X")
        assert re.search(r"Side A +│ Side B", dashboard.text) and "sender" not in dashboard.text
        assert "○ n3 " in dashboard.text
        await dashboard.click("● n4")  # Now n1, n2 and n4 are the larger side.
        assert re.search(r"Side A +│ Side B", dashboard.text)
        colors = [dashboard.style_of(f"Side {letter}").color for letter in "AB"]
        preview = str(dashboard.app.screen.query_one("#preview", Static).render())
        await dashboard.click("enter apply")
        consequences = str(dashboard.app.screen.query_one("#consequences", Static).render())
        assert "no read quorum" in consequences
        assert all(line in preview for line in consequences.splitlines())

        await dashboard.press("y")
        links = [(left, right) for left in ("n1", "n2", "n4") for right in ("n3", "n5")]
        fault = cut_fault(*links, *(link[::-1] for link in links))
        up = (name for name in NAMES if name != "n3")
        await dashboard.observe(*(node_response(n, BEGAN_MS + 2950, faults=[fault]) for n in up))
        assert [dashboard.style_of(text).color for text in ("n5 A", "n4 B")] == colors

    run_dashboard(scenario, *busy_cluster(), no_response("n3", BEGAN_MS + 2900))


@pytest.mark.ci
def test_a_paint_while_the_dialog_is_opening_does_not_crash() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.action_partition()
        dashboard.app.page.revision += 1
        await dashboard.settle()
        assert "kvctl partition n3,n4,n5 n1,n2" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), size=(80, 24))
