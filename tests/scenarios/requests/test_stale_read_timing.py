"""When a stale read asks the primaries, and which settings and topology it then relies on."""

from functools import partial

import pytest
from msgspec.structs import replace

from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import ClientDescribe, ClientGet

NODES = ("n1", "n2", "n3")


@pytest.fixture
def driver():
    with Driver(SimulatedCluster(mode="sloppy", partitions=8), seed=0) as driver:
        driver.client("setup").put("k", "v", w="all")
        driver.sleep(1)
        yield driver


def lose_replies_until_the_last_resort(driver):
    """Return the list to which the time of each read of a primary's own record is appended."""
    own_reads = []

    def on_request(_, __, request):
        if isinstance(request, ClientGet) and request.r == 1:
            own_reads.append((driver.wall(), request))
            driver.links.faults.clear()

    driver.links.faults.update({(node, "app"): StreamFault(drop=True) for node in NODES})
    driver.links.on_request = on_request
    return own_reads


def lose_quorum(driver):
    driver.hosts.kill("n1")
    driver.hosts.kill("n2")
    driver.sleep(0.1)


def delay_topology_requests(driver, delay_s):
    deliver = driver.hosts.deliver_requests

    def deliver_each(node, routing_id, requests):
        for request in requests:
            after_s = delay_s if isinstance(request, ClientDescribe) else 0
            driver.clock.after(after_s, partial(deliver, node, routing_id, [request]))

    driver.hosts.deliver_requests = deliver_each


@pytest.mark.parametrize("knows_topology", [False, True])
def test_the_primaries_of_a_waiting_get_are_asked_once_shortly_before_its_deadline(
    driver, knows_topology
):
    client = driver.client("app", allow_stale=True, timeout_s=1.2)
    if knows_topology:
        client.batch()
    client.remember(10)
    own_reads, began_s = lose_replies_until_the_last_resort(driver), driver.wall()
    result = client.get("k")
    assert (result.value, result.possibly_stale) == (b"v", True)
    assert (sorted(result.replied), result.missing_primaries) == (list(NODES), ())
    assert len(own_reads) == len(NODES)
    [get] = [pending for pending in client.remembered if pending.key]
    total_s = get.deadline - get.started_at
    for asked_s, request in own_reads:
        assert 0 <= asked_s - began_s - 0.8 * total_s < 0.06
        assert request.deadline_ms / 1000 - began_s == pytest.approx(total_s, abs=0.005)
    assert get.deadline <= get.finished_at < get.deadline + 0.06


@pytest.mark.parametrize(
    "options", [{}, {"allow_stale": True, "mode": "strict"}], ids=["default", "strict"]
)
def test_a_waiting_get_that_may_not_be_stale_has_no_last_resort(driver, options):
    own_reads = lose_replies_until_the_last_resort(driver)
    with pytest.raises(UnavailableError):
        driver.client("app").get("k", timeout_s=1.2, **options)
    assert own_reads == []


def test_a_stale_read_ends_as_soon_as_no_primary_is_left_to_respond(driver):
    lose_quorum(driver)
    began_s = driver.monotonic()
    assert driver.client("app").get("k", allow_stale=True).missing_primaries == ("n1", "n2")
    assert driver.monotonic() - began_s < 0.2


def test_an_idle_client_learns_the_current_mode_before_it_asks_the_primaries(driver):
    client = driver.client("app", allow_stale=True)
    client.batch()
    driver.client("operator").set_quorum(r=2, w=2, mode="strict")
    driver.sleep(5)
    lose_quorum(driver)
    delay_topology_requests(driver, 0.3)
    with pytest.raises(UnavailableError):
        client.get("k")


def test_a_client_with_a_recent_topology_does_not_wait_for_the_next_one(driver):
    client = driver.client("app", allow_stale=True)
    client.batch()
    driver.sleep(2.1)
    lose_quorum(driver)
    delay_topology_requests(driver, 0.3)
    began_s = driver.monotonic()
    assert client.get("k").possibly_stale
    assert driver.monotonic() - began_s < 0.2


def test_a_strict_get_fails_without_waiting_for_the_topology(driver):
    lose_quorum(driver)
    delay_topology_requests(driver, 1)
    began_s = driver.monotonic()
    with pytest.raises(UnavailableError):
        driver.client("app", allow_stale=True).get("k", mode="strict")
    assert driver.monotonic() - began_s < 0.5


def test_a_client_follows_a_change_of_the_setting_only_in_its_own_cluster(driver):
    client = driver.client("app")
    lose_quorum(driver)
    driver.hosts.config = replace(driver.hosts.config, allow_stale=True)
    assert client.get("k").possibly_stale
    driver.hosts.config = replace(driver.hosts.config, cluster_id="recreated")
    with pytest.raises(UnavailableError):
        client.get("k")
