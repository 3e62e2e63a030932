"""Seeded runs that compare the steps drawn for a key with the disks that its write reaches."""

import re

import pytest

from kvctl_node.ring.partitioner import hash_of
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard.shown_cluster import RANGES, ShownCluster, read_pane, run_on_cluster

pytestmark = pytest.mark.slow


def read_steps(text: str) -> tuple[int, int, set[str]]:
    """Return the first four digits of the token, the range and the replicas."""
    found = re.search(r"token 0x(\w{4}).*?range (\d+).*?gives[^n]*((?:n\d ?)+)", text, re.DOTALL)
    assert found, text
    return int(found[1], 16), int(found[2]), set(found[3].split())


@pytest.mark.sample("0", ci=("1",))
@pytest.mark.parametrize("seed", range(6))
def test_the_three_steps_lead_to_the_nodes_that_store_the_key(seed: int) -> None:
    cluster, key = ShownCluster(5 + seed % 3, mode="sloppy", seed=seed), f"key{seed}"
    cluster.put("n1", key, "v", w=3)
    holders = {name for name in cluster.hosts if cluster.records(name)}
    token = hash_of(key.encode())[0] >> 48
    expected = (token, token * RANGES >> 16, holders)

    async def scenario(dashboard: Dashboard) -> None:
        await cluster.show(dashboard)
        dashboard.app.action_walk_key(key)
        await dashboard.settle()
        assert read_steps(read_pane(dashboard, "PlacementPane")) == expected
        for page in ("1", "v"):
            await dashboard.press(page)
            assert read_steps(read_pane(dashboard, "MarkedKeyPane")) == expected
        await dashboard.press("escape")
        assert "hashes to" not in dashboard.text

    run_on_cluster(scenario, cluster)
