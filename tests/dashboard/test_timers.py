"""Tests for the application's timers."""

import asyncio
import sys
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest
from textual._time import get_time
from textual.geometry import Size
from textual.widget import Widget

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.widgets.status_bar import StatusBar
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_app, run_dashboard
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.waiting import async_attempts

pytestmark = pytest.mark.slow
POLL_INTERVAL_S = 0.01
RESIZE_DELAY_S = 1 / 120
"""How long Textual waits before it passes a new size on to the screen."""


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


def test_a_resize_survives_a_stall_at_the_start_of_its_timer() -> None:
    def read_clock() -> float:
        """Return the time. A one-shot timer's first reading is stale, as it is after a stall."""
        names = sys._getframe(1).f_locals
        is_starting = names.get("_repeat") == 0 and "start" not in names
        return get_time() - is_starting * 2 * RESIZE_DELAY_S

    async def scenario(dashboard: Dashboard) -> None:
        with patch("textual.timer._time", SimpleNamespace(get_time=read_clock)):
            await dashboard.pilot.resize_terminal(90, 30)
        await dashboard.pilot.pause(2 * RESIZE_DELAY_S)
        await dashboard.settle()
        assert dashboard.app.screen.outer_size == Size(90, 30)

    run_dashboard(scenario, *busy_cluster())
