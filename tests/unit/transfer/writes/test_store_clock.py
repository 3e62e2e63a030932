"""Tests for the time by which a load skips expired records."""

from unittest.mock import Mock

import pytest

from kvctl.client.client import request_cluster_time
from kvctl.errors import ClusterUnreachableError
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.transfer.writes.store_clock import REFRESH_S, StoreClock
from tests.support.simulated_store import SimulatedStore


@pytest.fixture
def store(tmp_path) -> SimulatedStore:
    return SimulatedStore(tmp_path)


def test_the_time_is_requested_once_per_interval_and_follows_a_jump(store, monkeypatch):
    request = Mock(wraps=request_cluster_time)
    monkeypatch.setattr("kvctl.transfer.writes.store_clock.request_cluster_time", request)
    clock = StoreClock(store.client)
    for _ in range(3):
        assert clock.now_ms() == pytest.approx(store.nodes.wall_ms, abs=5)
        store.nodes.run_for(REFRESH_S / 4)
    assert request.call_count == 1
    store.nodes.suspend_machine(3_600_000)
    store.nodes.run_for(REFRESH_S / 2)
    assert clock.now_ms() == pytest.approx(store.nodes.wall_ms, abs=5)


def test_one_node_is_enough_and_a_known_time_outlasts_an_outage(store):
    clock = StoreClock(store.connect(wall_ahead_s=3600))
    store.stop("n1", "n2")
    assert clock.now_ms() == pytest.approx(store.nodes.wall_ms, abs=5)
    store.stop("n3")
    assert clock.now_ms() == pytest.approx(store.nodes.wall_ms, abs=5)
    with pytest.raises(ClusterUnreachableError):
        StoreClock(store.connect()).now_ms()


def test_a_late_response_reports_the_time(store):
    store.client.describe()
    for node in store.nodes.running():
        for link in (("user", node), (node, "user")):
            store.driver.links.faults[link] = StreamFault(delay_s=1.5)
    assert StoreClock(store.client).now_ms() == pytest.approx(store.nodes.wall_ms - 1500, abs=100)
