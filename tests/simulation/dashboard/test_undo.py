"""Tests that a failed undo neither loses its change nor blocks the older ones."""

import pytest

from kvctl.client import Client
from kvctl.dashboard.actions import sample_keys
from kvctl_node.errors import IndeterminateError, StoreError, UnavailableError
from tests.dashboard.dashboard_pilot import Dashboard
from tests.simulation.dashboard.shown_cluster import ShownCluster, run_on_cluster

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> ShownCluster:
    monkeypatch.setattr(sample_keys, "SAMPLE_KEYS", sample_keys.SAMPLE_KEYS[:5])
    return ShownCluster(3, mode="sloppy", seed=0)


def count_samples(cluster: ShownCluster) -> int:
    return len(list(cluster.connect().scan("sample:")))


def test_a_failing_undo_can_be_skipped_and_retried(cluster: ShownCluster) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await cluster.show(dashboard)
        await dashboard.play(
            (":hints hold", ("hold_hints", True), "paused"), ("5 e", None, "added")
        )
        for name in ("n2", "n3"):
            cluster.kill(name)
        await dashboard.play(("U", None, "undo failed"), ("U", None, "undo failed"))
        await dashboard.play(("y", ("hold_hints", False), "resumed"))
        for name in ("n2", "n3"):
            cluster.start(name)
        cluster.watch(3)
        assert count_samples(cluster) == 5
        await dashboard.play(("U", None, "deleted 5"), ("U", None, "nothing to undo"))
        assert count_samples(cluster) == 0

    run_on_cluster(scenario, cluster)


@pytest.mark.parametrize(("error", "stored"), [(UnavailableError, 2), (IndeterminateError, 3)])
def test_undo_removes_the_keys_of_an_interrupted_run(
    cluster: ShownCluster, error: type[StoreError], stored: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    put = Client.put

    def fail_at_the_third_key(client: Client, key: str, value: bytes, **options: object) -> None:
        if key != "sample:3" or error is IndeterminateError:
            put(client, key, value, **options)
        if key == "sample:3":
            raise error("no quorum")

    async def scenario(dashboard: Dashboard) -> None:
        await cluster.show(dashboard)
        await dashboard.play(("5 e", None, "no quorum"))
        assert "added 2 " in dashboard.notice and count_samples(cluster) == stored
        await dashboard.play(("U", None, f"deleted {stored}"))
        assert count_samples(cluster) == 0

    monkeypatch.setattr(Client, "put", fail_at_the_third_key)
    run_on_cluster(scenario, cluster)
