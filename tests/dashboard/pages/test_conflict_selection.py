"""Tests for what the conflicts page offers and says about the selected and the marked keys."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import (
    ConflictScan,
    DivergentKeys,
    KeyConflict,
    SiblingVersion,
)
from kvctl.dashboard.model.explanations import explain_siblings
from kvctl_node.errors import UnavailableError
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, run_dashboard
from tests.dashboard.pages.readers import CART, DELETED_USER
from tests.dashboard.pages.test_divergent_keys_shown import BASKET, BREAD, MILK
from tests.unit.analysis.cluster_view.scripted_cluster import all_up, no_response

pytestmark = pytest.mark.slow

BLOB = KeyConflict(
    "blob",
    (("n1", 1), ("n2", 1)),
    (SiblingVersion(("n1", 1), "/w==", "base64"), SiblingVersion(("n2", 1), "text")),
)
SCAN = ConflictScan(NOW_MS - 2000, (BLOB, CART, DELETED_USER), has_more=True)
DIVERGENT = DivergentKeys(NOW_MS, (BASKET, replace(CART, versions=(BREAD, MILK))))


def menu_of(dashboard: Dashboard) -> tuple[str, str, str]:
    """Return the menu's title, its text and its shortcut keys."""
    menu = dashboard.app.page.menu(dashboard.app.painter.render_context)
    return menu.title, " ".join(menu.lines), "".join(item.key for item in menu.choices)


def marked_keys(dashboard: Dashboard) -> list[str]:
    return [row.key for row in dashboard.app.page.table.rows if row.cells[0].text]


async def check_selection(dashboard: Dashboard) -> None:
    page = dashboard.app.page
    title, summary, keys = menu_of(dashboard)
    assert (title, keys, page.selected_key) == ("basket", "wrIC", "basket") and "2" in summary
    await dashboard.press("down", "right", "right")
    title, summary, keys = menu_of(dashboard)
    assert (title, keys, page.selected_node) == ("blob", "tvwrIC", "n2") and "n2:1" in summary
    await dashboard.play(("e", None, "kvctl resolve blob --merge CMD"))
    await dashboard.press("down")
    assert menu_of(dashboard)[::2] == ("cart:7", "tmevwrIC") and page.cursor_node == "n1"
    assert next(page.explanations(dashboard.app.painter.render_context)) == explain_siblings(CART)
    details = page.query_one("#siblings").plain
    assert all(text in details for text in ("2.0s ago", "first 3 keys", "on n1,n2,n4"))


async def check_marks(dashboard: Dashboard) -> None:
    await dashboard.press("v")
    assert (marked_keys(dashboard), dashboard.app.page.selected_key) == (["cart:7"], "user:1")
    await dashboard.press("V")
    assert marked_keys(dashboard) == ["blob", "cart:7", "user:1"], "basket cannot be resolved"
    await dashboard.press("V")
    assert not marked_keys(dashboard)
    await dashboard.press("V")
    await dashboard.press("v")
    await dashboard.observe(replace(SCAN, at_ms=NOW_MS - 1, keys=(CART, DELETED_USER)))
    await dashboard.observe(replace(SCAN, at_ms=NOW_MS))
    assert marked_keys(dashboard) == ["cart:7"], "a new conflict does not inherit a mark"
    await dashboard.press("escape")
    assert dashboard.app.page.NAME == "conflicts" and not marked_keys(dashboard)


def test_the_actions_depend_on_the_selected_key_and_marks_last_while_it_has_siblings() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.play(("3 t", None, "no key"))
        page = dashboard.app.page
        assert menu_of(dashboard)[::2] == ("conflicts", "C") and not page.cursor_node
        page.on_lookup_failed(UnavailableError("n3 timed out"))
        await dashboard.settle()
        assert "n3 timed out" in dashboard.text and "scanning" not in dashboard.text
        page.receive_lookup(SCAN)
        await dashboard.observe(SCAN, DIVERGENT)
        assert "n3 timed out" not in dashboard.text
        await check_selection(dashboard)
        await check_marks(dashboard)

    run_dashboard(scenario, *all_up(), size=(100, 24))


@pytest.mark.parametrize("read_only", [False, True])
def test_the_help_explains_an_outage_with_advice_only_if_the_user_can_act(read_only: bool) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("3")
        app = dashboard.app
        siblings, outage = filter(None, app.page.explanations(app.painter.render_context))
        assert siblings == explain_siblings(CART) and "n3" in outage.question
        assert (":start n3" in " ".join(outage.sentences)) != read_only

    seen = (*all_up(), replace(SCAN, keys=(CART,)), no_response("n3", NOW_MS))
    run_dashboard(scenario, *seen, size=(60, 16), read_only=read_only)
