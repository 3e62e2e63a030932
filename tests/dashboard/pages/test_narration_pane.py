"""Tests for the pane that narrates a demo below the dashboard."""

from __future__ import annotations

import pytest
from rich.text import Text

from kvctl.dashboard.widgets.narration_pane import Narration
from tests.dashboard.dashboard_pilot import Dashboard, busy_cluster, run_dashboard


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
