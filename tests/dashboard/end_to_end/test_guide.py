"""Tests that follow the dashboard's guide on real nodes."""

import re
from collections.abc import Iterator

import pytest

from kvctl.api import Cluster
from kvctl.dashboard.cli import create_live_app
from kvctl.manual.pages import find_section
from tests.dashboard.dashboard_pilot import Dashboard, run_app
from tests.dashboard.end_to_end.test_key_page_live import look_up_until

pytestmark = pytest.mark.long
_INPUT = re.compile(r"`(:[^`]+)`|[Pp]ress `(.)`|\b(Enter|Space|Tab)\b")


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    with Cluster(nodes=5) as cluster:
        monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
        yield cluster


def inputs_by_step(heading: str) -> list[list[str]]:
    """Return the keys and commands that each numbered step of a section names."""
    steps = re.findall(r"^\d\. .*(?:\n   .*)*", find_section("dashboard", heading), re.MULTILINE)
    return [
        [command or key or name.lower() for command, key, name in _INPUT.findall(step)]
        for step in steps
    ]


async def enter(dashboard: Dashboard, *inputs: str) -> None:
    """Press each key or type each command, and wait for its action."""
    for text in inputs:
        if text.startswith(":"):
            await dashboard.press("colon")
            await dashboard.type(text[1:])
        else:
            await dashboard.press(text)
        await dashboard.until(lambda: not dashboard.notice.startswith("in progress"))


def test_the_partition_experiment_creates_and_resolves_a_conflict(cluster: Cluster) -> None:
    split, write, heal, (compare, *keep) = inputs_by_step("Partitioning the network")

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "all 5 nodes are up" in dashboard.header)
        await enter(dashboard, ":put cart milk", *split, *write)
        await look_up_until(dashboard, lambda text: "2 concurrent versions" in text)
        await enter(dashboard, *heal, compare)
        await look_up_until(dashboard, lambda text: "2 siblings" in text)
        cluster.wait("converged")  # A read of all replicas needs every link to have recovered.
        assert sorted(client.get("cart", r=3).values) == [b"bread", b"tea"]
        await enter(dashboard, *keep)
        assert len(client.get("cart", r=3).values) == 1, dashboard.text

    with cluster.client() as client:
        run_app(scenario, create_live_app(cluster.name, paints_per_s=0))


def test_a_capacity_can_be_chosen_for_an_existing_and_a_new_node(cluster: Cluster) -> None:
    async def choose(dashboard: Dashboard, keys: str, node: str, capacity: float) -> None:
        def is_rebalanced() -> bool:
            nodes = dashboard.app.view.nodes
            return (
                node in nodes
                and not dashboard.app.view.changes
                and nodes[node].declared.capacity == capacity
                and nodes[node].share == pytest.approx(capacity * nodes["n2"].share, rel=0.02)
            )

        await enter(dashboard, *keys.split())
        await dashboard.press(*str(capacity), "enter")
        await dashboard.until(lambda: "to move" in dashboard.text)
        await enter(dashboard, "y")
        await dashboard.until(is_rebalanced)

    async def scenario(dashboard: Dashboard) -> None:
        await dashboard.until(lambda: "all 5 nodes are up" in dashboard.header)
        await choose(dashboard, "enter a", "n1", 1.5)
        await choose(dashboard, "A c", "n6", 0.5)

    run_app(scenario, create_live_app(cluster.name, paints_per_s=0))
