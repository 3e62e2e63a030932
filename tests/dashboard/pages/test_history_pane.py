"""Tests for scrolling the history of a key while it is being written."""

import re

import pytest

from kvctl.analysis.keys.key_log import KeyHistory
from kvctl.dashboard.widgets.history_pane import ENTRIES_MAX, HistoryPane
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
    shown_in,
)

pytestmark = pytest.mark.slow


def test_a_full_history_stays_put_until_it_is_scrolled_to_the_end() -> None:
    reader = FakeLookups()

    async def scenario(dashboard: Dashboard) -> None:
        async def show(count: int) -> list[str]:
            reader.history = KeyHistory([(NOW_MS, f"write #{n}.") for n in range(1, count + 1)])
            await dashboard.look_up()
            return re.findall(r"#\d+\.", shown_in(dashboard, dashboard.app.query_one(HistoryPane)))

        await dashboard.press("w")
        await dashboard.type("k")
        await dashboard.look_up()
        assert f"#{ENTRIES_MAX - 1}." in await show(ENTRIES_MAX - 1)
        await dashboard.press("tab")
        pane = dashboard.app.query_one(HistoryPane)
        pane.scroll_to(y=30, animate=False)
        before = await show(ENTRIES_MAX - 1)
        assert "#31." in before
        for count in (ENTRIES_MAX, ENTRIES_MAX + 1, 3 * ENTRIES_MAX):
            assert await show(count) == before
        assert "newer entries" in dashboard.text
        pane.scroll_end(animate=False)
        await dashboard.settle()
        assert f"#{3 * ENTRIES_MAX}." in await show(3 * ENTRIES_MAX)
        assert "newer entries" not in dashboard.text

    run_dashboard(scenario, *busy_cluster(), reader=reader)
