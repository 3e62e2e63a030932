"""Tests for the key page on real nodes."""

from collections.abc import Callable

import pytest

from kvctl.api import Cluster
from kvctl.dashboard.cli import create_live_app
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.dashboard.end_to_end.test_browser_and_traffic import press_until
from tests.support.waiting import async_attempts

pytestmark = pytest.mark.slow


async def look_up_until(dashboard: Dashboard, condition: Callable[[str], bool]) -> None:
    async for _ in async_attempts(lambda: dashboard.text):
        await dashboard.look_up()
        if condition(dashboard.text):
            return


@pytest.mark.ci
def test_the_key_browser_opens_the_page_which_follows_a_hint(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b", "bread")
        assert "I inspect" in dashboard.text
        await press_until(dashboard, "I", "falls in range")
        await look_up_until(dashboard, lambda text: ", acked by" in text)
        assert "hint for n3" in dashboard.text and "(no copy)" in dashboard.text
        cluster.start("n3")
        await look_up_until(
            dashboard, lambda text: text.count("up to date") == 3 and "delivered" in text
        )

    with Cluster(nodes=3) as cluster, cluster.client() as client:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        cluster.kill("n3")
        client.put("cart", "bread")
        run_app(scenario, create_live_app(cluster.name, paints_per_s=0), (100, 35))
