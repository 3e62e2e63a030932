"""Tests that a read-only dashboard, or one in a browser, offers nothing that it can only refuse."""

import re
from unittest import mock

import pytest

from kvctl.dashboard.app import KvctlApp
from kvctl.dashboard.dialogs.common import HelpDialog, MenuDialog
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_dashboard,
)
from tests.unit.analysis.cluster_view.scripted_cluster import no_response, partitioned

pytestmark = pytest.mark.slow
REFUSAL = re.compile("is read-only|cannot save files")
PAGES = ("overview", "nodes", "conflicts", "hints", "merkle", "timeline", "logs", "load", "vnodes")


async def close_dialogs(dashboard: Dashboard) -> None:
    while len(dashboard.app.screen_stack) > 1 or dashboard.app.query_one("#prompt").display:
        await dashboard.press("escape")


async def is_refused(dashboard: Dashboard, page: str, *keys: str) -> bool:
    dashboard.app.navigator.show_page(page)
    dashboard.app.status.show("")
    await dashboard.press(*keys)
    await close_dialogs(dashboard)
    return bool(REFUSAL.search(dashboard.notice))


async def offered_keys(dashboard: Dashboard) -> set[tuple[str, ...]]:
    """Return the letters that the page, its footer, its help and its menu offer."""
    text = dashboard.text
    letters = re.findall(r"(?:[Pp]ress|  |│) ?([A-Za-z]) [a-z]", text)
    await dashboard.press("?")
    assert isinstance(dashboard.app.screen, HelpDialog)
    help_text = dashboard.app.screen._text.plain
    assert "kill [NODE" not in help_text and "ctrl+z" not in help_text
    assert "get KEY" in help_text and "ctrl+v" in help_text
    letters += re.findall(r"(?m)^  ([A-Za-z])  ", help_text)
    await close_dialogs(dashboard)
    # The key browser, behind b, needs a real cluster, and has a test of its own.
    keys: set[tuple[str, ...]] = {(letter,) for letter in letters if letter not in "qb"}
    await dashboard.press("enter")
    if isinstance(dashboard.app.screen, MenuDialog):
        keys |= {("enter", item.key) for item in dashboard.app.screen._menu.choices}
    await close_dialogs(dashboard)
    return keys


@pytest.mark.ci
@pytest.mark.sample(every=3)
@pytest.mark.parametrize("page", PAGES)
def test_no_offered_key_is_refused(page: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dashboard.app.navigator.show_page(page)
        await dashboard.look_up()
        keys = await offered_keys(dashboard)
        assert ("i",) in keys and ("enter", "X") not in keys
        assert [key for key in sorted(keys) if await is_refused(dashboard, page, *key)] == []

    faults = (*partitioned(NOW_MS - 500, since_ms=NOW_MS - 900)[:-2], no_response("n5", NOW_MS))
    with mock.patch.object(KvctlApp, "is_web", True):
        run_dashboard(scenario, *busy_cluster(), *faults, read_only=True, reader=FakeLookups())


@pytest.mark.parametrize(("is_web", "command"), [(True, "--writable"), (False, "kvctl dashboard")])
def test_a_refusal_says_how_to_get_a_writable_dashboard(is_web: bool, command: str) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        for key in ("K", "x"):  # A writable dashboard answers the second with "press X".
            await dashboard.play((":get a", None, "a: hello"), (key, None, f"`{command}`"))
        await dashboard.press("X")
        assert "escape cancel" in dashboard.text and "enter apply" not in dashboard.text

    with mock.patch.object(KvctlApp, "is_web", is_web):
        run_dashboard(scenario, *busy_cluster(), read_only=True)
