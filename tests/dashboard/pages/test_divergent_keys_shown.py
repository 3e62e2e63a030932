"""Tests that the conflicts page and pane show concurrent versions before they have met."""

import pytest
from msgspec.structs import replace

from kvctl.analysis.cluster_view.observation import DivergentKeys, KeyConflict, SiblingVersion
from kvctl.extensions.lab.steps.session import Run
from kvctl.extensions.lab.tui.app import LabApp
from kvctl.extensions.lab.tui.cluster_view import build_view
from tests.dashboard.dashboard_pilot import (
    NOW_MS,
    Dashboard,
    FakeLookups,
    busy_cluster,
    run_app,
    run_dashboard,
)
from tests.dashboard.pages.readers import CART

pytestmark = pytest.mark.slow

BREAD = SiblingVersion(("n1", 2), "[b]bread", written_ms=NOW_MS, holders=("n1", "n2"))
MILK = SiblingVersion(("n4", 1), "milk", written_ms=NOW_MS, holders=("n4",))
BASKET = KeyConflict("basket", (("n1", 2), ("n4", 1)), (BREAD, MILK))
BOTH_SIDES_WRITE = ["put cart bread --blind --via n1 -w 1", "put cart milk --blind --via n2 -w 1"]


def test_a_divergent_key_is_marked_and_cannot_be_resolved() -> None:
    report = DivergentKeys(NOW_MS, (BASKET,), ranges_pending=7, unread=("n3",))

    async def scenario(dashboard: Dashboard) -> None:
        assert "basket  (diverged)  n1:2 [b]bread" in dashboard.text
        await dashboard.press("3")
        await dashboard.look_up()
        assert "n1:2     n1,n2    [b]bread" in dashboard.text and "t keep" not in dashboard.text
        page = dashboard.app.page
        assert [row.cells[2].text for row in page.table.rows] == ["diverged", "2"]
        assert page.query_one("#siblings").border_title == "concurrent versions"
        unwrapped = " ".join(dashboard.text.split())
        assert "7 ranges" in unwrapped and "n3 could not be read" in unwrapped
        for key in "tme":
            await dashboard.press(key)
            assert "cannot resolve" in dashboard.text
        await dashboard.press("down")
        assert "t keep" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), report, size=(80, 24), reader=FakeLookups(CART))


@pytest.mark.ci
def test_a_key_with_siblings_mentions_the_versions_that_they_have_not_met() -> None:
    versions = (*(replace(version, holders=("n1",)) for version in CART.versions), MILK)
    report = DivergentKeys(NOW_MS, (replace(CART, versions=versions),))

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.press("3")
        await dashboard.look_up()
        assert "1 more version on n4" in dashboard.text and "t keep" in dashboard.text

    run_dashboard(scenario, *busy_cluster(), report, reader=FakeLookups(CART))


def test_the_lab_lists_versions_that_a_partition_separates_but_not_those_in_flight() -> None:
    assert not build_view(Run(None, BOTH_SIDES_WRITE)).divergent_keys.keys
    run = Run(None, ["partition n1", *BOTH_SIDES_WRITE])

    async def scenario(lab: Dashboard) -> None:
        await lab.press("3")
        await lab.until(lambda: "no node holds both concurrent versions" in lab.text)
        await lab.press("I")
        await lab.look_up()
        assert lab.app.page.key == "cart" and "concurrent" in lab.text

    run_app(scenario, LabApp(run, paints_per_s=0), (80, 24))
