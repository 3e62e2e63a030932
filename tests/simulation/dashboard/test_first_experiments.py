"""What the dashboard offers and explains to a user who has only just started a cluster."""

from __future__ import annotations

import pytest

from kvctl.dashboard.actions import sample_keys
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard.shown_cluster import ShownCluster, run_on_cluster

pytestmark = pytest.mark.slow


def test_sample_keys_and_their_undo_leave_the_users_values_alone(monkeypatch) -> None:
    monkeypatch.setattr(sample_keys, "SAMPLE_KEYS", sample_keys.SAMPLE_KEYS[:5])
    monkeypatch.setattr(sample_keys, "FEW_KEYS", 4)
    cluster = ShownCluster(3, mode="sloppy", seed=0)

    async def scenario(dashboard: Dashboard) -> None:
        client = cluster.connect()
        client.put("sample:1", "mine")
        await dashboard.press("5")
        await cluster.show(dashboard)
        assert "press e to add" in dashboard.text
        await dashboard.play(("e", None, "added 4 keys"))
        await cluster.show(dashboard)
        assert "press e to add" not in dashboard.text
        client.put("sample:2", "changed")
        await dashboard.play(("U", None, "deleted 3 sample keys"))
        values = {result.text: result.value for result in client.scan("sample:")}
        assert values == {"sample:1": b"mine", "sample:2": b"changed"}

    run_on_cluster(scenario, cluster)


@pytest.mark.ci
@pytest.mark.parametrize(("fault", "claim"), [("kill", "at once"), ("isolate", "timeout")])
def test_the_gossip_pane_is_right_about_the_speed_of_detection(fault: str, claim: str) -> None:
    cluster = ShownCluster(5, mode="sloppy", seed=0)

    async def scenario(dashboard: Dashboard) -> None:
        cluster.watch(1)
        cluster.kill("n2") if fault == "kill" else cluster.isolate(["n2"])
        cluster.run_for(0.1)
        await cluster.show(dashboard)
        assert claim in dashboard.app.page.query_one("#gossip").border_title
        assert (cluster.view.liveness["n1"]["n2"].state == "suspect") == (claim == "at once")

    run_on_cluster(scenario, cluster)
