"""Tests for the keys that a cleanup of all runs must spare."""

from collections.abc import Iterator
from pathlib import Path
from unittest.mock import MagicMock

import pytest

from kvctl.bench import cleanup
from kvctl.bench.cleanup import remove_keys
from kvctl.bench.run_lock import is_running, marked_as_running
from kvctl.bench.runner import count_keys, run_bench
from kvctl.bench.worker import WorkerConfig
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.client import Client
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from kvctl_node.errors import UnavailableError
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

RUNNING, FINISHED = 0xABCDE, 0x20270104


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


@pytest.fixture
def driver() -> Iterator[Driver]:
    with Driver(SimulatedCluster(1, r=1, w=1, partitions=8), 0) as driver:
        yield driver


def preload_counters(driver: Driver, client: Client, run: int) -> None:
    options = WorkloadOptions(workload="incr", keys=2, in_flight=1, run=run)
    WorkloadClient(client, options, 1, clock=driver.monotonic).preload()


def test_a_cleanup_spares_a_running_benchmark(driver: Driver) -> None:
    client, running = driver.client("bench"), []
    for run in RUNNING, FINISHED:
        preload_counters(driver, client, run)
    with marked_as_running(RUNNING):
        assert remove_keys(client, on_running=running.append) == 3
    assert running == [["abcde"]]
    assert {record.text.split("/")[1] for record in client.scan()} == {"abcde"}
    assert remove_keys(client, on_running=running.append) == 3
    assert (len(running), list(client.scan())) == (1, [])


@pytest.mark.parametrize("run", [None, FINISHED, 0xA1B2C3D])
def test_a_cleanup_spares_counters_that_only_look_like_a_benchmarks(
    driver: Driver, run: int | None
) -> None:
    client = driver.client("bench")
    mine = {f"bench/{name}/{index}" for name in ("a1b2c3d/1", "20270104/2") for index in (0, 1)}
    mine |= {"bench/20270104/2/counters", "bench/20270104/1/b0"}
    for key in mine:
        client.increment(key)
    preload_counters(driver, client, FINISHED)
    assert remove_keys(client, run, check_values=True) == (0 if run == 0xA1B2C3D else 3)
    assert {record.text for record in client.scan()} >= mine


def test_a_cleanup_that_fails_halfway_can_be_repeated(
    driver: Driver, monkeypatch: pytest.MonkeyPatch
) -> None:
    client = driver.client("bench")
    preload_counters(driver, client, FINISHED)

    def fail_for_one_counter(keys, write):
        write([key for key in keys if not key.endswith(b"/0")])
        return UnavailableError("no quorum")

    with monkeypatch.context() as patch, pytest.raises(UnavailableError):
        patch.setattr(cleanup, "write_all", fail_for_one_counter)
        remove_keys(client)
    assert remove_keys(client) == 2


def test_a_run_ends_normally_if_its_lock_file_has_been_deleted(home: Path) -> None:
    with marked_as_running(RUNNING):
        [path] = home.iterdir()
        path.unlink()
    assert not is_running(RUNNING)


def test_each_run_is_locked_under_an_id_of_its_own_and_published(
    home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    locks, publisher = [], MagicMock()
    publisher.following.return_value.__enter__.side_effect = lambda *_: locks.extend(home.iterdir())
    monkeypatch.setattr("kvctl.extensions.targets.registry.open_url", lambda *_: MemoryTarget())
    config = WorkerConfig(options=WorkloadOptions(seconds=0.005, keys=4), target="redis://store:1")
    for _ in range(2):
        report = run_bench(config, publisher=publisher)
        [take_snapshot] = publisher.following.call_args.args
        assert take_snapshot().writes >= report.ops
    assert len(set(locks)) == 2


def test_no_lock_file_outlasts_its_run(home: Path) -> None:
    with marked_as_running(RUNNING):
        [path] = home.iterdir()
        assert (is_running(RUNNING), is_running(FINISHED)) == (True, False)
    assert not path.exists()
    path.touch()  # A killed run leaves its file.
    assert (is_running(RUNNING), path.exists()) == (False, False)


@pytest.mark.parametrize("name", ["file", "\udcff", "x" * 300], ids=["file", "not UTF-8", "long"])
def test_a_run_needs_no_usable_home_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str
) -> None:
    (tmp_path / "file").touch()
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / name))
    with marked_as_running(RUNNING):
        assert not is_running(RUNNING)


def test_a_run_survives_a_relative_home_in_a_deleted_directory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    deleted = tmp_path / "deleted"
    deleted.mkdir()
    with monkeypatch.context() as patch:
        patch.setenv("KVCTL_HOME", "home")
        patch.chdir(deleted)
        deleted.rmdir()
        with marked_as_running(RUNNING):
            assert not is_running(RUNNING)


@pytest.mark.slow
@pytest.mark.parametrize(("workload", "keys"), [("get", 40), ("incr", 41)])
def test_a_run_deletes_the_keys_that_it_wrote_to_fallback_nodes(workload: str, keys: int) -> None:
    cluster = SimulatedCluster(5, mode="sloppy", partitions=8)
    cluster.kill("n1")
    cluster.kill("n2")
    cluster.run_for(6)
    options = WorkloadOptions(workload=workload, keys=40, in_flight=1, run=FINISHED)
    with Driver(cluster, 0) as driver:
        client = driver.client("bench")
        WorkloadClient(client, options, 1, clock=driver.monotonic).preload()
        assert remove_keys(client, FINISHED, written=count_keys(options, clients=1)) == keys
        assert not list(client.scan(r=1))
        with pytest.raises(UnavailableError, match="no read quorum"):
            remove_keys(client, FINISHED, written=keys)  # These could be on n1 and n2 alone.
