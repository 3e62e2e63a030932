"""Tests for the keys that a cleanup of all runs must spare."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import MagicMock, Mock

import pytest

from kvctl.bench import cleanup
from kvctl.bench.cleanup import Spared, new_run_id, remove_keys
from kvctl.bench.run_lock import is_running, marked_as_running
from kvctl.bench.runner import run_bench
from kvctl.bench.worker import WorkerConfig
from kvctl.bench.workload import WorkloadClient, WorkloadOptions
from kvctl.extensions.simulated_cluster.cluster import SimulatedCluster
from kvctl.extensions.simulated_cluster.driver import Driver
from tests.unit.extensions.check_runner.memory_target import MemoryTarget

RUNNING, DECIMAL, FINISHED = 0xABCDE, 0x20270104, 0xFFFFF


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setenv("KVCTL_HOME", str(tmp_path / "home"))
    return tmp_path / "home"


def test_a_cleanup_spares_a_running_benchmark_and_counters_that_may_be_the_users() -> None:
    with Driver(SimulatedCluster(1, r=1, w=1, partitions=8), 0) as driver:
        client, spared = driver.client("bench"), {}

        def remaining_runs() -> set[int]:
            return {int(record.text.split("/")[1], 16) for record in client.scan()}

        for run in (RUNNING, DECIMAL, FINISHED):
            for number in range(2):
                client.increment(f"bench/{run:x}/1/{number}")
        values = WorkloadOptions(keys=2, in_flight=1, run=0x123456)
        WorkloadClient(client, values, 1, clock=driver.monotonic).preload()
        with marked_as_running(RUNNING):
            assert remove_keys(client, on_spared=spared.__setitem__) == 4
            assert spared == {Spared.RUNNING: ["abcde"], Spared.AMBIGUOUS: ["20270104"]}
            assert remove_keys(client) == 0
            assert remaining_runs() == {RUNNING, DECIMAL}
            assert remove_keys(client, DECIMAL, check_values=True) == 2
        assert remove_keys(client) == 2
        assert remaining_runs() == set()


def test_a_new_run_id_cannot_be_mistaken_for_a_number(monkeypatch: pytest.MonkeyPatch) -> None:
    randrange = Mock(side_effect=[DECIMAL, FINISHED])
    monkeypatch.setattr(cleanup.SystemRandom, "randrange", randrange)
    assert new_run_id() == FINISHED
    randrange.assert_called_with(0x10000, 0x1_0000_0000)  # It has five to eight digits.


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
