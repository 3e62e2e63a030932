"""Tests for uses of the real client's batches that the random simulation does not generate."""

import pytest
from msgspec.structs import replace

from kvctl.client import Client, connection
from kvctl.extensions.simulated_cluster.client_links import SimulatedChannel, StreamFault
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import InvalidRequestError
from kvctl_node.protocol.client_messages import ClientPut
from tests.scenarios.frames import KEYS


@pytest.fixture
def driver(cluster):
    with Driver(cluster, seed=0) as driver:
        yield driver


def test_write_waits_for_every_withdrawn_overwrite_of_its_key(driver):
    client = driver.client("app")
    for name, delay_s in (("n1", 0.1), ("n2", 0.5)):
        client.get("k", via=name)
        driver.links.faults["app", name] = StreamFault(delay_s=delay_s)
    with pytest.raises(KeyboardInterrupt), client.batch() as batch:
        batch.put("k", "withdrawn", via="n1")
        batch.put("k", "withdrawn too", via="n2")
        batch.get("other", via="n3").wait()
        raise KeyboardInterrupt
    client.put("k", "last", via="n3")
    driver.sleep(1)
    assert client.get("k", via="n3").values == (b"last",)


def test_callback_that_exceeds_n_is_told_about_its_quorum(driver):
    client = driver.client("app")
    with pytest.raises(InvalidRequestError, match="between 1 and N=3"), client.batch() as batch:
        driver.sleep(1)  # The client does not repeat a recent topology request.
        batch.get("k", on_done=lambda _: batch.get("k", r=4))


def test_batch_that_exceeds_both_frame_limits_stores_every_key(driver, cluster, monkeypatch):
    monkeypatch.setattr(connection, "MESSAGES_PER_FRAME_MAX", 2)
    limits = replace(cluster.config.limits, frame_bytes_max=10_000)
    client = Client(replace(cluster.config, limits=limits), driver.environment("app"))
    with client.batch() as batch:
        for key in KEYS:
            batch.put(key, "v" * 1000, via="n1")
    with client.batch() as batch:
        page = batch.scan((0, b""), limit=100)
    assert sorted(key.decode() for key, _ in page.result().entries) == KEYS


def test_client_in_an_unknown_data_center_is_rejected(driver):
    with pytest.raises(InvalidRequestError, match="data center"):
        driver.client("app", dc="west")


def test_put_whose_send_blocks_is_sent_once_the_channel_is_writable(driver, monkeypatch):
    client, received = driver.client("app"), []
    with client.batch() as batch:
        batch.get("k", via="n1").wait()
        driver.links.on_request = lambda _, __, request: received.append(type(request))
        driver.links.faults["n1", "app"] = StreamFault(delay_s=0.1)
        slow = batch.get("k", via="n1")
        batch.get("k", via="n2").wait()
        with monkeypatch.context() as patch:
            patch.setattr(SimulatedChannel, "send", lambda *_: False)
            put = batch.put("k", "v", via="n1")
            slow.wait()
    assert put.error is None and received.count(ClientPut) == 1
