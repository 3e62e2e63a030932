"""Tests for the place and size of the overview's panes on screens of several sizes."""

import pytest

from kvctl.dashboard.model.overview_layout import STRIP_HEIGHT
from kvctl.dashboard.pages.overview import EXPAND_HINT
from kvctl.dashboard.widgets.fixed_table import FixedTable
from kvctl.dashboard.widgets.summary_panes import HintSummary
from tests.dashboard.dashboard_pilot import NOW_MS, Dashboard, busy_cluster, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import node_response

pytestmark = pytest.mark.slow


def expandable(dashboard: Dashboard) -> set[str]:
    """Return the tables whose titles offer to expand them."""
    tables = dashboard.app.page.query_one("#overview-tables").query_children(FixedTable)
    return {table.id for table in tables if str(table.border_title).endswith(EXPAND_HINT)}


async def resize(dashboard: Dashboard, width: int, height: int) -> None:
    await dashboard.resize(width, height)
    await dashboard.settle()  # The tables are built for the widths of the previous layout.


def test_the_panes_follow_the_size_of_the_screen() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        names = ("overview-top", "ring", "overview-tables", "overview-detail", "gossip")
        top, ring, tables, details, gossip = map(dashboard.app.page.get_widget_by_id, names)
        for width, has_details in ((150, True), (100, False)):
            await resize(dashboard, width, 40)
            assert (ring.region.right, ring.region.height) == (tables.region.x, top.region.height)
            assert details.display == has_details
            assert all(pane.border_title for pane in (ring, gossip, details))
            assert (details if has_details else tables).region.right == width
            assert not has_details or details.region.height == top.region.height
            assert not gossip.is_wider_than(gossip.size.width) and not expandable(dashboard)

        await resize(dashboard, 80, 24)
        assert "12" in dashboard.app.query_one(HintSummary).plain
        await dashboard.observe(node_response("n4", NOW_MS, hints=[{"target": "n3", "count": 57}]))
        assert "57" in dashboard.app.query_one(HintSummary).plain

        await resize(dashboard, 80, 18)
        assert ring.region.size == (80, STRIP_HEIGHT) and ring.region.bottom == tables.region.y
        assert "gossip" in expandable(dashboard) and "nodes" not in expandable(dashboard)
        requests = dashboard.app.page.get_widget_by_id("operations")
        assert requests.has_class("-collapsed") and requests.outer_size.height <= 1
        assert requests.has_class("-title-only") == (requests.outer_size.height == 1)
        await dashboard.press("down")
        assert gossip.cursor_key == "n2", "it follows the node table"
        await dashboard.press("tab")
        assert gossip.has_focus and dashboard.text.count("self") == 5
        assert "gossip" not in expandable(dashboard)
        await dashboard.press("down")
        assert dashboard.app.page.get_widget_by_id("nodes").cursor_key == "n3"

    run_dashboard(scenario, *busy_cluster(), size=(160, 40))
