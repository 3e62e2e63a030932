"""Tests for a machine that sleeps, and for clients that stay open while the clocks step forward."""

import pytest

from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import IndeterminateError
from kvctl_node.protocol.peer_messages import PingAck
from tests.scenarios.repair.helpers import events
from tests.scenarios.responses import values

SLEEP_MS = 20 * 60 * 1000
TTL_S = 600
DAY_MS = 24 * 60 * 60 * 1000
KEYS = [f"k{number}" for number in range(20)]


@pytest.fixture
def driver(cluster):
    with Driver(cluster, seed=0) as driver:
        driver.sleep(1)  # The nodes enable expiry.
        yield driver


@pytest.fixture
def client(driver):
    """A client that is connected to every node."""
    client = driver.client("app")
    for name in driver.hosts.hosts:
        client.put("warm-up", "v", ttl_s=TTL_S, via=name)
    return client


def sleep(cluster):
    cluster.suspend_machine(SLEEP_MS)


def step_node_clocks(cluster):
    """Move the cluster time forward in a way that the client's own clocks do not show."""
    for host in cluster.hosts.values():
        host.wall_ahead_ms += SLEEP_MS
    cluster.run_for(3)


def lose_first_attempt(driver):
    driver.links.faults["app", "n1"] = StreamFault(drop=True)
    driver.clock.after(1, driver.links.faults.clear)


def clock_errors_ms(cluster):
    """Return how far each node's cluster time was from the true time, as of its last turn."""
    return [
        host.wall_ahead_ms + host.node.parts.membership.clock.correction_ms
        for host in cluster.hosts.values()
    ]


def missing(driver, keys):
    reader = driver.client("reader")
    return [key for key in keys if not reader.get(key, r=3).found]


# ---------------------------------------------------------------- Clients


@pytest.mark.parametrize("pass_time", [sleep, step_node_clocks])
@pytest.mark.parametrize("ordered", [False, True], ids=["waits for a slot", "waits for its key"])
def test_queued_puts_get_their_full_ttl(cluster, driver, client, pass_time, ordered):
    with client.batch(in_flight=64 if ordered else 4, ordered=ordered) as batch:
        pass_time(cluster)
        for key in KEYS:
            if ordered:
                batch.put(key, "first")
            batch.put(key, "v", ttl_s=TTL_S)
    assert batch.failed == 0
    driver.sleep(3)
    assert missing(driver, KEYS) == []


@pytest.mark.parametrize("pass_time", [sleep, step_node_clocks])
def test_queued_reads_succeed(cluster, client, pass_time):
    with client.batch(in_flight=4) as batch:
        pass_time(cluster)
        batch.get_all(KEYS, via="n1")
    assert batch.failed == 0


@pytest.mark.parametrize("timeout_s", [5, 3600])
def test_ttl_counts_from_the_end_of_the_sleep(cluster, client, timeout_s):
    sleep(cluster)
    woke_ms = cluster.wall_ms
    client.put("k", "v", ttl_s=TTL_S, timeout_s=timeout_s)
    [version] = client.get("k").siblings
    assert version.expires_ms - woke_ms == pytest.approx(TTL_S * 1000, abs=50)


def test_first_put_after_a_sleep_keeps_its_ttl_if_it_is_retried(cluster, driver, client):
    sleep(cluster)
    lose_first_attempt(driver)
    client.put("k", "v", ttl_s=TTL_S, via="n1")
    assert missing(driver, ["k"]) == []


def test_requests_that_arrive_after_a_sleep_are_sent_again(cluster, driver, client):
    driver.links.faults["app", "n1"] = StreamFault(delay_s=0.1)
    driver.clock.after(0.05, lambda: sleep(cluster))
    with client.batch() as batch:
        batch.put("k", "v", ttl_s=TTL_S, via="n1")
        batch.get("other", via="n1")
    assert batch.failed == 0
    assert missing(driver, ["k"]) == []


def test_put_from_before_a_sleep_is_not_applied_twice(cluster, driver, client):
    driver.links.faults["n1", "app"] = StreamFault(drop=True)
    put = client.batch().put("k", "old", via="n1")
    client.get("other", via="n2")
    driver.sleep(0.5)
    sleep(cluster)
    driver.links.faults.clear()
    other = driver.client("other")
    for _ in range(4):  # The nodes forget the first put, which is older than the retry window.
        other.put("k", "new", w=3)
        driver.sleep(0.3)
    put.wait()
    assert other.get("k", r=3).values == (b"new",)
    assert isinstance(put.error, IndeterminateError)


def test_put_from_before_a_step_of_the_nodes_is_not_applied_twice(cluster, driver, client):
    driver.links.faults["n1", "app"] = StreamFault(drop=True)
    put = client.batch().put("k", "old", via="n1", timeout_s=30)
    client.get("other", via="n2")
    driver.sleep(0.5)
    step_node_clocks(cluster)
    driver.links.faults.clear()
    other = driver.client("other")
    for _ in range(4):  # The nodes forget the first put, which is older than the retry window.
        other.put("k", "new", w=3)
        driver.sleep(0.3)
    client.get("other", via="n2")  # This corrects the client's clock.
    put.wait()
    assert other.get("k", r=3).values == (b"new",)
    assert isinstance(put.error, IndeterminateError)


