"""Tests for the key browser and the background traffic on counters, sets and linearizable keys."""

from collections.abc import Iterator
from functools import partial
from itertools import count

import pytest

from kvctl.api import Cluster
from kvctl.client import Client
from kvctl.dashboard.traffic import generator
from kvctl.dashboard.traffic.generator import Tally, TrafficGenerator
from kvctl.dashboard.traffic.meter import TrafficMeter
from kvctl.engine.base import EngineOptions
from kvctl.engine.registry import open_engine
from kvctl_node.errors import IndeterminateError
from tests.dashboard.dashboard_pilot import Dashboard
from tests.dashboard.end_to_end.test_browser_and_traffic import press_until, run_on

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with Cluster(nodes=3, linearizable=["lock", "kvctl-traffic"]) as running:
        yield running


@pytest.fixture
def client(cluster: Cluster, monkeypatch: pytest.MonkeyPatch) -> Iterator[Client]:
    monkeypatch.setenv("KVCTL_HOME", str(cluster.home))
    with cluster.client() as connected:
        yield connected


def test_editing_a_counter_keeps_concurrent_increments(cluster: Cluster, client: Client) -> None:
    client.increment("hits", 7, via="n1", ttl_s=3600)
    client.increment("hits", -2, via="n2")

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash h enter", "counter")
        await press_until(dashboard, "enter", "counter, total 5")
        assert "subtotal of n2: -2" in dashboard.text
        await press_until(dashboard, "e", "Edit the value of hits")
        await press_until(dashboard, "x ctrl+s", "must be an integer")
        client.increment("hits", 100)
        await press_until(dashboard, "backspace 1 ctrl+s", "wrote hits")
        [counter] = client.get("hits").siblings
        assert (counter.total, counter.expires_ms is None) == (115, False)
        await press_until(dashboard, "D", "115 (counter)")
        await press_until(dashboard, "y", "deleted hits")
        assert not client.get("hits").found

    run_on(cluster, scenario)


@pytest.mark.ci
def test_editing_a_set_changes_only_the_edited_elements(cluster: Cluster, client: Client) -> None:
    client.set_add("tags", "blue", "red", via="n1")

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash t enter", "{blue, red}")
        await press_until(dashboard, "enter", "red (dot n1:2)")
        await press_until(dashboard, "e", "one element per line")
        await press_until(dashboard, "ctrl+s", "nothing was changed")
        await press_until(dashboard, "e", "one element per line")
        client.set_add("tags", "green")
        await press_until(dashboard, "x ctrl+s", "wrote tags")
        assert client.get("tags").elements == (b"green", b"red", b"xblue")
        await press_until(dashboard, "D", "(set)")
        await press_until(dashboard, "y", "deleted tags")
        assert not client.get("tags").found

    run_on(cluster, scenario)


@pytest.mark.ci
def test_a_linearizable_key_is_written_only_at_the_shown_revision(
    cluster: Cluster, client: Client
) -> None:
    revision = client.put("lock", "alice").revision

    async def scenario(dashboard: Dashboard) -> None:
        await press_until(dashboard, "b slash l enter", f"rev {revision}")
        await press_until(dashboard, "enter", "(linearizable)")
        await press_until(dashboard, "e", "Edit the value of lock")
        newer = client.put("lock", "bob").revision
        await press_until(dashboard, "x ctrl+s", f"changed to revision {newer}")
        assert client.get("lock").value == b"bob"
        await press_until(dashboard, "r", "  bob")
        await press_until(dashboard, "e", "xalice")
        await press_until(dashboard, "ctrl+s", "wrote lock")
        assert client.get("lock").value == b"xalice"
        await press_until(dashboard, "D", "kvctl del lock")
        await press_until(dashboard, "y", "deleted lock")
        assert not client.get("lock").found

    run_on(cluster, scenario)


@pytest.mark.ci
def test_traffic_on_linearizable_keys_recovers_from_an_unknown_outcome(
    cluster: Cluster, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    meter = TrafficMeter()
    traffic = TrafficGenerator(
        partial(open_engine, EngineOptions(cluster.name)), meter, "kvctl-traffic:"
    )
    traffic.tally = Tally()
    put, numbers = Client.put, count()

    def lose_one_reply(*args, **options):
        if (number := next(numbers)) == 9:
            traffic.stop(retry=False)
        result = put(*args, **options)
        if number == 3:
            raise IndeterminateError("the reply was lost")
        return result

    monkeypatch.setattr(Client, "put", lose_one_reply)
    monkeypatch.setattr(generator, "KEY_COUNT", 2)
    monkeypatch.setattr(generator, "REQUEST_INTERVAL_S", 0)
    traffic.run()
    totals = meter.snapshot()
    assert (totals.reads, totals.writes, totals.rejected, totals.indeterminate) == (9, 9, 0, 1)
    assert (traffic.keys_left, list(client.scan("kvctl-traffic:"))) == (frozenset(), [])
