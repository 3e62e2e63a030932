"""Tests for the application's timers."""

import asyncio
from unittest.mock import AsyncMock

import pytest
from textual.widget import Widget

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.widgets.status_bar import StatusBar
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_app
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.waiting import async_attempts

pytestmark = pytest.mark.slow
POLL_INTERVAL_S = 0.01


class SlowToUnmount(Widget):
    """A widget that outlives the status bar by more than one poll interval."""

    async def on_unmount(self) -> None:
        async for _ in async_attempts("the removal of the status bar"):
            if not self.app.query(StatusBar):
                break
        await asyncio.sleep(3 * POLL_INTERVAL_S)


def test_no_poll_runs_after_the_status_bar_is_removed(monkeypatch: pytest.MonkeyPatch) -> None:
    app = KvctlApp(ScriptedFeed(*busy_cluster()), clock=lambda: NOW_MS)
    has_polled = asyncio.Event()

    def poll() -> None:
        has_polled.set()
        app.status.show_tip("a tip")

    monkeypatch.setattr("kvctl.dashboard.app.POLL_INTERVAL_S", POLL_INTERVAL_S)
    monkeypatch.setattr(app.painter, "run", AsyncMock())  # It would freeze the garbage collector.
    monkeypatch.setattr(app.slow_motion, "poll", poll)

    async def scenario(dashboard: Dashboard) -> None:
        await app.screen.mount(SlowToUnmount())
        await dashboard.until(has_polled.is_set, "the first poll")

    run_app(scenario, app)
