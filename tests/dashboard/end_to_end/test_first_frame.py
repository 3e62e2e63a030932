"""Tests for which modules and pages load before and after the first frame."""

import asyncio
import subprocess
import sys

import pytest

from kvctl.analysis.cluster_view.observation import Observation
from kvctl.dashboard import painter
from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.pages import PAGES
from kvctl.dashboard.pages.base import Page
from tests.dashboard.dashboard_pilot import NOW_MS
from tests.dashboard.scripted_feed import ScriptedFeed
from tests.support.waiting import DEADLINE_S
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, cluster_observation

DEFERRED_MODULES = (
    *(f"kvctl.dashboard.pages.{name}" for name in PAGES.values() if name != "overview"),
    "textual.widgets._text_area",
)


@pytest.mark.ci
def test_app_imports_only_what_the_first_frame_needs() -> None:
    code = "import sys, kvctl.dashboard.app; print(*sys.modules)"
    process = subprocess.run(
        [sys.executable, "-c", code], check=True, capture_output=True, text=True
    )
    loaded = set(process.stdout.split())
    assert "kvctl.dashboard.pages.overview" in loaded
    assert loaded.isdisjoint(DEFERRED_MODULES)


def test_early_key_press_waits_for_the_other_pages_to_load() -> None:
    async def scenario() -> None:
        app = KvctlApp(ScriptedFeed(*all_up()), clock=lambda: NOW_MS, paints_per_s=0)
        async with app.run_test() as pilot:
            assert [page.NAME for page in app.query(Page)] == ["overview"]
            await pilot.press("2", "slash", "n")
            assert app.page.NAME == "nodes"
            assert app.focused is not None and app.focused.id == "prompt-input"
            assert {page.NAME for page in app.query(Page)} == {*PAGES.values(), "vnodes", "key"}

    asyncio.run(scenario())


@pytest.mark.sample(every=3, ci="all")
@pytest.mark.parametrize(
    "told", [all_up(), [cluster_observation()], []], ids=["up", "silent", "nothing"]
)
def test_other_pages_load_automatically_even_if_nodes_do_not_respond(
    told: list[Observation], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(painter, "FIRST_FRAME_TIMEOUT_S", 0.01)

    async def scenario() -> None:
        app = KvctlApp(ScriptedFeed(*told), clock=lambda: NOW_MS)
        async with app.run_test() as pilot, asyncio.timeout(DEADLINE_S):
            while len(app.query(Page)) < len(PAGES):
                await pilot.pause(0.01)
            assert app.painter.render_context is not None, "the first frame comes first"
            assert len(app.painter.render_context.view.nodes) == (5 if told else 0)

    asyncio.run(scenario())
