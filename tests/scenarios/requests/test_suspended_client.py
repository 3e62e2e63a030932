"""Tests that the time for which a client is suspended does not count against the nodes."""

import pytest
from msgspec.structs import replace

from kvctl.client import Client
from kvctl.extensions.simulated_cluster.client_links import (
    SimulatedChannel,
    SimulatedTransport,
    StreamFault,
)
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import IndeterminateError

KEYS = [f"k{number}" for number in range(100)]


@pytest.fixture
def driver(cluster):
    with Driver(cluster, seed=0) as driver:
        yield driver


def suspend_in_next_wait(driver, monkeypatch, *, holds_frames=False):
    """Stop the client for 10 s. As with ZeroMQ, the interrupted wait then reports no input."""
    held = []

    def wait(transport, timeout_ms):
        monkeypatch.undo()
        driver.sleep(10)
        for channel, frame in held:
            channel.send(frame)
        return {}

    monkeypatch.setattr(SimulatedTransport, "wait", wait)
    if holds_frames:
        monkeypatch.setattr(SimulatedChannel, "send", lambda *sent: not held.append(sent))


@pytest.mark.parametrize("holds_frames", [False, True], ids=["replies late", "requests late"])
@pytest.mark.parametrize("via", [None, "n1"])
def test_sent_and_unsent_requests_are_applied_once(driver, monkeypatch, holds_frames, via):
    client = driver.client("app")
    driver.sleep(1)  # The nodes enable counters.
    with client.batch() as batch:
        batch.get_all(KEYS)
        batch.wait()
        for key in KEYS:
            batch.put(key, "v", blind=True, via=via)
            batch.increment("count", via=via)
        batch.get("k", via=via)
        suspend_in_next_wait(driver, monkeypatch, holds_frames=holds_frames)
    assert batch.failed == 0
    assert {client.get(key).values for key in KEYS} == {(b"v",)}
    assert client.get("count", r=3).value == b"100"


def test_request_that_waits_for_a_handshake_is_sent(driver, monkeypatch):
    with driver.client("app").batch() as batch:
        batch.put("k", "v")
        suspend_in_next_wait(driver, monkeypatch)
    assert batch.failed == 0


def test_write_is_not_retried_after_the_retry_window(driver, cluster):
    timing = replace(cluster.config.timing, retry_window_ms=8000)
    client = Client(replace(cluster.config, timing=timing), driver.environment("app"))
    client.get("k", via="n1")
    driver.links.faults["app", "n1"] = StreamFault(drop=True)
    put = client.batch().put("k", "v", via="n1")
    client.get("other", via="n2")
    driver.sleep(10)
    driver.links.faults.clear()
    put.wait()
    assert isinstance(put.error, IndeterminateError) and not client.get("k", r=3).found


def test_request_times_out_although_the_client_keeps_pausing(driver):
    client = driver.client("app")
    client.get("k", via="n1")
    driver.links.faults["n1", "app"] = StreamFault(drop=True)
    put = client.batch().put("k", "v", via="n1", timeout_s=2)
    for _ in range(5):
        client.get("k", via="n2")
        driver.sleep(1)
    assert isinstance(put.error, IndeterminateError)
