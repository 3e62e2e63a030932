"""Tests for the table that gets the room on a screen that is too low for all of them."""

import pytest

from tests.dashboard.dashboard_pilot import Dashboard, run_dashboard
from tests.unit.analysis.cluster_view.scripted_cluster import all_up

pytestmark = pytest.mark.slow


def test_the_node_table_comes_first_unless_the_heartbeat_counters_are_shown() -> None:
    async def scenario(dashboard: Dashboard) -> None:
        nodes, gossip = (dashboard.app.page.query_one(name) for name in ("#nodes", "#gossip"))
        await dashboard.settle()
        assert nodes.outer_size.height > gossip.outer_size.height
        await dashboard.press("h")
        assert nodes.outer_size.height < gossip.outer_size.height

    run_dashboard(scenario, *all_up(), size=(80, 18))
