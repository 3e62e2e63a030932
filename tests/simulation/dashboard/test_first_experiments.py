"""What the dashboard offers and explains to a user who has only just started a cluster."""

from itertools import count

import pytest

from kvctl.dashboard.actions import sample_keys
from kvctl.dashboard.widgets.merkle_tree import EQUAL
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard import shown_cluster
from tests.simulation.dashboard.shown_cluster import (
    ShownCluster,
    filtered,
    read_pane,
    read_table,
    run_on_cluster,
)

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


def test_the_merkle_page_leads_to_the_only_key_and_marks_its_deletion(monkeypatch) -> None:
    monkeypatch.setattr(shown_cluster, "RANGES", 128)
    cluster = ShownCluster(5, mode="sloppy", seed=0)
    key = next(
        key
        for key in (b"cart:%d" % number for number in count())
        if "n1" not in cluster.replicas(key) and cluster.ring.partition_of(key) >= 64
    )

    async def scenario(dashboard: Dashboard) -> None:
        client = cluster.connect()
        await dashboard.press("5")
        await cluster.show(dashboard)
        assert EQUAL not in read_pane(dashboard, "#tree")
        client.put(key, "milk", w=3)
        await cluster.show(dashboard)
        assert read_pane(dashboard, "#tree").count(EQUAL) == 4, "one subtree on each level"
        [row] = read_table(dashboard, "#leaf-keys")
        assert row["KEY"] == key.decode() and "deleted" not in str(row)
        client.delete(key, w=3)
        await cluster.show(dashboard)
        assert str(read_table(dashboard, "#leaf-keys")).count("deleted") == 2

    run_on_cluster(scenario, cluster)


def test_a_filter_finds_a_hinted_key_in_any_queue() -> None:
    cluster = ShownCluster(3, mode="sloppy", seed=0)

    async def scenario(dashboard: Dashboard) -> None:
        cluster.kill("n3")
        cluster.watch(1)
        for key, via in (("user:1", "n1"), ("user:2", "n2"), ("cart:7", "n2")):
            cluster.connect().put(key, "milk", via=via)
        cluster.watch(1)
        await dashboard.press("4")
        await cluster.show(dashboard)
        assert len(read_table(dashboard, "#hint-queues")) == 2
        async with filtered(dashboard, "cart"):
            await cluster.show(dashboard)
            assert [row["HOLDER"] for row in read_table(dashboard, "#hint-queues")] == ["n2"]
            assert [row["KEY"] for row in read_table(dashboard, "#hint-keys")] == ["cart:7"]

    run_on_cluster(scenario, cluster)
