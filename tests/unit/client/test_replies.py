"""Tests for what the client makes of late responses and health checks, on simulated nodes."""

from collections.abc import Iterator

import pytest

from kvctl.client.client import Client
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import ClientGet
from tests.unit.client.scripted_node import is_health_check


@pytest.fixture
def driver() -> Iterator[Driver]:
    with Driver(SimulatedCluster(partitions=8), seed=0) as driver:
        yield driver


def connect(driver: Driver) -> tuple[Client, str]:
    """Return a client that knows the topology, and the node to which it sends writes of `k`."""
    client = driver.client("app")
    client.batch()
    first = client.describe().owners_of(b"k")[0]
    client.put("k", "v", via=first)
    return client, first


def test_a_late_success_completes_a_write_whose_retry_cannot_overwrite_anything(
    driver: Driver,
) -> None:
    client, first = connect(driver)
    for node in driver.hosts.running():
        driver.links.faults[node, "app"] = StreamFault(drop=node != first, delay_s=1.2)
    began_s = driver.monotonic()
    assert client.put("k", "w", blind=True, timeout_s=2).coordinator == first
    assert driver.monotonic() - began_s < 1.3


def test_a_timeout_counts_against_a_node_that_has_answered_a_later_request(driver: Driver) -> None:
    client, first = connect(driver)
    driver.links.faults["app", first] = StreamFault(drop=True)
    with client.batch(raise_errors=False) as batch:
        batch.get("k", via=first, timeout_s=0.3)
        batch.wait(0.05)
        driver.links.faults.clear()
        assert batch.get("k", via=first).result().found
    assert client.put("k", "v").coordinator != first


@pytest.mark.parametrize(("delay_s", "checks"), [(0.3, 1), (10, 3)], ids=["timely", "too late"])
def test_a_silent_node_is_checked_every_second_until_it_responds_in_time(
    driver: Driver, delay_s: float, checks: int
) -> None:
    client, first = connect(driver)
    driver.sleep(1)
    driver.links.faults[first, "app"] = StreamFault(delay_s=delay_s)
    received = []
    driver.links.on_request = lambda _, __, request: received.append(request)
    with pytest.raises(UnavailableError):
        client.get("k", via=first, timeout_s=0.1)
    client.remember(100)
    ends_s = driver.monotonic() + 2.5
    while driver.monotonic() < ends_s:
        driver.sleep(0.04)
        client.put("k", "v")
    sent = [(get.deadline_ms, get.may_redirect) for get in filter(is_health_check, received)]
    assert sent == [(0, True)] * checks
    assert not any(is_health_check(pending.request) for pending in client.remembered)


def test_an_overdue_update_diverts_other_requests_before_it_times_out(driver: Driver) -> None:
    client, first = connect(driver)
    driver.links.faults["app", first] = StreamFault(drop=True)
    with client.batch(raise_errors=False) as batch:
        update = batch.increment("count", via=first, timeout_s=2)
        while driver.monotonic() < update.started_at + 1.2:
            batch.wait(0.05)
        put = batch.put("k", "v")
        assert put.result().coordinator != first
        assert put.finished_at - put.started_at < 0.1


def test_the_first_attempt_of_a_get_has_no_age(driver: Driver) -> None:
    received = []
    driver.links.on_request = lambda _, __, request: received.append(request)
    driver.client("app").get("k")
    [get] = [request for request in received if isinstance(request, ClientGet)]
    assert (get.attempt_ms, get.age_ms, get.bytes_max) == (0, 0, 0)
