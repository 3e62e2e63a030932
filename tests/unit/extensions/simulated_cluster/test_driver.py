"""The real client and blocking tasks on the simulated network."""

from contextlib import suppress

import pytest

from kvctl import ClusterUnreachableError, IndeterminateError
from kvctl.extensions.simulated_cluster.client_links import StreamFault
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver


@pytest.fixture
def driver():
    with Driver(SimulatedCluster(partitions=8), 0) as driver:
        yield driver


def test_concurrent_batches_and_scans_depend_only_on_the_seed() -> None:
    def trace(seed):
        def load(name):
            client = driver.client(name)
            with client.batch(4) as batch:
                for number in range(10):
                    batch.put(f"{name}{number}", "v")
            return len(list(client.scan(name)))

        seen = []
        with Driver(SimulatedCluster(partitions=8), seed) as driver:
            driver.links.on_request = lambda *event: seen.append((driver.monotonic(), event))
            tasks = [driver.spawn(name, lambda name=name: load(name)) for name in "ab"]
            driver.sleep(1)
        assert [task.result for task in tasks] == [10, 10]
        return seen

    assert trace(1) == trace(1) != trace(2)


@pytest.mark.parametrize("fault", ["kill", "pause"])
def test_client_avoids_a_failed_node(driver, fault) -> None:
    client = driver.client("a")
    client.put("k", "1", via="n1")
    getattr(driver.hosts, fault)("n1")
    assert client.get("k").value == b"1"
    with pytest.raises(ClusterUnreachableError):
        driver.client("b").put("k", "2", via="n1", timeout_s=0.5)


@pytest.mark.parametrize("fault", [StreamFault(drop=True), StreamFault(reset=True)])
@pytest.mark.parametrize(("link", "applied"), [(("client", "n1"), False), (("n1", "a"), True)])
def test_faults_spare_management_and_exempt_clients(driver, fault, link, applied) -> None:
    driver.links.faults[link] = fault
    client = driver.client("a", timeout_s=0.5)
    with pytest.raises(IndeterminateError):
        client.put("k", "v", via="n1")
    assert len(client.describe(via="n1").members) == 3
    assert driver.client("a", exempt=True).get("k", via="n1").found == applied


def test_delayed_request_outlives_a_crash_but_cleanup_has_no_effect(driver) -> None:
    def write():
        client = driver.client("a")
        try:
            client.put("k", "v", via="n1")
        finally:
            client.put("cleanup", "v", via="n1")

    driver.links.faults["a", "n1"] = StreamFault(delay_s=0.3)
    task, reader = driver.spawn("a", write), driver.client("b")
    driver.sleep(0.1)
    task.crash()
    assert (task.done, task.crashed, task.error) == (True, True, None)
    assert not reader.get("k").found
    driver.sleep(0.5)
    assert reader.get("k").found
    assert not reader.get("cleanup").found


def test_pause_delays_a_wakeup_but_never_shortens_a_sleep(driver) -> None:
    tasks = [driver.spawn("a", lambda s=s: driver.sleep(s)) for s in (0.2, 2)]
    driver.sleep(0.1)
    for action, expected in (("pause", [False, False]), ("resume", [True, False])):
        for task in tasks:
            getattr(task, action)()
        driver.sleep(0.2)
        assert [task.done for task in tasks] == expected


def test_interrupted_task_can_clean_up(driver) -> None:
    def work():
        with suppress(KeyboardInterrupt):
            driver.sleep(100)
        driver.client("a").put("cleanup", "v")

    task = driver.spawn("a", work)
    driver.sleep(0.1)
    task.interrupt(KeyboardInterrupt())
    assert driver.wait_until(lambda: task.done, 1)
    assert driver.client("b").get("cleanup").found


def test_idle_client_reconnects_to_a_restarted_node(driver) -> None:
    client = driver.client("a")
    client.put("k", "v", via="n1")
    driver.hosts.kill("n1")
    driver.hosts.start("n1")
    driver.sleep(0.5)
    assert client.get("k", via="n1").found
