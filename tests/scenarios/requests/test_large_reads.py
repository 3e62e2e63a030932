"""Tests that pipelined reads of large values keep a bounded number of bytes in flight."""

import pytest
from msgspec.structs import replace

from kvctl.client import batch as batch_module
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError
from kvctl_node.protocol.client_messages import Failed, GetDone

VALUE = b"v" * 500_000
KEYS = [f"k{number}" for number in range(4)] * 25
SMALL = ["missing"] * 40


def watch_replies(driver):
    """Return the list to which each reply that a node sends is appended."""
    replies = []
    driver.links.on_reply = lambda _, __, reply: replies.append(reply)
    return replies


def store(driver):
    client = driver.client("app")
    for key in sorted(set(KEYS)):
        client.put(key, VALUE, w=3)
    return client


@pytest.mark.sample(every=4, ci="all")
@pytest.mark.parametrize(
    ("nodes", "linearizable", "options"),
    [(3, (), {}), (3, (), {"repair": "blocking"}), (6, (), {"via": "n1"}), (3, ("k",), {})],
    ids=["batched", "single", "forwarded", "linearizable"],
)
def test_replies_in_flight_fit_in_one_window(nodes, linearizable, options):
    config = replace(SimulatedCluster(nodes).config, linearizable=linearizable)
    with Driver(SimulatedCluster(config=config), seed=0) as driver:
        client, replies, peaks = store(driver), watch_replies(driver), []
        received = 0

        def on_done(pending):
            nonlocal received
            sent = sum(len(reply.content) for reply in replies if isinstance(reply, GetDone))
            peaks.append(sent - received)
            received += len(pending.reply.content)

        with client.batch(on_done=on_done) as batch:
            batch.get_all(SMALL, **options)
            reads = [batch.get(key, **options) for key in KEYS]
        assert all(read.result().value == VALUE for read in reads)
        assert any(isinstance(reply, Failed) for reply in replies), "the nodes enforce the limit"
        assert 2 * len(VALUE) < max(peaks) <= batch_module.WINDOW_BYTES


@pytest.fixture
def driver(cluster):
    with Driver(cluster, seed=0) as driver:
        yield driver


def test_reads_are_not_rejected_once_their_size_is_known(driver):
    client, replies = store(driver), watch_replies(driver)
    with client.batch() as batch:
        batch.get_all(KEYS)
    assert batch.failed == 0
    assert 0 < sum(isinstance(reply, Failed) for reply in replies) <= batch_module.FIRST_READS_MAX


def test_waiting_behind_reads_that_succeed_does_not_use_up_the_timeout(driver):
    client = store(driver)
    driver.links.faults["n1", "app"] = StreamFault(delay_s=0.3)
    with client.batch() as batch:
        batch.get_all(KEYS, via="n1", timeout_s=1)
    assert batch.failed == 0


def test_a_stuck_node_does_not_hold_up_small_reads_from_another(driver):
    with store(driver).batch(raise_errors=False) as batch:
        batch.get(KEYS[0], via="n1").wait()
        driver.links.faults["n1", "app"] = StreamFault(drop=True)
        stuck = [batch.get(key, via="n1") for key in KEYS]
        assert not batch.get("small", via="n2").result().found
        assert not any(read.done for read in stuck)


def test_waiting_reads_survive_several_pauses_of_the_client(driver):
    client = store(driver)
    driver.links.faults["n1", "app"] = StreamFault(delay_s=0.01)
    with client.batch() as batch:
        reads = [batch.get(key, via="n1", timeout_s=2) for key in KEYS]
        reads[0].wait()
        driver.sleep(0.4)
        reads[50].wait()
        driver.sleep(10)
    assert batch.failed == 0


def test_waiting_reads_time_out_together_and_free_the_window(driver):
    client = store(driver)
    client.batch().get(KEYS[0], via="n1").wait()
    driver.links.faults["n1", "app"] = StreamFault(drop=True)
    with client.batch(raise_errors=False) as batch:
        reads = [batch.get(key, via="n1", timeout_s=1) for key in KEYS]
    assert {type(read.error) for read in reads} == {UnavailableError}
    assert max(read.finished_at for read in reads) - reads[0].finished_at < 1
    with pytest.raises(KeyboardInterrupt), client.batch() as batch:
        reads = [batch.get(key, via="n1") for key in KEYS]
        raise KeyboardInterrupt
    with client.batch() as batch:
        batch.get_all(KEYS, via="n2")
    assert batch.failed == 0


@pytest.mark.parametrize("allow_stale", [False, True])
def test_a_read_that_never_gets_room_times_out_without_a_stale_read(allow_stale):
    with Driver(SimulatedCluster(3, mode="sloppy"), seed=0) as driver:
        client = store(driver)
        client.put("late", 2 * VALUE, w=3)
        with client.batch(raise_errors=False) as batch:
            batch.get(KEYS[0], via="n1").wait()
            driver.links.faults["n1", "app"] = StreamFault(drop=True)
            batch.get_all(KEYS, via="n1", timeout_s=2)
            read = batch.get("late", timeout_s=1, allow_stale=allow_stale)
        assert type(read.error) is UnavailableError
        assert "behind reads of large values" in read.error.message
        assert "stale" not in read.error.message
        assert 1 <= read.finished_at - read.started_at < 1.2