def test_retry_succeeds_after_a_step_of_the_nodes(cluster, driver, client):
    step_node_clocks(cluster)
    lose_first_attempt(driver)
    client.put("k", "v", via="n1")
    assert missing(driver, ["k"]) == []


def test_retry_is_not_stored_expired_after_a_step_of_the_nodes(cluster, driver, client):
    step_node_clocks(cluster)
    lose_first_attempt(driver)
    with pytest.raises(IndeterminateError):
        client.put("k", "v", ttl_s=TTL_S, via="n1")


def test_retry_is_not_stored_expired_after_a_short_sleep(cluster, driver, client):
    lose_first_attempt(driver)
    driver.clock.after(0.5, lambda: cluster.suspend_machine(60_000))
    with pytest.raises(IndeterminateError):
        client.put("k", "v", ttl_s=30, via="n1")


def test_retry_succeeds_after_a_step_of_only_the_clients_clock(driver, client, monkeypatch):
    lose_first_attempt(driver)
    put = client.batch().put("k", "v", via="n1")
    client.get("other", via="n2")
    wall = driver.wall
    monkeypatch.setattr(driver, "wall", lambda: wall() + DAY_MS / 1000)
    client.put("other", "v", via="n2")  # This corrects the client's clock.
    put.result()
    assert missing(driver, ["k"]) == []


def test_client_notices_a_sleep_after_its_clock_was_ahead(cluster, driver, client, monkeypatch):
    wall = driver.wall
    with monkeypatch.context() as patch:
        patch.setattr(driver, "wall", lambda: wall() + DAY_MS / 1000)
        client.put("other", "v")
    client.put("other", "v")
    sleep(cluster)
    client.put("k", "v", ttl_s=TTL_S, timeout_s=3600)
    assert missing(driver, ["k"]) == []


@pytest.mark.parametrize("step_s", [-86_400, 86_400])
def test_step_of_only_the_clients_clock_changes_no_ttl(cluster, driver, monkeypatch, step_s):
    client = driver.client("app")
    client.put("k", "v")
    wall = driver.wall
    monkeypatch.setattr(driver, "wall", lambda: wall() + step_s)
    client.put("k", "v", ttl_s=TTL_S)
    [version] = client.get("k").siblings
    assert version.expires_ms - cluster.wall_ms == pytest.approx(TTL_S * 1000, abs=100)


# ---------------------------------------------------------------- Nodes


def test_sleep_needs_no_correction_and_marks_no_node_down(cluster):
    cluster.run_for(2)
    cluster.events.clear()
    sleep(cluster)
    for _ in range(30):
        cluster.run_for(0.1)
        assert clock_errors_ms(cluster) == [0, 0, 0]
        assert all(cluster.can_reach("n1", peer) for peer in ("n2", "n3"))
    assert not events(cluster, "clock_corrected")


def test_value_expires_during_a_sleep_on_an_isolated_node(cluster):
    cluster.put("n1", "k", "v", expires_ms=cluster.wall_ms + TTL_S * 1000, w=3)
    cluster.tap = lambda sender, receiver, _: "n3" not in (sender, receiver)
    cluster.run_for(5)
    sleep(cluster)
    assert values(cluster.get("n3", "k", r=1)) == []


def test_ping_responses_from_before_a_sleep_do_not_move_the_time(cluster):
    for name in ("n1", "n2", "n3"):
        cluster.kill(name)
    answered = set()

    def pause_n1_until_both_peers_answer(sender, receiver, message):
        if receiver == "n1" and isinstance(message, PingAck) and len(answered) < 2:
            answered.add(sender)
            cluster.pause("n1")
        return True

    cluster.tap = pause_n1_until_both_peers_answer
    for name in ("n1", "n2", "n3"):
        cluster.start(name)
    assert cluster.run_until(lambda: len(answered) == 2, 1)
    cluster.run_for(0.01)
    sleep(cluster)
    cluster.resume("n1")
    assert clock_errors_ms(cluster) == [0, 0, 0]


@pytest.mark.parametrize("ahead_ms", [-DAY_MS, DAY_MS])
@pytest.mark.parametrize("wrong_for_s", [0, 3], ids=["during the sleep", "before the sleep"])
def test_one_wrong_clock_is_tolerated_across_a_sleep(ahead_ms, wrong_for_s):
    cluster = SimulatedCluster(3)
    cluster.run_for(2)
    cluster.hosts["n3"].wall_ahead_ms = ahead_ms
    cluster.run_for(wrong_for_s)
    sleep(cluster)
    for _ in range(6):
        cluster.run_for(0.5)
        assert clock_errors_ms(cluster) == pytest.approx([0, 0, 0], abs=50)
