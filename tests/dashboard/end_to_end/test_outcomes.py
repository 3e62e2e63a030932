"""Tests that the dashboard reports and predicts what really happens to a cluster."""

import asyncio
import re
import sqlite3
from collections.abc import Awaitable, Callable
from contextlib import closing

import pytest

import kvctl
from kvctl_node.errors import StoreError
from tests.cli.cli_run import Command
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.dashboard.make_pictures import open_dashboard


def watch(
    monkeypatch: pytest.MonkeyPatch,
    cluster: kvctl.Cluster,
    scenario: Callable[[Dashboard], Awaitable[None]],
) -> None:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    monkeypatch.setenv("KVCTL_CLUSTER", cluster.name)
    run_app(scenario, open_dashboard(cluster), size=(80, 24))


@pytest.mark.long
def test_a_node_that_dies_during_startup(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "R start" in dashboard.text)
        await dashboard.press("R")
        await dashboard.until(lambda: "n1" in dashboard.notice.partition("[")[0])
        [node] = (await asyncio.to_thread(cluster.status)).nodes
        assert "started n1" not in dashboard.notice
        assert node.state == "dead" and node.reason in " ".join(dashboard.notice.split())

        def faults() -> str:
            return "".join(str(dashboard.app.query_one("#faults").render()).split())

        assert node.reason.split()[-1] in dashboard.lines[-3] + dashboard.lines[-4], "it is cut off"
        await dashboard.until(lambda: "".join(node.reason.split()) in faults())
        assert "Rstart" not in faults()
        database.write_bytes(intact)
        await dashboard.play(("R", None, "started n1"))
        assert (await asyncio.to_thread(cluster.status)).healthy
        await dashboard.until(lambda: not dashboard.app.query_one("#faults").display)

    with kvctl.Cluster(nodes=1) as cluster:
        cluster.stop("n1")
        [database] = cluster.home.rglob("data.sqlite")
        intact = database.read_bytes()
        with closing(sqlite3.connect(database)) as connection:
            connection.execute("PRAGMA user_version = 999")
        watch(monkeypatch, cluster, scenario)


@pytest.mark.long
def test_a_minority_is_not_promised_linearizable_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        dry_run = Command(monkeypatch)("partition", "n1", "--dry-run", "-o", "json")
        assert [side["no_writes"] > 0 for side in dry_run.document["sides"]] == [False, True]
        assert "siblings" not in dry_run.stderr
        await dashboard.until(lambda: dashboard.app.view.is_complete)
        await dashboard.press("X")
        assert "n1 cannot read or write any keys" in dashboard.text
        await dashboard.press("enter")
        await dashboard.until(lambda: "partition" in dashboard.header)
        assert re.search(r"A can .*100% of keys, (side )?B 0%", dashboard.header)
        with cluster.client(timeout_s=0.5) as client, pytest.raises(StoreError):
            client.put("k", "v", via="n1")

    with kvctl.Cluster(nodes=3, w=1, r=1, linearizable=[""]) as cluster:
        watch(monkeypatch, cluster, scenario)


@pytest.mark.long
def test_predictions_say_that_they_exclude_linearizable_keys(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    async def scenario(dashboard: Dashboard) -> None:
        assert "linearizable" in Command(monkeypatch)("partition", "n1", "--dry-run").stderr
        await dashboard.until(lambda: dashboard.app.view.is_complete)
        await dashboard.press("X")
        assert "linearizable" in dashboard.text
        await dashboard.press("enter")
        await dashboard.until(lambda: "partition" in dashboard.header)
        assert "plain keys" in dashboard.header

    with kvctl.Cluster(nodes=3, linearizable=["paxos_"]) as cluster:
        watch(monkeypatch, cluster, scenario)
